"""Rules in the host's own namespace: masquerade guests' traffic, and keep it off the host.

They form a separate table, and other tables are left alone. If a service flushes all tables, the
kernel notifies the agent, which reloads this one. Routers also block access to the host.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from net.agent.rules.table import (
    IP,
    NEIGHBOURS,
    address_sets,
    chain,
    hook,
    name_set,
    named_set,
    table,
    to_endpoints,
    without_table,
)
from net.protocol.host_names import host_table
from net.protocol.networks import Segment
from net.protocol.values import Endpoint, Interface
from net.settings import Lan

VXLAN_PORT = 4789
_VNI = "@th,96,24"


def host_rules(
    cloud: str,
    uplinks: Mapping[str, frozenset[Interface]],
    tunnels: Collection[Segment],
    lan: Lan | None = None,
    apis: Collection[Endpoint] = (),
) -> str:
    """Return the host namespace's table, or its deletion if there are no uplinks or tunnels.

    Args:
        uplinks: the addresses of the host's interfaces in external networks, by interface name.
        tunnels: the VXLAN segments that end here. Other programs' VNIs are left alone.
        lan: addresses that are not masqueraded on the LAN.
        apis: the cloud's own addresses and ports that guests may connect to.
    """
    if not uplinks and not tunnels:
        return without_table("inet", host_table(cloud))
    vxlan = f"udp dport {VXLAN_PORT}"
    return table(
        "inet",
        host_table(cloud),
        name_set("uplinks", sorted(uplinks)),
        address_sets(
            "ranges", (one.network for addresses in uplinks.values() for one in addresses)
        ),
        address_sets("peers", {peer for one in tunnels for peer in one.peers}),
        named_set("vnis", f"typeof {_VNI}", sorted({str(one.number) for one in tunnels})),
        chain(
            "leaving",
            f'oifname "{lan.interface}" ip saddr {lan.range} accept' if lan else "",
            "oifname != @uplinks ip saddr @ranges4 masquerade",
            hook=hook("postrouting", "accept", "srcnat", "nat"),
        ),
        chain(
            "passing",
            "iifname != @uplinks accept",
            "ip daddr 169.254.0.0/16 counter drop",
            f"{vxlan} counter drop",  # masqueraded, other hosts would trust it
            hook=hook("forward", "accept"),
        ),
        chain(
            "to_the_host",
            *(f"{vxlan} {ip} saddr != @peers{v} {_VNI} @vnis counter drop" for v, ip in IP.items()),
            "iifname != @uplinks accept",
            "ct state established,related accept",
            *(f"{match} accept" for match in to_endpoints(apis)),
            "icmp type echo-request accept",
            "icmpv6 type echo-request accept",
            f"{NEIGHBOURS} accept",
            "counter drop",
            hook=hook("input", "accept"),
        ),
    )
