"""What rules cost: packets, and the agent when it replaces them. A part of `net_hosts`."""

from __future__ import annotations

import socket
import statistics
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from uuid import UUID

from benchmarks.report import Row, compare, ratio_row, row, value_row
from net.agent.host import Host
from net.agent.kernel.nftables import run
from net.agent.kernel.programs import batch
from net.agent.kernel.state import SETTINGS
from net.agent.netns import inside, make_namespace
from net.agent.removal import remove_networks
from net.agent.shape import End, Link
from net.plugins.interface import Site
from net.plugins.linuxbridge import LinuxBridge
from net.protocol import host_names
from net.protocol.networks import Document, Group, Network, Port, Rule, Segment, Subnet

RANGE = IPv4Network("10.0.0.0/22")
PORTS = 500
TURN_S = 0.15
Ends = tuple[socket.socket, socket.socket]


def _id(number: int) -> str:
    return str(UUID(int=number << 96))


GROUP = Group(id=_id(1), rules=(Rule(direction="out"), Rule(direction="in", protocol=6, first=22)))
GUESTS = tuple(
    Port(
        id=_id(n),
        role="guest",
        mac=host_names.own_mac(str(n)),
        addresses=(RANGE[n],),
        groups=(GROUP.id,),
    )
    for n in range(10, 10 + PORTS)
)
ONE, TWO = GUESTS[:2]
_OWNERS = ", ".join(f'"{host_names.tap(p.id)}" . {p.mac} . {p.addresses[0]}' for p in (ONE, TWO))
_TAPS = ", ".join(f'"{host_names.tap(port.id)}"' for port in (ONE, TWO))
PLAIN_RULES = f"""
table inet plain {{
    chain tracking {{ type filter hook prerouting priority filter;
        ct state established,related meta mark set 1
        ct state invalid meta mark set 2
    }}
}}
table bridge plain {{
    chain spoofing {{ type filter hook prerouting priority -350; policy drop;
        iifname != {{ {_TAPS} }} accept
        iifname . ether saddr . arp saddr ip {{ {_OWNERS} }} accept
        iifname . ether saddr . ip saddr {{ {_OWNERS} }} accept
    }}
    chain groups {{ type filter hook forward priority filter; policy drop;
        ether type arp accept
        iifname {{ {_TAPS} }} udp sport 67 drop
        meta mark vmap {{ 1 : accept, 2 : drop }}
        tcp dport 22 accept
    }}
}}
"""
"""What one would write for two guests alone: anti-spoofing, no DHCP server, a stateful group."""


class Cabled(LinuxBridge):
    """Gives two guests a veth for their tap, so that no process has to carry their frames."""

    def links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the default plug-in's interfaces, but for these two."""
        links = super().links(site, id_, network)
        for port in (ONE, TWO):
            if (name := host_names.tap(port.id)) in links:
                links[name] = replace(links[name], kind="veth", far=End(_guest(id_, port), "eth0"))
        return links


def rows(quick: bool) -> Iterator[Row]:
    """Measure on two hosts that are namespaces."""
    hosts = {f"h{n}": Host(f"{n}" * 32, address=IPv4Address(f"192.0.2.{n}")) for n in (1, 2)}
    for name, host in hosts.items():
        make_namespace(name)
        host.plugin = Cabled()
    _ip("h1", "link add eth0 type veth peer name eth0 netns h2")
    for name in hosts:
        _ip(name, f"address add 192.0.2.{name[1]}/24 dev eth0", "link set eth0 up")
    near, far = _connect(hosts, 1, GUESTS), _connect(hosts, 2, (ONE,), (TWO,))
    for name, ours, reference, least in (
        (
            "one host / plain rules for two",
            near,
            _connect(hosts, 3, (ONE, TWO), rules=PLAIN_RULES),
            0.9,
        ),
        ("one host / a bare bridge", near, _connect(hosts, 4, (ONE, TWO), rules=""), None),
        ("two hosts / a bare VXLAN", far, _connect(hosts, 5, (ONE,), (TWO,), rules=""), None),
    ):
        compared = compare(3 if quick else 7, partial(_gbps, ours), partial(_gbps, reference))
        yield ratio_row(f"TCP between guests, Gbit/s a core: {name}", compared, at_least=least)
    times_ms = [_replace_rules_ms(hosts["h1"], port) for port in range(80, 87)]
    _gbps(near)  # fails if the connection was cut
    name = f"rules of {PORTS} ports replaced, a connection kept, ms"
    yield value_row(name, statistics.median(times_ms), at_most=300)
    yield _crowded_row(hosts["h1"], statistics.median(times_ms))
    for name, host in hosts.items():
        inside(name, partial(remove_networks, host.cloud))


def _connect(
    hosts: dict[str, Host], number: int, *ports: tuple[Port, ...], rules: str | None = None
) -> Ends:
    """Make a network with ports on one host or two, maybe under other rules; connect two guests."""
    id_, peers = _id(number), tuple(IPv4Address(f"192.0.2.{n}") for n in (1, 2))
    segment = Segment(kind="vxlan", number=number, peers=peers) if ports[1:] else None
    network = Network(
        mtu=1450, subnets=(Subnet(id=id_, range=RANGE),), groups=(GROUP,), segment=segment
    )
    for port in (ONE, TWO):
        make_namespace(_guest(id_, port))
    for (name, host), own in zip(hosts.items(), ports, strict=False):
        _settle(name, host, id_, replace(network, ports=own))
        if rules is not None:
            there, tracking = (
                host_names.namespace(host.cloud, id_),
                SETTINGS / "bridge/bridge-nf-call-iptables",
            )
            inside(there, partial(run, f"flush ruleset\n{rules}"))
            inside(there, partial(tracking.write_text, "1" if rules else "0"))
    for port in (ONE, TWO):
        address = f"address add {port.addresses[0]}/{RANGE.prefixlen} dev eth0"
        _ip(_guest(id_, port), f"link set eth0 address {port.mac} mtu 1450 up", address)
    target = (str(TWO.addresses[0]), 22)
    with inside(_guest(id_, TWO), partial(socket.create_server, target)) as server:
        sender = inside(_guest(id_, ONE), partial(socket.create_connection, target, 10))
        receiver = server.accept()[0]
    receiver.settimeout(10)
    return sender, receiver


def _gbps(ends: Ends) -> float:
    """Send and receive in one thread, which so does all the work of the kernel in between."""
    (sender, receiver), chunk, size_bytes = ends, bytearray(2**20), 0
    begin_s = time.thread_time()
    while (took_s := time.thread_time() - begin_s) < TURN_S:
        left = sender.send(chunk)
        size_bytes += left
        while left:
            left -= receiver.recv_into(chunk)
    return size_bytes * 8 / took_s / 1e9


def _replace_rules_ms(host: Host, port: int) -> float:
    group = replace(GROUP, rules=(*GROUP.rules, Rule(direction="in", protocol=6, first=port)))
    begin_s = time.monotonic()
    _settle("h1", host, _id(1), replace(host.networks()[_id(1)], groups=(group,)))
    return (time.monotonic() - begin_s) * 1000


def _crowded_row(host: Host, alone_ms: float) -> Row:
    """Make the same change while the agent knows of many more ports, which it has not made."""
    network = replace(host.networks()[_id(1)], ports=GUESTS[:100])
    for number in range(1000, 2000):
        host.set_desired(
            Document(cloud=host.cloud, epoch=1, revision=1, id=_id(number), thing=network)
        )
    crowded_ms = statistics.median(_replace_rules_ms(host, port) for port in range(80, 87))
    name, ratio = "the same beside 100,000 simulated ports / alone, ms", crowded_ms / alone_ms
    return row(name, crowded_ms, alone_ms, ratio=ratio, target="ratio <= 1.5", ok=ratio <= 1.5)


def _settle(name: str, host: Host, id_: str, network: Network) -> None:
    host.set_desired(Document(cloud=host.cloud, epoch=1, revision=1, id=id_, thing=network))
    if problems := inside(name, partial(host.reconcile, [id_])).problems:
        raise OSError(str(problems))


def _guest(network: str, port: Port) -> str:
    return f"guest-{network[:8]}-{port.id[:8]}"


def _ip(namespace: str, *commands: str) -> None:
    inside(namespace, partial(batch, "ip", commands))
