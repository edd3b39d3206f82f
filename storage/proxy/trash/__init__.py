"""Restores what the store deleted as garbage, but still needs."""
