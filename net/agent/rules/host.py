"""What we say in the host's own namespace: guests go out as the host, and get no further into it.

This is a table of our own beside those of others, which are left alone. A service that empties all
tables takes it away until the agent, whom the kernel tells at once, has loaded it again. Routers
keep guests away from the host themselves.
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
    without_table,
)
from net.protocol.host_names import host_table
from net.protocol.networks import Segment
from net.protocol.values import Interface

VXLAN_PORT = 4789
_VNI = "@th,96,24"


def host_rules(
    cloud: str, uplinks: Mapping[str, frozenset[Interface]], tunnels: Collection[Segment]
) -> str:
    """Return the rule set of the host's namespace; without uplinks and tunnels, the table goes.

    Args:
        cloud: its id.
        uplinks: the host's own interfaces in external networks → addresses there.
        tunnels: that end here. Tunnels of other programs have other VNIs, and are left alone.
    """
    if not uplinks and not tunnels:
        return without_table("inet", host_table(cloud))
    vxlan = f"udp dport {VXLAN_PORT}"
    return table(
        "inet",
        host_table(cloud),
        name_set("uplinks", sorted(uplinks)),
        address_sets("ranges", (one.network for found in uplinks.values() for one in found)),
        address_sets("peers", {peer for one in tunnels for peer in one.peers}),
        named_set("vnis", f"typeof {_VNI}", sorted({str(one.number) for one in tunnels})),
        chain(
            "leaving",
            "oifname != @uplinks ip saddr @ranges4 masquerade",
            hook=hook("postrouting", "accept", "srcnat", "nat"),
        ),
        chain(
            "passing",
            "iifname != @uplinks accept",
            "ip daddr 169.254.0.0/16 counter drop",
            f"{vxlan} counter drop",  # it would arrive as this host's, whom others trust
            hook=hook("forward", "accept"),
        ),
        chain(
            "to_the_host",
            *(f"{vxlan} {ip} saddr != @peers{v} {_VNI} @vnis counter drop" for v, ip in IP.items()),
            "iifname != @uplinks accept",
            "ct state established,related accept",
            "icmp type echo-request accept",
            "icmpv6 type echo-request accept",
            f"{NEIGHBOURS} accept",
            "counter drop",
            hook=hook("input", "accept"),
        ),
    )
