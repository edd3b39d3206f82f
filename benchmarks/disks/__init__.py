"""Suites for large, full and aged disks. They run real processes with default settings."""
