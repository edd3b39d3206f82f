"""The benchmarks page, its chart and the README's figures, all rendered from one data file."""
