"""Tests that every path into and out of a volume keeps each block in its place."""
