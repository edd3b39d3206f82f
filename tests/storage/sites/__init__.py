"""Tests of replication between two sites."""
