"""What a port is for, in Neutron's words (`device_owner`)."""

DHCP = "network:dhcp"
INTERFACE = "network:router_interface"
GATEWAY = "network:router_gateway"
FLOATING = "network:floatingip"
LOCAL = "network:local_ip"
VIP = "Octavia"
SUBPORT = "trunk:subport"
ROUTER_OWNERS = (INTERFACE, GATEWAY)
SERVICE_OWNERS = frozenset((DHCP, INTERFACE, GATEWAY, FLOATING, LOCAL, VIP))
"""Ports that come and go with something else."""

AWAITED = "atoll:awaited"
"""Waits for the first server; before that one comes, nothing is plugged in."""

ZONE = "nova"
"""The availability zone of hosts that name none."""
