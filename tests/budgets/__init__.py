"""Budgets for the Python calls and the messages of the main requests."""
