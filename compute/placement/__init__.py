"""Placement's API: a read-only view of the scheduler's hosts and allocations."""
