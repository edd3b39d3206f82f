"""What we say in the host's own namespace: guests go out as the host, and get no further into it.

This is a table of our own beside those of others, which are left alone. A service that empties all
tables may take it away until the next look: that cuts guests off from outside and opens nothing, as
routers keep guests away from the host themselves.
"""

from __future__ import annotations

from collections.abc import Mapping

from net.agent.rules.table import chain, named_set, quoted, table, without_table
from net.naming import short
from net.values import Interface


def host_table(cloud: str) -> str:
    """Return the name of a cloud's table in the host's namespace."""
    return f"atoll_{short(cloud)}"


def host_stamps(cloud: str) -> str:
    """Return the name of the table that tells which of them are loaded."""
    return f"{host_table(cloud)}_stamp"


def host_rules(cloud: str, uplinks: Mapping[str, frozenset[Interface]]) -> str:
    """Return the rule set of the host's namespace.

    Args:
        cloud: its id.
        uplinks: the host's own interfaces in external networks → addresses there; without any, the
            table goes.
    """
    if not uplinks:
        return without_table("ip", host_table(cloud))
    ranges = sorted({address.network for addresses in uplinks.values() for address in addresses})
    return table(
        "ip",
        host_table(cloud),
        named_set("uplinks", "type ifname", quoted(uplinks)),
        named_set("ranges", "type ipv4_addr", map(str, ranges), "flags interval; auto-merge;"),
        chain(
            "leaving",
            "oifname != @uplinks ip saddr @ranges masquerade",
            hook="type nat hook postrouting priority srcnat; policy accept;",
        ),
        chain(
            "to_the_host",
            "iifname @uplinks ct state established,related accept",
            "iifname @uplinks icmp type echo-request accept",
            "iifname @uplinks counter drop",
            hook="type filter hook input priority filter; policy accept;",
        ),
    )
