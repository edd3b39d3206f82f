"""The volume service's clients of other services."""
