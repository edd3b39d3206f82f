"""The cloud's part of the host's own namespace: veth pairs to networks, and rules."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from net.agent.rules.host import host_rules
from net.agent.rules.table import Stamp, digest
from net.agent.shape import End, Link, Place, Shape
from net.protocol import host_names
from net.protocol.host_names import host_stamps, host_table
from net.protocol.networks import Network
from net.protocol.values import Endpoint
from net.settings import Lan

SETTINGS: Mapping[str, str] = {"ipv4/ip_forward": "1"}


def host_place(cloud: str) -> Place:
    """Return the folder and table names that a cloud uses in the host's namespace."""
    return Place(
        host_names.HOST,
        host_names.run_folder(cloud) / "host",
        host_stamps(cloud),
        host_table(cloud),
    )


def host_shape(
    cloud: str,
    networks: Mapping[str, Network],
    cables: Mapping[str, Link],
    machine: Shape,
    lan: Lan | None = None,
    apis: Collection[Endpoint] = (),
) -> tuple[Shape, list[str]]:
    """Return the desired shape in the host's namespace, and errors for the parts left out.

    Args:
        networks: all desired networks of this host, by id.
        cables: the veth pairs that the plug-in needs.
        machine: the observed shape, including other programs' interfaces.
        lan: the range that may lie within that of the host's interface to the LAN.
        apis: the addresses and ports that guests may connect to.
    """
    uplinks = {
        host_names.uplink(cloud, id_): Link(
            kind="veth",
            mtu=network.mtu,
            mac=host_names.own_mac(f"uplink {id_}"),
            addresses=frozenset(network.uplinks),
            far=End(host_names.namespace(cloud, id_), host_names.UPLINK),
        )
        for id_, network in networks.items()
        if network.uplinks
    }
    links: dict[str, Link] = {}
    problems = []
    for name, link in {**uplinks, **cables}.items():
        # Short names can collide. Our interfaces are recognized by the MAC they are created with.
        if name in machine.links and machine.links[name].mac != link.mac:
            problems.append(f"there is an interface {name} already, and it is not ours")
            continue
        clashes = {
            ours: f"the range {ours.network} overlaps that of {other} on this machine"
            for other, existing in {**machine.links, **links}.items()
            for theirs in existing.addresses
            for ours in link.addresses
            if other != name and (ours.ip in theirs.network or theirs.ip in ours.network)
            if (other, ours.network) != lan or theirs.ip in ours.network
        }
        problems += clashes.values()
        links[name] = replace(link, addresses=link.addresses.difference(clashes))
    ranges = {name: link.addresses for name, link in links.items() if name in uplinks}
    segments = (network.segment for network in networks.values())
    tunnels = [one for one in segments if one and one.kind == "vxlan" and one.peers]
    rules = host_rules(cloud, ranges, tunnels, lan, apis)
    stamp = Stamp(0, 0, digest(rules)) if links or tunnels or machine.stamp else None
    settings = SETTINGS if ranges else {}
    return Shape(links=links, settings=settings, rules=rules, stamp=stamp), problems


def our_part(machine: Shape, desired: Shape) -> Shape:
    """Return the host namespace's observed state without routes and without others' interfaces."""
    links = {name: link for name, link in machine.links.items() if name in desired.links}
    return replace(machine, links=links, ways=frozenset())
