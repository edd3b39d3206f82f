"""The names of the default network resources."""

PUBLIC, PRIVATE, ROUTER = "public", "private", "router"
FIRST_PORT = "web"
"""The port reserved for the first server; it already has a floating IP."""
