"""Pages for administrators. The APIs behind them enforce the authorization."""
