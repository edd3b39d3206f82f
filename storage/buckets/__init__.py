"""Configures buckets and restores their objects, as a client of the S3 API."""
