"""The default plug-in: guests are ports of the network's bridge, and the kernel does the rest."""

from __future__ import annotations

from net import naming
from net.agent.shape import End, Link
from net.plugins.interface import Plugin, Site
from net.plugins.links import guests, physical_cable, physical_port, tap, tunnel
from net.wanted import Network, Port


class LinuxBridge(Plugin):
    """Linux bridges with VXLAN, VLAN and flat networks. VLANs and trunks need the module 8021q."""

    def links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return a tap for each guest, and the segment."""
        links = {naming.tap(port.id): _guest(site, port, network.mtu) for port in guests(network)}
        segment = network.segment
        if segment is not None and segment.kind == "flat":
            links[naming.SEGMENT] = physical_port(site.physical(segment), network.mtu, naming.LAN)
        elif segment is not None and segment.kind == "vlan":
            lower = End(naming.HOST, site.physical(segment).interface)
            links[naming.SEGMENT] = _vlan(lower, segment.number, network.mtu)
        return links | tunnel(site, network)

    def host_links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the cable from a flat network to a bridge of the host's."""
        if network.segment is None or network.segment.kind != "flat":
            return {}
        port = End(naming.namespace(site.cloud, id_), naming.SEGMENT)
        return physical_cable(site, site.physical(network.segment), port)


def _guest(site: Site, port: Port, mtu: int) -> Link:
    if port.parent is None:
        return tap(port, mtu, naming.LAN)
    lower = End(naming.namespace(site.cloud, port.parent.network), naming.tap(port.parent.port))
    return _vlan(lower, port.parent.vlan, mtu)


def _vlan(lower: End, tag: int, mtu: int) -> Link:
    return Link(kind="vlan", mtu=mtu, bridge=naming.LAN, lower=lower, options=("id", str(tag)))
