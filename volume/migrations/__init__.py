"""The migrations of the volume service's tables."""
