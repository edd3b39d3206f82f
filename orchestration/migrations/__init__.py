"""Schema migrations of the orchestration service."""
