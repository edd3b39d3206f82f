"""Helpers that return the interfaces from which plug-ins build networks."""

from __future__ import annotations

from net.agent.rules.host import VXLAN_PORT
from net.agent.rules.table import digest
from net.agent.shape import End, Link
from net.plugins.interface import Physical, Site
from net.protocol import host_names
from net.protocol.networks import Network, Port


def guests(network: Network) -> list[Port]:
    """Return the ports that need an interface on this host."""
    return [port for port in network.ports if port.role == "guest" and port.is_here]


def tap(port: Port, mtu: int, master: str) -> Link:
    """Return a guest's tap link. It has a fixed MAC, so that the agent reverts any change of it."""
    return Link(kind="tap", mtu=mtu, mac=host_names.own_mac(port.id), bridge=master)


def bridge(mtu: int, mac: str, *, learns: bool = True) -> Link:
    """Return a Linux bridge that guests cannot manipulate through IGMP or link-local frames."""
    options = ("forward_delay", "0", "mcast_snooping", "0", "no_linklocal_learn", "1")
    ageing = () if learns else ("ageing_time", "0")
    return Link(kind="bridge", mtu=mtu, mac=mac, options=options + ageing)


def tunnel(site: Site, network: Network) -> dict[str, Link]:
    """Return a network's VXLAN link, if it has peers. Frames for unknown MACs flood to them."""
    segment = network.segment
    if segment is None or segment.kind != "vxlan" or not segment.peers:
        return {}
    local = ("local", str(site.address)) if site.address else ()
    link = Link(
        kind="vxlan",
        mtu=network.mtu,
        bridge=host_names.LAN,
        lower=End(host_names.HOST),
        options=("id", str(segment.number), "dstport", str(VXLAN_PORT), "tos", "inherit", *local),
        peers=frozenset(peer for peer in segment.peers if peer != site.address),
    )
    return {host_names.SEGMENT: link}


def physical_port(physical: Physical, mtu: int, master: str) -> Link:
    """Return a link that carries all frames of a physical interface, without reconfiguring it.

    Raises:
        ValueError: taking its frames would disconnect the host.
    """
    if physical.link.kind == "bridge":
        return Link(kind="veth", mtu=mtu, bridge=master)
    physical.check_free()
    lower = End(host_names.HOST, physical.interface)
    return Link(kind="macvlan", mtu=mtu, bridge=master, lower=lower, options=("mode", "passthru"))


def physical_cable(site: Site, physical: Physical, port: End) -> dict[str, Link]:
    """Return the veth that joins a `physical_port` to the host's bridge; none without a bridge."""
    if physical.link.kind != "bridge":
        return {}
    seed = f"{port.namespace} {port.name}"
    # A bridge takes the lowest MAC and MTU among its ports, and neither may change.
    mac, mtu = "fe:ff" + host_names.own_mac(seed)[5:], physical.link.mtu
    link = Link(kind="veth", mtu=mtu, mac=mac, bridge=physical.interface, far=port)
    return {host_names.uplink(site.cloud, digest(seed)): link}
