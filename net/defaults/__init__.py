"""The networks that a new cloud starts with."""
