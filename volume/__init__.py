"""The volume service: Cinder's API, and on each host an agent that stores and exports disks."""
