"""The incremental format that backups in the cluster and off-site backups share."""
