"""The drivers, which store a host's disks and export them to guests."""
