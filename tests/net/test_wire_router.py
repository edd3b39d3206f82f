"""Packets on a real kernel: between networks, to the outside and back by floating addresses."""

import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

import pytest

from net.agent.host import UPLINKS
from net.agent.monitor import Observer
from net.agent.netns import make_namespace, remove_namespace
from net.protocol.host_names import host_table, namespace
from net.protocol.networks import (
    Document,
    Forwarding,
    Helper,
    Limit,
    Meter,
    Qos,
    Route,
    Segment,
    Traffic,
)
from tests.net.documents import (
    OPEN,
    OUTSIDE,
    changed,
    document,
    external,
    guest_port,
    id_,
    mac,
    routed,
)
from tests.net.lab import Lab, ip, lab, underlay
from tests.net.traffic import SILENCE_S, caller, carries, connection, flood, is_stopped, opened

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

WORLD = "192.0.2.7"
"""Somebody outside, beyond this machine."""


@pytest.fixture
def wire() -> Iterator[Lab]:
    with lab() as made:
        yield made


@pytest.fixture
def world() -> Iterator[None]:
    """A machine that this one has a way to; it knows none to guests."""
    make_namespace("world")
    for command in (
        "ip link add wan type veth peer name eth0 netns world",
        "ip address add 192.0.2.1/24 dev wan",
        "ip link set wan up",
        f"ip -n world address add {WORLD}/24 dev eth0",
        "ip -n world address add 169.254.169.254/32 dev eth0",
        "ip -n world link set eth0 up",
        "ip -n world link set lo up",
    ):
        run(command)
    yield
    run("ip link delete wan")
    remove_namespace("world")


def run(command: str) -> str:
    done = subprocess.run(command.split(), capture_output=True, text=True)
    assert not done.returncode, done.stderr
    return done.stdout


def pings(address: str) -> bool:
    """Return whether an address answers this machine."""
    command = ["busybox", "ping", "-c1", "-W1", address]
    return not subprocess.run(command, capture_output=True).returncode


def test_a_guest_reaches_the_world_and_is_reached_by_its_floating_address(
    wire: Lab, world: None
) -> None:
    port = guest_port(11, OPEN)
    wire.reconcile(*routed(port))
    guest = wire.guest(port)
    guest.lease()
    assert guest.reaches(WORLD)
    assert caller(guest.name, "world", WORLD) == "192.0.2.1"
    assert caller("", guest.name, "172.30.0.50") == "172.30.0.1"


def test_a_guest_reaches_no_more_of_this_machine_than_it_should(wire: Lab, world: None) -> None:
    """Nor the metadata of the machine that this one runs on, also after somebody emptied tables."""
    port = guest_port(11, OPEN)
    wire.reconcile(*routed(port))
    guest = wire.guest(port)
    guest.lease()
    guest.ip("route", "delete", "169.254.169.254")
    assert guest.reaches(WORLD)
    server = ["busybox", "httpd", "-f", "-p", "8080"]
    with ExitStack() as stack:
        process = subprocess.Popen(server)
        stack.callback(process.wait)
        stack.callback(process.kill)
        assert wire.comes(lambda: ":8080" in run("ss -ltn"))
        for _ in range(2):
            assert not guest.connects("172.30.0.1", 8080)
            assert not guest.connects("192.0.2.1", 8080)
            assert not guest.pings("169.254.169.254")
            run("nft flush ruleset")


def test_networks_with_the_same_addresses_know_nothing_of_each_other(wire: Lab) -> None:
    ports = guest_port(11, OPEN), guest_port(11, OPEN)
    ports = ports[0], replace(ports[1], id=id_(12))
    other = routed(ports[1], network=2, router=6, last=11, floating=51)
    one = routed(ports[0])
    both = external(*(p for doc in (one[2], other[2]) for p in doc.thing.ports))
    wire.reconcile(*one[:2], *other[:2], document(9, both))
    guests = [wire.guest(port) for port in ports]
    for guest in guests:
        guest.lease()
    assert guests[0].reaches("172.30.0.51")
    assert guests[1].reaches("172.30.0.50")
    assert pings("172.30.0.50")
    guests[1].ip("link", "set", "eth0", "down")
    assert not pings("172.30.0.51")
    assert pings("172.30.0.50")


def test_a_range_that_the_machine_is_in_is_left_alone(wire: Lab) -> None:
    run("ip link add home type veth peer name there")
    run("ip address add 172.30.0.77/16 dev home")
    wire.host.set_desired(document(9, external()))
    report = wire.host.reconcile()
    assert "172.30.0.0/24 overlaps that of home on this machine" in report.problems[UPLINKS]
    assert "172.30.0.1/24" not in run("ip address")
    run("ip link delete home")
    assert not wire.host.reconcile().problems
    assert "172.30.0.1/24" in run("ip address")


@pytest.mark.parametrize("chain", ["DOCKER-USER", "ufw-user-forward"])
def test_guests_pass_firewalls_of_others(wire: Lab, world: None, chain: str) -> None:
    port = guest_port(11, OPEN)
    wire.reconcile(*routed(port))
    guest = wire.guest(port)
    guest.lease()
    for command in ("-P FORWARD DROP", f"-N {chain}", f"-A FORWARD -j {chain}"):
        run(f"iptables {command}")
    assert guest.reaches("172.30.0.1")
    assert not guest.pings(WORLD)
    wire.host.reconcile()
    assert guest.reaches(WORLD)
    wire.reconcile(document(9, None))
    wire.host.reconcile()
    assert run(f"iptables -S {chain}").splitlines() == [f"-N {chain}"]
    for command in ("-P FORWARD ACCEPT", "-F FORWARD", f"-X {chain}"):
        run(f"iptables {command}")


def test_ports_are_forwarded_until_that_is_taken_back(wire: Lab) -> None:
    port = guest_port(11, OPEN)
    network, router, outside = routed(port)
    ends = {"protocol": 6, "outside": OUTSIDE[60], "inside": port.addresses[0]}
    forwardings = (
        Forwarding(outside_ports=(2222, 2222), inside_ports=(22, 22), **ends),
        Forwarding(outside_ports=(80, 89), inside_ports=(8080, 8089), **ends),
        Forwarding(outside_ports=(500, 509), inside_ports=(500, 509), **ends),
    )
    wire.reconcile(network, changed(router, forwardings=forwardings), outside)
    guest = wire.leased(port).name
    assert caller("", guest, "172.30.0.60", 505) == "172.30.0.1"
    assert caller(guest, guest, "172.30.0.60", 2222, at=22) == "172.30.0.50"
    assert is_stopped("", guest, "172.30.0.60", 22)
    with (
        connection("", guest, "172.30.0.60", 2222, at=22) as ended,
        connection("", guest, "172.30.0.60", 83, at=8083) as kept,
    ):
        wire.reconcile(changed(router, forwardings=forwardings[1:]))
        assert carries(*kept)
        assert not carries(*ended, SILENCE_S)


def test_a_floating_address_and_a_gateway_have_their_own_limits(wire: Lab, world: None) -> None:
    port = guest_port(11, OPEN)
    network, router, outside = routed(port)
    slow = Qos(egress=Limit(kbps=8), ingress=Limit(kbps=8), dscp=10)
    wire.reconcile(network, changed(router, qos=slow), outside)
    guest = wire.leased(port).name
    assert caller(guest, "world", WORLD)
    assert flood(guest, "world", WORLD, 200)[0] == 200
    wire.reconcile(changed(router, floating=(replace(router.thing.floating[0], qos=slow),)))
    assert 50 < flood("", guest, "172.30.0.50", 200, 60)[0] < 100
    wire.reconcile(changed(router, qos=slow, floating=()))
    assert 50 < flood(guest, "world", WORLD, 200, 60)[0] < 100


def test_a_guest_cannot_send_vxlan_under_the_address_of_its_host(wire: Lab, world: None) -> None:
    port = guest_port(11, OPEN)
    wire.reconcile(*routed(port))
    guest = wire.leased(port).name
    assert flood(guest, "world", WORLD, 1)[0]
    with (
        opened("world", socket.SOCK_DGRAM, port=4789) as far,
        opened(guest, socket.SOCK_DGRAM) as near,
    ):
        near.sendto(b"frame", (WORLD, 4789))
        far.settimeout(SILENCE_S)
        with pytest.raises(TimeoutError):
            far.recv(9)


def test_a_guest_reaches_only_the_apis_on_its_host(wire: Lab) -> None:
    port, host = guest_port(11, OPEN), str(OUTSIDE[1])
    wire.reconcile(*routed(port))
    guest = wire.leased(port).name
    for apis in (frozenset({(OUTSIDE[1], 8080)}), frozenset()):
        wire.host.set_cloud_access(is_enabled=True, apis=apis)
        assert not wire.host.reconcile(wire.host.pending.copy()).problems
        if apis:
            assert caller(guest, "", host, 8080) == "172.30.0.50"
        assert is_stopped(guest, "", host, 8081 if apis else 8080)


def test_a_new_host_is_protected_from_guests_at_once(world: None) -> None:
    """Only the network's document changes, but the rule is in the router."""
    port = guest_port(11, OPEN)
    network, router, outside = routed(port)
    with lab() as wire:
        wire.address = IPv4Address("192.0.2.1")
        wire.begin_again()
        wire.reconcile(network, router, outside)
        guest = wire.leased(port).name
        assert caller(guest, "world", WORLD)
        segment = Segment(kind="vxlan", number=1, peers=(IPv4Address(WORLD),))
        wire.reconcile(changed(network, segment=segment))
        assert is_stopped(guest, "world", WORLD)


def test_extra_routes_lead_on_and_a_scan_does_not_fill_the_table_of_neighbours(
    wire: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("net.agent.rules.router.NEW_NEIGHBOURS", "1/minute burst 20 packets")
    ports = guest_port(11, OPEN), guest_port(12, is_guarded=False)
    network, router, outside = routed(ports[0])
    route = Route(to=IPv4Network("10.7.0.0/16"), via=ports[1].addresses[0])
    both = changed(network, ports=(*network.thing.ports, ports[1]))
    wire.reconcile(both, changed(router, routes=(route,)), outside)
    guest, hop = (wire.leased(port).name for port in ports)
    ip(hop, "address add 10.7.0.1/32 dev lo")
    assert caller(guest, hop, "10.7.0.1") == "10.0.0.11"
    with opened(guest, socket.SOCK_DGRAM) as sock:
        for last in range(100, 200):
            sock.sendto(b"", (str(OUTSIDE[last]), 9))
    assert caller(guest, hop, "10.7.0.1")
    assert 10 < ip(namespace(wire.cloud, id_(5)), "neighbour show").count("172.30.0.1") < 25


def test_flows_share_the_next_hops_of_a_destination(wire: Lab) -> None:
    hops = guest_port(12, is_guarded=False), guest_port(13, is_guarded=False)
    network, router, outside = routed(guest_port(11, OPEN))
    routes = tuple(Route(to=IPv4Network("10.7.0.0/16"), via=hop.addresses[0]) for hop in hops)
    wire.reconcile(changed(network, ports=(*network.thing.ports, *hops)), router, outside)
    for count in (2, 1, 2, 0):
        wire.reconcile(changed(router, routes=routes[:count]))
        chosen = "".join(
            ip(namespace(wire.cloud, id_(5)), f"route get 10.7.0.{last}") for last in range(1, 25)
        )
        assert [f"via {route.via} " in chosen for route in routes] == [count > 0, count > 1]


def test_a_router_moves_though_its_old_host_has_not_heard_of_it() -> None:
    port = guest_port(11, OPEN)
    network, router, outside = routed(port)

    def placed(one: Document, peer: Lab, *roles: str, **more: object) -> Document:
        ports = tuple(replace(p, is_here=p.role in (*roles, "service")) for p in one.thing.ports)
        segment = Segment(kind="vxlan", number=int(one.id[:8]), peers=(peer.address,))
        return changed(one, ports=ports, segment=segment, mtu=1450, **more)

    with underlay(2), ExitStack() as stack:
        near, far = Lab(stack, number=1), Lab(stack, number=2)
        far.reconcile(
            placed(network, near, "router"), placed(outside, near, "router", uplinks=()), router
        )
        near.reconcile(placed(network, far, "guest"), placed(outside, far))
        guest = near.leased(port).name
        assert caller(near.name, guest, "172.30.0.50")
        near.reconcile(
            placed(network, far, "guest", "router"), placed(outside, far, "router"), router
        )
        near.reconcile()
        far.reconcile()  # announces the router's addresses once more
        far.reconcile(changed(router, is_up=False))
        assert "dev rtr" in run(
            f"bridge -n {namespace(near.cloud, id_(1))} fdb get {mac(20)} br lan"
        )
        assert caller(near.name, guest, "172.30.0.50")


def test_labels_count_what_passes_the_gateway_across_changes(wire: Lab, world: None) -> None:
    port = guest_port(11, OPEN)
    network, router, outside = routed(port)
    out = Traffic(direction="out", source=IPv4Network("10.0.0.0/24"))
    meters = (
        Meter(id=id_(60), counted=(out, out)),
        Meter(id=id_(61), counted=(out,), excluded=(replace(out, target=IPv4Network(WORLD)),)),
        Meter(id=id_(62), counted=(Traffic(direction="in", target=out.source),)),
    )
    wire.reconcile(network, changed(router, meters=meters), outside)
    guest = wire.leased(port).name
    flood(guest, "world", WORLD, 3)
    wire.reconcile(changed(router, meters=meters[::-1]))
    flood("", guest, str(OUTSIDE[50]), 2)
    told = Observer(wire.host).poll(0)["metered"][router.id]
    assert [told[one.id] for one in meters] == [3 * 1028, 0, 2 * 1028]


@pytest.mark.parametrize(("kind", "over"), [("ftp", "tcp"), ("sip", "udp"), ("sip", "tcp")])
def test_the_kernel_accepts_a_helper(wire: Lab, world: None, kind: str, over: str) -> None:
    trial = f'add table ip t; add ct helper ip t h {{ type "{kind}" protocol {over}; }}'
    if subprocess.run(["unshare", "--net", "nft", trial], capture_output=True).returncode:
        pytest.skip(f"this kernel has no conntrack helper for {kind}")
    network, router, outside = routed(guest_port(11, OPEN))
    helper = Helper(kind=kind, protocol=over, port=5060)
    wire.reconcile(network, changed(router, helpers=(helper,), floating=()), outside)
    assert f'type "{kind}"' in run(
        f"ip netns exec {namespace(wire.cloud, router.id)} nft list ruleset"
    )


def test_a_helper_lets_tftp_answer_from_another_port(wire: Lab, world: None) -> None:
    port = guest_port(11, OPEN)
    network, router, outside = routed(port)
    helpers = (Helper(kind="tftp", protocol="udp", port=69),)
    wire.reconcile(network, changed(router, helpers=helpers, floating=()), outside)
    ip("world", f"route add {OUTSIDE} via 192.0.2.1")
    run(f"nft flush chain inet {host_table(wire.cloud)} leaving")  # as on a flat network
    with (
        opened(wire.leased(port).name, socket.SOCK_DGRAM) as client,
        opened("world", socket.SOCK_DGRAM, port=69) as server,
        opened("world", socket.SOCK_DGRAM, WORLD) as transfer,
    ):
        client.sendto(b"\0\1file\0octet\0", (WORLD, 69))
        transfer.sendto(b"data", server.recvfrom(99)[1])
        assert client.recv(9) == b"data"
