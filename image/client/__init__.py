"""The client behind `atoll image`: resumable uploads, and replication between clouds."""
