"""Names of what the networks of a new cloud have."""

PUBLIC, PRIVATE, ROUTER = "public", "private", "router"
FIRST_PORT = "web"
"""A port that waits for the first server; a floating IP leads there already."""
