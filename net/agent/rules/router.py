"""The rules of a router's namespace: forwarding, NAT, QoS and metering."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import ip_network

from net.agent.rules import qos
from net.agent.rules.balancers import BALANCED, admission
from net.agent.rules.exits import exit_filter, exit_translation
from net.agent.rules.table import (
    IP,
    NEIGHBOURS,
    address_sets,
    chain,
    counter,
    hook,
    name_set,
    named_map,
    named_set,
    table,
    to_endpoints,
)
from net.protocol.host_names import leg
from net.protocol.networks import Forwarding, Meter, Router, Traffic
from net.protocol.values import Address, Endpoint

NOT_ROUTED = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "fd00:ec2::254")
"""Destinations that no router forwards to. They include the host's own metadata service."""

NEW_NEIGHBOURS = "100/second burst 500 packets"
"""Rate limit for new next hops. A scan of a large subnet would fill the shared neighbour table."""

_UNTRANSLATED = "iifname @gateway meta nfproto ipv4 ct status ! dnat"


def router_rules(router: Router, hosts: Iterable[Address], apis: Iterable[Endpoint] = ()) -> str:
    """Return the rule set of a router's namespace.

    Args:
        hosts: the addresses of the cloud's hosts, which guests must not reach.
        apis: the exceptions to that: the addresses and ports of the cloud's own APIs.
    """
    recent = "flags dynamic,timeout; timeout 5m; size 65535;"
    return table("ip", "translation", *_translation(router)) + table(
        "inet",
        "passing",
        name_set("legs", (leg(one.id) for one in router.legs)),
        name_set("gateway", (leg(one.id) for one in router.gateways)),
        address_sets("hosts", hosts),
        address_sets("not_routed", map(ip_network, NOT_ROUTED)),
        *(
            named_set(f"neighbours{version}", f"type ipv{version}_addr", (), recent)
            for version in IP
        ),
        chain("opening", *_opening(apis)),
        chain("passing", *(_passing(router) if router.is_up else ()), hook=hook("forward", "drop")),
        chain(
            "to_the_router", *(_input(router) if router.is_up else ()), hook=hook("input", "drop")
        ),
        chain("from_the_router", "ct state new jump opening", hook=hook("output", "accept")),
        *exit_filter(router),
        *_publishing(router),
        *_quality(router),
        *_metering(router),
        *_helping(router),
    )


def meter_name(meter: Meter) -> str:
    """Return the name of a metering label's counter and chain."""
    return f"label_{meter.id}"


def _opening(apis: Iterable[Endpoint]) -> Iterator[str]:
    """Yield the rules that block forbidden destinations, for guests and load balancers alike."""
    yield from (f"oifname @gateway {match} return" for match in to_endpoints(apis))
    for version, ip in IP.items():
        yield f"{ip} daddr @not_routed{version} counter drop"
        yield (
            f"oifname @gateway {ip} daddr @hosts{version} meta l4proto != {{ icmp, icmpv6 }} "
            "counter drop"
        )
        hop, known = f"rt {ip} nexthop", f"@neighbours{version}"
        yield f"meta nfproto ipv{version} {hop} != {known} limit rate over {NEW_NEIGHBOURS} drop"
        yield f"meta nfproto ipv{version} update {known} {{ {hop} }}"


def _passing(router: Router) -> Iterator[str]:
    if router.helpers:  # guests influence which connections a helper expects
        yield "ct state related meta l4proto { tcp, udp } jump opening"
    yield "ct state established,related accept"
    # With asymmetric extra routes, the router sees only one direction of a connection.
    yield "ct state invalid oifname @gateway counter drop"
    if router.hides:
        yield f"{_UNTRANSLATED} counter drop"
    yield "ct state invalid iifname @gateway counter drop"
    yield "jump opening"
    yield "iifname @legs accept"
    if any(one.udp_listeners for one in router.balancers):
        yield f"{BALANCED} accept"
    yield "iifname @gateway oifname @legs accept"
    yield "counter drop"


def _input(router: Router) -> Iterator[str]:
    yield "ct state established,related accept"
    yield f"{NEIGHBOURS} accept"
    for icmp in ("icmp", "icmpv6"):
        yield f"{icmp} type echo-request limit rate 100/second burst 100 packets accept"
    if router.hides:  # from outside, a private address is reachable only by a floating IP
        yield f"{_UNTRANSLATED} fib daddr . iif type != local drop"
    for balancer in router.balancers:
        target = f"{IP[balancer.address.version]} daddr {balancer.address}"
        for listener in balancer.tcp_listeners:
            yield from admission(balancer, listener, f"{target} tcp dport {listener.port} accept")
    yield "counter drop"


def _publishing(router: Router) -> Iterator[str]:
    """Yield the rules that block inbound traffic to IPv6 addresses without an NDP proxy."""
    if router.published is not None:
        own = (at.ip for one in router.gateways for at in one.addresses)
        yield address_sets("published", (*router.published, *own, ip_network("fe80::/10")))
        rule = "iifname @gateway ct direction original ip6 daddr != @published6 counter drop"
        yield chain("publishing", rule, hook=hook("prerouting", "accept", "dstnat - 2"))


def _quality(router: Router) -> Iterator[str]:
    """Yield the QoS chains of floating IPs and of the gateway. They match private addresses."""
    if router.qos is None and not any(one.qos for one in router.floating):
        return
    for name, side, end, rules_of, where in (
        ("egress", "oifname", "saddr", qos.egress, "postrouting"),
        ("ingress", "iifname", "daddr", qos.ingress, "prerouting"),
    ):
        floating = (
            f"ip {end} {one.inside} {rule}"
            for one in router.floating
            for rule in (*rules_of(one.qos), "accept")
            if not rule.startswith("ip6")
        )
        rules = (f"{side} != @gateway accept", *floating, *rules_of(router.qos))
        yield chain(name, *rules, hook=hook(where, "accept"))


def _metering(router: Router) -> Iterator[str]:
    """Yield the counters and chains that meter accepted packets, including load balancers'."""
    for meter in router.meters:
        name = meter_name(meter)
        yield counter(name)
        yield chain(
            name,
            *(f"{_traffic(one)} return" for one in meter.excluded),
            *(f'{_traffic(one)} counter name "{name}" return' for one in meter.counted),
        )
    if jumps := [f"jump {meter_name(meter)}" for meter in router.meters]:
        for where in ("input", "forward", "output"):
            yield chain(f"metering_{where}", *jumps, hook=hook(where, "accept", "filter + 1"))


def _traffic(one: Traffic) -> str:
    ends = (("saddr", one.source), ("daddr", one.target))
    matches = (f"{IP[range_.version]} {end} {range_}" for end, range_ in ends if range_)
    return " ".join(("iifname" if one.direction == "in" else "oifname", "@gateway", *matches))


def _helping(router: Router) -> Iterator[str]:
    named = {f"{one.protocol}_{one.port}": one for one in router.helpers}
    for name, one in named.items():
        yield f'ct helper {name} {{ type "{one.kind}" protocol {one.protocol}; }}'
    if rules := [
        f'{one.protocol} dport {one.port} ct helper set "{n}"' for n, one in named.items()
    ]:
        yield chain("helping", *rules, hook=hook("prerouting", "accept"))


def _translation(router: Router) -> Iterator[str]:
    """Yield the NAT maps of floating IPs, and the chains that use them."""
    inward = (f"{one.outside} : {one.inside}" for one in router.floating)
    outward = {one.inside: f"{one.inside} : {one.outside}" for one in router.floating}
    yield named_map("inward", "ipv4_addr : ipv4_addr", inward)
    yield named_map("outward", "ipv4_addr : ipv4_addr", outward.values())
    yield chain(
        "arriving",
        "dnat to ip daddr map @inward",
        *map(_forwarding, router.forwardings),
        hook=hook("prerouting", "accept", "dstnat", "nat"),
    )
    if router.exits:
        yield exit_translation(router)
    yield chain("leaving", *_leaving(router), hook=hook("postrouting", "accept", "srcnat", "nat"))


def _forwarding(one: Forwarding) -> str:
    (first, last), (low, high) = one.outside_ports, one.inside_ports
    ports = first if first == last else f"{first}-{last}"
    rule = (
        f"ip daddr {one.outside} meta l4proto {one.protocol} th dport {ports} dnat to {one.inside}"
    )
    if low == high:
        return f"{rule}:{low}"
    if low == first:
        return rule
    shifted = ", ".join(f"{port} : {port - first + low}" for port in range(first, last + 1))
    return f"{rule} : th dport map {{ {shifted} }}"


def _leaving(router: Router) -> Iterator[str]:
    for one in router.extra_gateways:
        yield f'oifname "{leg(one.id)}" {"masquerade" if router.hides else "accept"}'
    if router.gateway is None:
        return
    name = f'"{leg(router.gateway.id)}"'
    own = next((one.ip for one in router.gateway.addresses if one.version == 4), None)
    # Hairpin NAT: replies to a guest that uses a neighbour's floating IP must come from that IP.
    hairpin = f"iifname != {name} oifname != {name} ct status dnat"
    yield f"{hairpin} snat to ip saddr map @outward"
    if router.exits:
        yield f"oifname {name} jump exits"
    yield f"oifname {name} snat to ip saddr map @outward"
    if own is not None:
        yield f"{hairpin} snat to {own}"
        if router.hides:
            yield f"oifname {name} snat to {own}"
