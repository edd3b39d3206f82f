"""The administrators' APIs for back ends: services, clusters, pools and manageable disks."""
