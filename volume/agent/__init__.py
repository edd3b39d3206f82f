"""The volume agent, which creates and exports a host's disks on the control process's request."""
