"""Compute hosts: their reports, aggregates and allocations."""
