"""Anti-spoofing rules: restrict guests to their own addresses before a bridge learns any MAC."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import collapse_addresses
from typing import Any

from net.agent.rules.table import IP, NEIGHBOURS, chain, named_set
from net.protocol.host_names import link_local, tap
from net.protocol.networks import Network, Port
from net.protocol.values import Address

RARP = "0x8035"
"""The EtherType with which QEMU announces a migrated guest to switches."""

_CLIENT = "@th,288,48"  # the hardware address in a DHCP message, behind UDP's header
_TARGET = "@th,64,128"  # the target address of a neighbour advertisement


def sender_chains(network: Network, guests: Sequence[Port]) -> Iterator[str]:
    """Yield the chains `guarded_sender` and `free_sender`, and their sets.

    Args:
        guests: the network's ports that may send on this host.
    """
    has_v6 = any(subnet.range.version == 6 for subnet in network.subnets)
    yield from _identities(guests, has_v6)
    yield chain("dhcp_client", f"iifname . {_CLIENT} != @clients counter drop")
    yield from _guarded()
    yield from _guarded_v6(guests)
    has_free = any(not port.is_guarded for port in guests)
    protected = [one for one in network.ports if one.is_guarded or one.role != "guest"]
    yield from _free(protected if has_free else (), has_v6)


def _addresses(port: Port, has_v6: bool) -> Iterable[Address]:
    return (*port.addresses, link_local(port.mac)) if has_v6 else port.addresses


def _identities(guests: Sequence[Port], has_v6: bool) -> Iterator[str]:
    """Yield the sets of MACs and addresses from which each port may send."""
    macs, targets = [], []
    owners: dict[int, list[str]] = {4: [], 6: []}
    pairs: dict[int, list[str]] = {4: [], 6: []}
    for port in guests:
        name = f'"{tap(port.id)}"'
        macs += [f"{name} . {mac}" for mac in sorted({port.mac, *(p.mac for p in port.pairs)})]
        for address in _addresses(port, has_v6):
            owners[address.version].append(f"{name} . {port.mac} . {address}")
            if address.version == 6:
                targets.append(f"{name} . {int(address):#x}")
        ranges: dict[tuple[str, int], list[Any]] = {}
        for pair in port.pairs:
            ranges.setdefault((pair.mac, pair.range.version), []).append(pair.range)
        for (mac, version), networks in ranges.items():  # the kernel refuses ranges that overlap
            pairs[version] += [f"{name} . {mac} . {one}" for one in collapse_addresses(networks)]
    yield named_set("macs", "type ifname . ether_addr", macs)
    for version in IP:
        kind = f"type ifname . ether_addr . ipv{version}_addr"
        yield named_set(f"owners{version}", kind, owners[version])
        yield named_set(f"pairs{version}", kind, pairs[version], "flags interval;")
    clients = (f'"{tap(port.id)}" . 0x{port.mac.replace(":", "")}' for port in guests)
    yield named_set("clients", f"typeof iifname . {_CLIENT}", clients)
    yield named_set("targets", f"typeof iifname . {_TARGET}", targets)


def _guarded() -> Iterator[str]:
    yield chain(
        "guarded_sender",
        "ether type ip goto ip_sender",
        "iifname . ether saddr != @macs counter drop",
        "ether type ip6 goto ip6_sender",
        "ether type arp goto arp_sender",
        f"ether type {RARP} accept",
        "counter drop",
    )
    yield chain(
        "ip_sender",
        "udp sport 67 udp dport 68 counter drop",  # guests may not act as DHCP servers
        "udp dport 67 jump dhcp_client",
        "iifname . ether saddr . ip saddr @owners4 accept",
        "iifname . ether saddr @macs ip saddr 0.0.0.0 udp sport 68 udp dport 67 accept",
        "ip daddr @served4 counter drop",  # metadata identifies a guest by its address
        "iifname . ether saddr . ip saddr @pairs4 accept",
        "counter drop",
    )
    yield chain(
        "arp_sender",
        "iifname . arp saddr ether != @macs counter drop",
        "iifname . ether saddr . arp saddr ip @owners4 accept",
        "iifname . ether saddr . arp saddr ip @pairs4 accept",
        "arp saddr ip 0.0.0.0 accept",  # an ARP probe
        "counter drop",
    )


def _guarded_v6(guests: Sequence[Port]) -> Iterator[str]:
    yield chain(
        "ip6_sender",
        "icmpv6 type { nd-router-advert, nd-redirect } counter drop",
        "icmpv6 type nd-neighbor-advert jump advertiser",
        "udp sport 547 udp dport 546 counter drop",
        "iifname . ether saddr . ip6 saddr @owners6 accept",
        "udp dport 547 counter drop",
        "iifname . ether saddr . ip6 saddr @pairs6 accept",
        f"ip6 saddr :: {NEIGHBOURS} accept",
        "ip6 saddr :: icmpv6 type mld2-listener-report accept",
        "counter drop",
    )
    yield chain(
        "advertiser",
        f"iifname . {_TARGET} @targets return",
        *(
            f'iifname "{tap(port.id)}" {_TARGET} >= {int(pair.range[0]):#x} '
            f"{_TARGET} <= {int(pair.range[-1]):#x} return"
            for port in guests
            for pair in port.pairs
            if pair.range.version == 6
        ),
        "counter drop",
    )


def _free(protected: Sequence[Port], has_v6: bool) -> Iterator[str]:
    """Yield the rules for ports without port security: they may route, but not impersonate."""
    taken = [address for port in protected for address in _addresses(port, has_v6)]
    of_v6 = [address for address in taken if address.version == 6]
    yield named_set("taken_macs", "type ether_addr", (port.mac for port in protected))
    yield named_set("taken4", "type ipv4_addr", (str(one) for one in taken if one.version == 4))
    yield named_set("taken6", "type ipv6_addr", map(str, of_v6))
    yield named_set("taken_targets", f"typeof {_TARGET}", (hex(int(one)) for one in of_v6))
    yield chain(
        "free_sender",
        "ether saddr @taken_macs counter drop",
        "vlan id 0 counter drop",  # receivers treat such a frame as untagged
        "ether type 8021ad vlan id 0 counter drop",
        "arp saddr ip @taken4 counter drop",
        f"icmpv6 type nd-neighbor-advert {_TARGET} @taken_targets counter drop",
        "ip6 saddr @taken6 icmpv6 type 133-137 counter drop",  # all of neighbour discovery
        "ip6 saddr @taken6 udp dport 547 counter drop",
        "ether type ip udp dport 67 jump dhcp_client",
        "ip daddr @served4 iifname . ether saddr . ip saddr != @owners4 counter drop",
        "accept",
    )
