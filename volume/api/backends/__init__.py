"""Back ends as administrators see them: services, clusters, pools, and disks to adopt."""
