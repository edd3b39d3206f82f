"""MinIO's own interfaces: health checks, the admin API over IAM, and `minio server`."""
