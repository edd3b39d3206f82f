"""Rebuilds the index of a damaged device from the entries that pass their checksums."""
