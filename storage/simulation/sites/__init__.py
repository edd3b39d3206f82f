"""Activities with a second cluster: standby sites, imports and bucket replication."""
