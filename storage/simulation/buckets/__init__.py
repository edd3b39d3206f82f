"""Clients that use whole buckets through both APIs, and the checks of their answers."""
