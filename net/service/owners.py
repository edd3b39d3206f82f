"""The values of a port's `device_owner` that the network service gives a meaning to."""

DHCP = "network:dhcp"
INTERFACE = "network:router_interface"
GATEWAY = "network:router_gateway"
FLOATING = "network:floatingip"
LOCAL = "network:local_ip"
VIP = "Octavia"
SUBPORT = "trunk:subport"
ROUTER_OWNERS = (INTERFACE, GATEWAY)
SERVICE_OWNERS = frozenset((DHCP, INTERFACE, GATEWAY, FLOATING, LOCAL, VIP))
"""Owners of ports that are created and deleted together with another resource."""

AWAITED = "atoll:awaited"
"""Marks the port reserved for a new cloud's first server; it does not count as plugged in."""

ZONE = "nova"
"""The default availability zone of hosts."""
