"""VMware's ESXi, alone or under a vCenter."""
