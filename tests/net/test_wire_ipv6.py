"""IPv6 on a real kernel: SLAAC, DHCPv6, routing, and the same guarantees as in IPv4."""

import socket
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from ipaddress import IPv6Address, IPv6Interface, IPv6Network
from pathlib import Path

import pytest

from net.agent.kernel.neighbours import announce
from net.agent.netns import inside
from net.protocol.networks import (
    Document,
    Group,
    Leg,
    Mode,
    Network,
    Pair,
    Port,
    Prefix,
    Router,
    Rule,
    Subnet,
)
from tests.net.documents import OPEN, document, guest_port, id_, inner_leg, mac, router_port
from tests.net.guest import Guest
from tests.net.lab import Lab, ip, lab
from tests.net.traffic import SILENCE_S, caller, carries, connection, frames, is_stopped, tag_of

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

WEB = Group(
    id=id_(906),
    rules=(
        Rule(direction="out", version=6),
        Rule(direction="in", version=6, protocol=6, first=80, remote=IPv6Network("fd00::/16")),
        Rule(direction="in", version=6, protocol=58, first=128),
    ),
)


@pytest.fixture
def wire() -> Iterator[Lab]:
    with lab() as made:
        yield made


def port_at(number: int, address: str, **more: object) -> Port:
    return guest_port(number, OPEN, WEB, addresses=(IPv6Address(address),), **more)


def network(number: int, mode: Mode, *ports: Port, **more: object) -> tuple[Document, Leg]:
    """Return the network fd00:NUMBER::/64, and the leg that router 5 has there."""
    range_ = IPv6Network(f"fd00:{number}::/64")
    leg = replace(
        inner_leg(20 + number, network=number),
        addresses=(IPv6Interface((range_[1], 64)),),
        advertised=(Prefix(range=range_, mode=mode, name_servers=(range_[0x53],)),),
    )
    service = Port(id=id_(2), role="service", mac=mac(2), addresses=(range_[2],))
    subnet = Subnet(id=id_(800), range=range_, gateway=range_[1], mode=mode)
    everybody = (service, router_port(leg, 5), *ports)
    thing = Network(mtu=1450, subnets=(subnet,), ports=everybody, groups=(OPEN, WEB), **more)
    return document(number, thing), leg


def dhcp(wire: Lab, guest: Guest, folder: Path, *flags: str) -> str:
    """Return what ISC's client is told by DHCPv6."""
    assert wire.comes(lambda: "fe80" in ip(guest.name, "address show -tentative"))
    told = folder / f"{guest.name}.txt"
    files = ("-lf", f"{told}.leases", "--no-pid", "-cf", "/dev/null", "-sf", "/usr/bin/env")
    command = ["ip", "netns", "exec", guest.name, "dhclient", "-6", "-d", *files, *flags, "eth0"]
    with told.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as client:
        wire.comes(lambda: "new_dhcp6_name_servers" in told.read_text())
        client.kill()
    return told.read_text()


def test_guests_make_their_addresses_and_reach_what_their_groups_allow(
    wire: Lab, tmp_path: Path
) -> None:
    near, far = "fd00:1::ff:fe00:b", "fd00:2::ff:fe00:c"
    ports = port_at(11, near), port_at(12, far)
    (first, leg), (second, other) = (
        network(1, "slaac", ports[0]),
        network(2, "dhcpv6-stateless", ports[1]),
    )
    wire.reconcile(first, second, document(5, Router(legs=(leg, other))))
    one, two = map(wire.guest, ports)
    assert wire.comes(lambda: near in ip(one.name, "address") and far in ip(two.name, "address"))
    assert one.reaches(far)
    assert caller(one.name, two.name, far) == near
    assert "mtu 1450" in one.ip("-6", "route")
    assert is_stopped(one.name, two.name, far, 81), "rules of IPv4 open nothing"
    assert "new_dhcp6_name_servers=fd00:2::2" in dhcp(wire, two, tmp_path, "-S")
    assert wire.host.drift() == {}
    with connection(one.name, two.name, far) as ended:
        wire.reconcile(network(2, "dhcpv6-stateless", replace(ports[1], groups=(OPEN.id,)))[0])
        assert not carries(*ended, SILENCE_S)


def test_dhcpv6_gives_a_port_its_address_and_then_the_next_port(wire: Lab, tmp_path: Path) -> None:
    for number in (11, 12):
        port = port_at(number, "fd00:1::77")
        wanted, leg = network(1, "dhcpv6-stateful", port, gone=(id_(number - 1),))
        wire.reconcile(wanted, document(5, Router(legs=(leg,))))
        guest = wire.guest(port)
        assert "new_ip6_address=fd00:1::77" in dhcp(wire, guest, tmp_path)
    assert wire.comes(lambda: "default via fe80::" in guest.ip("-6", "route"))
    assert "fd00:1::/64" in guest.ip("-6", "route")
    assert "fd00:1::ff" not in guest.ip("address")


def test_nobody_speaks_for_a_neighbour_or_as_a_router(wire: Lab) -> None:
    pair = Pair(mac=mac(12), range=IPv6Network("fd00:1::100/120"))
    ports = (
        port_at(11, "fd00:1::11"),
        port_at(12, "fd00:1::12", pairs=(pair,)),
        port_at(13, "fd00:1::13", is_guarded=False),
    )
    wire.reconcile(network(1, "dhcpv6-stateful", *ports)[0])
    one, two, free = (wire.guest(port).name for port in ports)
    with frames(one) as seen:

        def passes(sender: str, kind: int, address: str) -> bool:
            def send() -> None:
                with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as sock:
                    message = bytes((kind,)) + bytes(7) + IPv6Address(address).packed
                    sock.sendto(message, ("ff02::1", 0, 0, socket.if_nametoindex("eth0")))

            assert wire.comes(lambda: "fe80" in ip(sender, "address show -tentative"))
            inside(sender, send)
            return tag_of(seen, IPv6Address(address).packed) == 0

        for sender, address in ((two, "fd00:1::12"), (two, "fd00:1::1ff"), (free, "fd00:1::66")):
            assert wire.comes(partial(passes, sender, 136, address))
        assert not passes(two, 136, "fd00:1::200")
        assert not passes(free, 136, "fd00:1::1")
        assert not passes(two, 134, "fd00:1::12")
    ip(one, "address add fd00:1::11/64 dev eth0 nodad")
    ip(
        two,
        "address add fd00:1::67/64 dev eth0 nodad",
        f"neighbour add fd00:1::11 lladdr {mac(11)} dev eth0",
    )
    assert is_stopped(two, one, "fd00:1::11")
    ip(one, f"neighbour add fd00:1::12 lladdr {mac(99)} nud stale dev eth0")
    inside(two, partial(announce, [("eth0", mac(12), IPv6Address("fd00:1::12"))]))
    assert wire.comes(lambda: mac(12) in ip(one, "neighbour show fd00:1::12"))
