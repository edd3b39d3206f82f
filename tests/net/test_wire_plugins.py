"""The contract of plug-ins, with real packets between hosts that are namespaces.

`ATOLL_TEST_PLUGINS=name` holds an installed plug-in of a third party's to it.
"""

import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from atoll.errors import RefusedError
from net.agent.kernel.programs import ProgramError, run
from net.agent.monitor import Observer
from net.agent.netns import inside
from net.agent.removal import remove_networks
from net.agent.servers.processes import stop_server
from net.plugins.interface import GROUP, load_plugin
from net.protocol import host_names
from net.protocol.networks import LocalIp, Network, Parent, Port, Qos, Segment
from net.settings import NetSettings
from tests.net.documents import DEFAULT, OPEN, document, guest_port, id_, lan, mac
from tests.net.lab import Lab, ip, underlay
from tests.net.traffic import (
    DEADLINE_S,
    SILENCE_S,
    arp,
    caller,
    carries,
    connection,
    frames,
    is_stopped,
    opened,
    tag_of,
)

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

OURS = [
    "linuxbridge",
    *(pytest.param(name, marks=pytest.mark.long) for name in ("openvswitch", "expedited")),
]
PLUGINS = os.environ.get("ATOLL_TEST_PLUGINS", "").split() or OURS
STRANGER = "host3"
"""A machine on both switches that is no host of the cloud."""
FLAT = Segment(kind="flat", physical="office")
Hosts = tuple[Lab, Lab]


@pytest.fixture(autouse=True)
def sample(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Install the sample, as pip would."""
    folder = tmp_path / "expedited-1.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text("Name: expedited\nVersion: 1\n")
    (folder / "entry_points.txt").write_text(
        f"[{GROUP}]\nexpedited = tests.net.sample_plugin:Expedited\n"
    )
    monkeypatch.syspath_prepend(tmp_path)


@pytest.fixture(params=PLUGINS)
def hosts(request: pytest.FixtureRequest) -> Iterator[Hosts]:
    settings = NetSettings(plugin=request.param, physical_networks=("office:eth1:10",))
    with underlay(3), ExitStack() as stack:
        yield Lab(stack, settings, 1), Lab(stack, settings, 2)


def need_tags(host: Lab) -> None:
    """Skip where only the kernel could add tags, and cannot; test_wire_vlans.py has another."""
    if host.settings.plugin != "openvswitch":
        try:
            ip(STRANGER, "link add trial link eth1 type vlan id 4000")
        except ProgramError:
            pytest.skip("this kernel has no 802.1Q")


def spread(hosts: Hosts, number: int, *ports: list[Port], segment: Segment | None = None) -> None:
    """Have a network with some ports on each host."""
    for host, other, own in zip(hosts, reversed(hosts), ports, strict=True):
        placed = {replace(one, is_here=one in own): None for some in ports for one in some}
        tunnel = Segment(kind="vxlan", number=number, peers=(other.address,))
        host.reconcile(document(number, lan(*placed, segment=segment or tunnel)))


def test_guests_reach_whom_their_groups_allow_on_any_host(hosts: Hosts) -> None:
    ports = [guest_port(11, OPEN), guest_port(12, OPEN), guest_port(13, DEFAULT)]
    far_port = guest_port(14, OPEN)
    twin_port = guest_port(15, OPEN, addresses=ports[0].addresses)
    spread(hosts, 1, ports, [far_port])
    spread(hosts, 2, [], [twin_port])
    one, two, closed = (hosts[0].leased(port).name for port in ports)
    far, twin = (hosts[1].leased(port).name for port in (far_port, twin_port))
    assert caller(far, one, "10.0.0.11") == "10.0.0.14"
    assert caller(closed, one, "10.0.0.11") == "10.0.0.13"
    assert is_stopped(one, closed, "10.0.0.13")
    assert is_stopped(far, closed, "10.0.0.13")
    assert is_stopped(twin, far, "10.0.0.14")
    with pytest.raises(ConnectionRefusedError):
        caller(one, two, "10.0.0.12", at=81)
    with connection(one, two, "10.0.0.12") as ended, connection(one, far, "10.0.0.14") as kept:
        for host in hosts:
            host.begin_again()
        spread(hosts, 1, [ports[0], guest_port(12, DEFAULT), ports[2]], [far_port])
        assert carries(*kept)
        assert not carries(*ended, SILENCE_S)
    assert inside(hosts[0].name, hosts[0].host.drift) == {}


@pytest.mark.long
def test_a_local_ip_leads_to_a_port_whose_groups_allow_it(hosts: Hosts) -> None:
    host, ports = hosts[0], [guest_port(11, OPEN), guest_port(12, OPEN), guest_port(13, DEFAULT)]
    local = tuple(
        LocalIp(address=one.addresses[0] + 40, port=one.id, target=one.addresses[0])
        for one in ports[1:]
    )
    host.reconcile(document(1, lan(*ports, local_ips=local)))
    client, cache, closed = (host.leased(port).name for port in ports)
    for address in ("10.0.0.52", "10.0.0.12"):
        assert caller(client, cache, address) == "10.0.0.11"
    assert is_stopped(client, closed, "10.0.0.53")
    assert inside(host.name, host.host.drift) == {}


@pytest.mark.long
def test_a_guest_moves_and_a_host_leaves_no_trace(hosts: Hosts) -> None:
    before = ip("host1", "address show label eth* scope global", "route")
    staying, moving = guest_port(11, OPEN), guest_port(12, OPEN)
    spread(hosts, 1, [staying, moving], [moving])
    one, old = hosts[0].leased(staying), hosts[0].leased(moving)
    assert caller(one.name, old.name, "10.0.0.12")
    ip(old.name, "link set eth0 down")
    new = hosts[1].guest(moving)
    ip(new.name, "address add 10.0.0.12/24 dev eth0", "link set eth0 mtu 1450")
    with frames(new.name) as sender, frames(one.name) as receiver:
        rarp = arp(moving.mac, "0.0.0.1", "0.0.0.1").replace(b"\x08\x06", b"\x80\x35")
        assert hosts[0].comes(lambda: sender.send(rarp) and tag_of(receiver, rarp) == 0)
        # QEMU repeats it. Open vSwitch needs that: it learns from its flows' counters, late.
        assert hosts[0].comes(lambda: sender.send(rarp) and one.pings("10.0.0.12"))
    spread(hosts, 1, [staying], [moving])
    assert caller(one.name, new.name, "10.0.0.12")
    assert moving.id not in hosts[0].host.ports
    assert moving.id[:8] not in ip(host_names.namespace(hosts[0].cloud, id_(1)), "link")
    hosts[0].reconcile(document(1, None))
    spread(hosts, 1, [staying], [moving])  # its VNI is free, though a guest holds the old tap
    inside("host1", lambda: remove_networks(hosts[0].cloud))
    assert ip("host1", "address show label eth* scope global", "route") == before
    assert not inside("host1", lambda: run("nft", "list", "ruleset"))
    assert host_names.short(hosts[0].cloud) not in run("busybox", "ps", "-o", "args") + ip(
        "", "netns"
    )


def test_tunnels_take_frames_from_known_hosts_only(hosts: Hosts) -> None:
    port = guest_port(11, OPEN)
    spread(hosts, 1, [port], [])
    frame = arp(mac(66), "10.0.0.66", "10.0.0.11")
    with frames(hosts[0].leased(port).name) as receiver:
        for sender, tag, within_s in (("host2", 0, DEADLINE_S), (STRANGER, None, SILENCE_S)):
            with opened(sender, socket.SOCK_DGRAM) as sock:
                sock.sendto(
                    bytes.fromhex("08000000 00000100") + frame, (str(hosts[0].address), 4789)
                )
            assert tag_of(receiver, frame, within_s) == tag


def test_a_flat_network_joins_machines_by_an_interface_or_a_bridge(hosts: Hosts) -> None:
    own = "address add 10.0.0.202/24 dev br0"
    ip("host2", "link add br0 up type bridge", "link set eth1 master br0", own)
    ip(STRANGER, "address add 10.0.0.203/24 dev eth1")
    hosts[1].settings = replace(hosts[1].settings, physical_networks=("office:br0",))
    hosts[1].begin_again()
    ports = guest_port(11, OPEN, qos=Qos(egress_kbps_min=4000)), guest_port(12, is_guarded=False)
    spread(hosts, 1, [ports[0]], [ports[1]], segment=FLAT)
    one, two = (host.leased(port).name for host, port in zip(hosts, ports, strict=True))
    assert caller(one, two, "10.0.0.12") == "10.0.0.11"
    assert caller(STRANGER, one, "10.0.0.11") == "10.0.0.203"
    assert caller(STRANGER, "host2", "10.0.0.202")
    with frames(two) as sender, frames(STRANGER, "eth1") as receiver:
        sender.send(hopping := arp(mac(12), "10.0.0.12", "10.9.9.9", tag=7))
        assert tag_of(receiver, hopping[-4:]) is None
    namespace = host_names.namespace(hosts[0].cloud, id_(1))
    queue = run("tc", "-n", namespace, "-s", "class", "show", "dev", "segment", "classid", "1:1")
    assert "rate 4Mbit ceil 10Mbit" in queue
    assert int(queue.partition("Sent ")[2].split()[0]) > 16_000
    assert inside("host1", hosts[0].host.drift) == inside("host2", hosts[1].host.drift) == {}


def test_vlans_share_a_wire_and_stay_apart(hosts: Hosts) -> None:
    need_tags(hosts[0])
    ports = [guest_port(number, OPEN) for number in (11, 12, 13)]
    spread(hosts, 1, ports[:1], ports[1:2], segment=replace(FLAT, kind="vlan", number=100))
    spread(hosts, 2, [], ports[2:], segment=replace(FLAT, kind="vlan", number=200))
    one = hosts[0].leased(ports[0]).name
    two, other = (hosts[1].leased(port).name for port in ports[1:])
    assert caller(one, two, "10.0.0.12") == "10.0.0.11"
    with frames(STRANGER, "eth1") as wire:
        assert is_stopped(one, other, "10.0.0.13")
        assert tag_of(wire, arp(mac(11), "10.0.0.11", "10.0.0.13"), DEADLINE_S) == 100


def test_a_trunk_leads_each_tag_to_its_network(hosts: Hosts) -> None:
    host = hosts[0]
    need_tags(host)
    parent, near, far = (guest_port(number, OPEN) for number in (11, 12, 22))
    sub = guest_port(21, OPEN, parent=Parent(port=parent.id, network=id_(2), vlan=7))
    host.reconcile(document(2, lan(parent, near)), document(1, lan(far)))
    trunk, neighbour, other = (host.leased(port).name for port in (parent, near, far))
    host.reconcile(
        document(2, lan(replace(parent, is_trunk=True), near)), document(1, lan(sub, far))
    )
    question = arp(sub.mac, "10.0.0.21", "10.0.0.22", tag=7)
    reply = b"\0\2" + bytes.fromhex(far.mac.replace(":", ""))
    with frames(trunk) as sock, frames(other) as theirs, frames(neighbour) as untagged:
        assert host.comes(lambda: sock.send(question) and tag_of(sock, reply) == 7)
        sock.send(arp(sub.mac, "10.0.0.66", "10.9.9.9", tag=7))
        sock.send(arp(sub.mac, "10.0.0.21", "10.9.9.9", tag=8))
        assert tag_of(theirs, socket.inet_aton("10.9.9.9")) is None
        assert tag_of(untagged, question[6:12]) is None
        host.reconcile(document(1, lan(far, gone=(sub.id,))))
        sock.send(arp(sub.mac, "10.0.0.21", "10.9.9.9", tag=7))
        assert tag_of(theirs, socket.inet_aton("10.9.9.9")) is None
    assert caller(trunk, neighbour, "10.0.0.12") == "10.0.0.11"


def test_an_interface_that_cannot_carry_guests_is_refused_in_one_line(
    hosts: Hosts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "eth1/phy80211").mkdir(parents=True)
    monkeypatch.setattr("net.agent.host.INTERFACES", tmp_path)
    host, names = hosts[0], ("used:eth0", "radio:eth1", "lost:eth9")
    host.settings = replace(host.settings, physical_networks=names)
    host.begin_again()
    segments = [replace(FLAT, physical=name) for name in ("used", "radio", "lost", "eth0")]
    report = host.attempt(*(document(n, lan(segment=one)) for n, one in enumerate(segments, 1)))
    assert list(report.problems.values()) == [
        "this host uses eth0: name a bridge that it is a port of",
        "eth1 is Wi-Fi, which cannot carry guests' MACs",
        "this host has no interface eth9 for the network lost",
        "net.physical_networks of this host does not name eth0",
    ]


def test_an_outside_controller_sets_the_flows_and_groups_still_hold(tmp_path: Path) -> None:
    with ExitStack() as stack:
        host = Lab(stack, NetSettings(plugin="openvswitch", openflow_controller="127.0.0.1:6653"))
        ports = guest_port(11, OPEN), guest_port(12, DEFAULT)
        host.reconcile(document(1, lan(*ports)))
        one, two = (host.guest(port).name for port in ports)
        for name, port in zip((one, two), ports, strict=True):
            ip(name, f"address add {port.addresses[0]}/24 dev eth0", "link set eth0 mtu 1450")
        assert is_stopped(two, one, "10.0.0.11")
        command = ["ovs-testcontroller", f"--unixctl={tmp_path}/c", "ptcp:6653:127.0.0.1"]
        stack.callback(stack.enter_context(subprocess.Popen(command)).kill)
        assert host.comes(lambda: not is_stopped(two, one, "10.0.0.11"))
        assert is_stopped(one, two, "10.0.0.12")
        stop_server(host_names.run_folder(host.cloud) / host_names.SWITCH / "ovs-vswitchd")
        Observer(host.host).poll(0)
        assert host.host.pending
        assert not host.host.reconcile(host.host.pending).problems
        assert host.comes(lambda: not is_stopped(two, one, "10.0.0.11"))


def test_a_plug_in_is_found_by_its_entry_point() -> None:
    with underlay(1), ExitStack() as stack:
        host = Lab(stack, NetSettings(plugin="expedited"), 1)
        segment = Segment(kind="vxlan", number=1, peers=(IPv4Address("198.51.100.2"),))
        host.reconcile(document(1, Network(mtu=1450, segment=segment)))
        assert "tos 0xb8" in run("ip", "-n", host_names.namespace(host.cloud, id_(1)), "-d", "link")
    with pytest.raises(RefusedError, match=r"'ovn'; installed are .*expedited, .*linuxbridge"):
        load_plugin("ovn")
