"""Each module has a list `ROWS`, which runs in order. Use bucket names that no other module has."""
