"""The pages of administrators. The APIs behind them refuse all others."""
