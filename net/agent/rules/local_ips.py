"""Rules for Neutron's local IPs, which redirect guests' packets to a port on the same host.

br_netfilter's NAT needs routes, which a bridge may lack. So the destination is rewritten before
connection tracking, and a connection mark restores the source address of replies.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Interface

from net.agent.rules.table import chain, hook, name_set, table, without_table
from net.protocol.host_names import tap
from net.protocol.networks import Network


def answered(network: Network) -> Iterator[IPv4Interface]:
    """Yield the local IPs for which the bridge answers ARP, as their own port may be unused."""
    ours = {at for port in network.ports if port.role != "guest" for at in port.addresses}
    return (IPv4Interface(one.address) for one in network.local_ips if one.address not in ours)


def local_ip_rules(network: Network) -> str:
    """Return the tables for a network's local IPs, or their deletion if there are none."""
    guests = {port.id: port for port in network.ports if port.is_here and port.role == "guest"}
    leading, hiding, noting, restoring = [], [], [], []
    for one in (one for one in network.local_ips if one.port in guests):
        mark = int(one.address)
        leading.append(
            f'ip daddr {one.address} iifname @guests iifname != "{tap(one.port)}" '
            f"ether daddr set {guests[one.port].mac} ip daddr set {one.target} "
            f"meta mark set {mark} accept"
        )
        # The target port must resolve the address's real owner, which must see no duplicate.
        hiding += [
            f"arp daddr ip {one.address} ether saddr {port.mac} drop"
            for port in guests.values()
            if port.id == one.port or one.address in port.addresses
        ]
        noting.append(f"meta mark {mark} ct mark set {mark}")
        restoring.append(f"ct mark {mark} ct direction reply ip saddr set {one.address}")
    if not leading:
        return without_table("bridge", "local_ips") + without_table("ip", "local_ips")
    return table(
        "bridge",
        "local_ips",
        name_set("guests", map(tap, guests)),
        chain("leading", *leading, hook=hook("prerouting", "accept", "-330")),
        chain("hiding", *hiding, hook=hook("input", "accept")),
    ) + table(
        "ip",
        "local_ips",
        chain("noting", *noting, hook=hook("prerouting", "accept", "mangle")),
        chain("restoring", *restoring, hook=hook("postrouting", "accept")),
    )
