"""Scheduled, encrypted backups of volumes to S3 endpoints."""
