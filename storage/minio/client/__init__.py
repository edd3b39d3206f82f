"""The image's `mc`: the calls of MinIO's client that init scripts make."""
