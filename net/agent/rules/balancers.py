"""Rules for load balancers: filters clients, and balances UDP, which HAProxy cannot.

A client's first datagram picks a member by DNAT, and connection tracking keeps that choice. The
source becomes the router's address, so that replies return the same way.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import accumulate

from net.agent.rules.table import IP, chain, counter, digest, hook, table, without_table
from net.protocol.host_names import leg
from net.protocol.load_balancers import Balancer, Listener, Member, Pool
from net.protocol.networks import UDP, Router
from net.protocol.values import Address

BALANCED = "ct mark != 0"
COUNTERS = ("total_connections", "bytes_in", "bytes_out")
"""The counters of a UDP listener."""


def admission(balancer: Balancer, listener: Listener, verdict: str) -> Iterator[str]:
    """Yield the rule that applies `verdict` to a listener's allowed clients."""
    version = balancer.address.version
    ranges = ", ".join(str(one) for one in listener.allowed if one.version == version)
    if not listener.is_closed and (ranges or not listener.allowed):
        yield f"{IP[version]} saddr {{ {ranges} }} {verdict}" if ranges else verdict


def entrances(router: Router, address: Address, port: int) -> Iterator[tuple[Address, range]]:
    """Yield the address and UDP ports of a listener: its VIP, floating IPs and port forwardings."""
    for at in (address, *(one.outside for one in router.floating if one.inside == address)):
        yield at, range(port, port + 1)
    for one in router.forwardings:
        (first, last), (low, high) = one.outside_ports, one.inside_ports
        if (one.protocol, one.inside) == (UDP, address) and low <= port <= high:
            start = first + port - low
            yield one.outside, range(start, (last if low == high else start) + 1)


def balancing_rules(router: Router, failing: Collection[str]) -> str:
    """Return the table for a router's UDP listeners, given the ids of members that are down."""
    parts, arriving, counting = [], [], []
    for balancer in router.balancers:
        ip, is_hidden = IP[balancer.address.version], router.hides and balancer.address.version == 4
        for listener in balancer.udp_listeners:
            name, mark = f"udp_{listener.id}", int(digest(listener.id)[:8], 16) | 1
            flows, inward, outward = (f"{one}_{listener.id}" for one in COUNTERS)
            for gateway in router.gateways if is_hidden else ():
                outside = f'iifname "{leg(gateway.id)}"'
                arriving.append(f"{outside} ip daddr {balancer.address} return")
            for address, ports in entrances(router, balancer.address, listener.port):
                span = f"{ports[0]}-{ports[-1]}" if ports[1:] else ports[0]
                arriving.append(f"{ip} daddr {address} udp dport {span} goto admit_{name}")
            limit = listener.connections_max
            parts += [
                *map(counter, (flows, inward, outward)),
                *_choice(name, ip, balancer.pool_of(listener), failing),
                chain(
                    f"count_{name}",
                    f"ct count over {limit} drop" if limit else "",
                    f'ct mark set {mark} counter name "{flows}" goto {name}',
                ),
                chain(
                    f"admit_{name}", *admission(balancer, listener, f"goto count_{name}"), "drop"
                ),
            ]
            for direction, which in (("original", inward), ("reply", outward)):
                counting.append(f'ct mark {mark} ct direction {direction} counter name "{which}"')
    if not parts:
        return without_table("inet", "balancing")
    return table(
        "inet",
        "balancing",
        *parts,
        chain("arriving", *arriving, hook=hook("prerouting", "accept", "dstnat - 1", "nat")),
        chain("counting", *counting, hook=hook("postrouting", "accept")),
        chain(
            "leaving",
            f"{BALANCED} masquerade",
            hook=hook("postrouting", "accept", "srcnat - 1", "nat"),
        ),
    )


def serving(pool: Pool, failing: Collection[str]) -> list[Member]:
    """Return the members that get new clients."""
    usable = [one for one in pool.members if one.weight and one.id not in failing]
    return [one for one in usable if not one.is_backup] or usable


def order_commands(listener: Listener, members: Sequence[Member]) -> str:
    """Return the commands that send a listener's next clients to these members, in this order."""
    name = f"udp_{listener.id}"
    turns = ", ".join(f"{turn} : goto {_target(name, one)}" for turn, one in enumerate(members))
    return (
        f"flush chain inet balancing {name}\n"
        f"add rule inet balancing {name} numgen inc mod {len(members)} vmap {{ {turns} }}"
    )


def _target(name: str, member: Member) -> str:
    return f"{name}_{member.id}"


def _choice(name: str, ip: str, pool: Pool, failing: Collection[str]) -> Iterator[str]:
    """Yield a chain that picks a member by weight, and one for each member."""
    members, shares, end = serving(pool, failing), [], 0
    for member, end in zip(members, accumulate(one.weight for one in members), strict=True):
        address = member.address if member.address.version == 4 else f"[{member.address}]"
        target = _target(name, member)
        yield chain(target, f"meta l4proto udp dnat {ip} to {address}:{member.port}")
        numbers = f"{end - member.weight}-{end - 1}" if member.weight > 1 else end - 1
        shares.append(f"{numbers} : goto {target}")
    is_sticky = "SOURCE_IP" in (pool.algorithm, pool.persistence)
    number = f"jhash {ip} saddr mod {end} seed 1" if is_sticky else f"numgen inc mod {end}"
    yield chain(name, f"{number} vmap {{ {', '.join(shares)} }}" if shares else "drop")
