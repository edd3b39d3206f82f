"""The volume API over HTTP, for machines outside the cluster; see docs/reference/volumes.md."""
