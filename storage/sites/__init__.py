"""Two sites: the repair of bucket replication, and standbys; see docs/design/sites.md."""
