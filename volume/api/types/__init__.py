"""Types of volumes and of groups, and what belongs to them: specs, access, encryption and QoS."""
