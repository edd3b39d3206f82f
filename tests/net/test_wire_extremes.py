"""Whatever a document may say, kernel and servers take: one user's odd wish stops no neighbour."""

from dataclasses import replace
from ipaddress import ip_interface, ip_network

import pytest

from net.protocol.networks import (
    WITH_PORTS,
    Forwarding,
    Group,
    Limit,
    Option,
    Pair,
    Parent,
    Prefix,
    Qos,
    Route,
    Rule,
    Subnet,
)
from tests.net.documents import OPEN, OUTSIDE, changed, document, guest_port, id_, lan, mac, routed
from tests.net.lab import lab

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

RANGES = tuple(
    map(
        ip_network,
        ("0.0.0.0/0", "10.0.0.0/8", "255.255.255.255", "::/0", "::1", "::ffff:0:0/96", "ff00::/8"),
    )
)
LIMITS = [
    Limit(kbps=rate, burst_kbits=burst, kpps=rate, burst_kpackets=burst)
    for rate in (0, 1, 2**31 - 1)
    for burst in (0, 2**31 - 1)
]


def test_odd_ports_and_groups() -> None:
    rules = [Rule(direction="in", version=v, protocol=n) for v in (4, 6) for n in range(256)]
    rules += [
        Rule(direction="out", version=one.version, remote=one, group=id_(7)) for one in RANGES
    ]
    rules += [
        Rule(direction="in", version=version, protocol=protocol, first=0, last=last)
        for version in (4, 6)
        for protocol in (1, 58, *WITH_PORTS)
        for last in (None, 0, 255)
    ]
    group = Group(id=id_(7), rules=tuple(rules), members=RANGES * 2)
    pairs = [Pair(mac=mac(99), range=one) for one in RANGES]
    options = (
        Option(name="nonsense", value=""),
        Option(name="mtu", value="a,b"),
        Option(name="999", value="[", version=6),
    )
    ports = [
        guest_port(11, OPEN),
        guest_port(12, group, addresses=(), pairs=tuple(pairs * 2)),
        guest_port(13, name="1", options=options),
        guest_port(14, parent=Parent(port=id_(12), network=id_(1), vlan=4094)),
        *(guest_port(n, pairs=(one,)) for n, one in enumerate(pairs, 20)),
        *(guest_port(n, qos=Qos(egress=one, dscp=0)) for n, one in enumerate(LIMITS, 40)),
    ]
    with lab() as wire:
        report = wire.attempt(document(1, lan(*ports, groups=(OPEN, group))))
        assert set(report.problems) <= {id_(14)}, report.problems  # where the kernel has no VLANs
        assert wire.leased(ports[0])
        assert wire.leased(ports[2])


def test_odd_subnets_and_routers() -> None:
    network, router, outside = routed(port := guest_port(11, OPEN))
    ranges = [*map(ip_network, ("10.1.0.0/30", "64.0.0.0/2", "fd00::/16", "fd01::/126"))]
    routes = tuple(Route(to=ip_network(f"10.2.{n}.0/24"), via=port.addresses[0]) for n in range(20))
    subnets = (
        replace(network.thing.subnets[0], routes=routes),
        *(Subnet(id=id_(n), range=one) for n, one in enumerate(ranges)),
    )
    service, *others = network.thing.ports
    service = replace(service, addresses=tuple(one.range[2] for one in subnets))
    leg = replace(
        router.thing.legs[0],
        addresses=tuple(ip_interface(f"{one.range[1]}/{one.range.prefixlen}") for one in subnets),
        advertised=tuple(Prefix(range=one, mode="dhcpv6-stateful") for one in ranges[2:]),
    )
    ends = {"outside": OUTSIDE[60], "inside": port.addresses[0]}
    forwardings = tuple(
        Forwarding(protocol=n, outside_ports=(1, 999), inside_ports=(2, 1000), **ends)
        for n in WITH_PORTS
    )
    ways = tuple(
        Route(to=to, via=via[n])
        for to in (*RANGES, *ranges)
        for via in ranges
        for n in (2, 1, 0, -1)
        if to.version == via.version
    )
    with lab() as wire:
        wire.reconcile(
            changed(network, subnets=subnets, ports=(service, *others)),
            changed(router, legs=(leg,), forwardings=forwardings, routes=ways),
            outside,
            *(document(mtu, lan(guest_port(mtu % 200), mtu=mtu)) for mtu in (68, 64_999)),
        )
        assert wire.host.drift() == {}
        assert wire.leased(port)
        wire.reconcile(network, router)
        assert wire.host.drift() == {}
