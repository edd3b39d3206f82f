"""Imports buckets from other stores while clients use them; see docs/design/import.md."""
