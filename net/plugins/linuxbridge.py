"""The default plug-in: guests are ports of the network's bridge, and the kernel does the rest."""

from __future__ import annotations

from net.agent.shape import End, Link
from net.plugins.interface import Plugin, Site
from net.plugins.links import guests, physical_cable, physical_port, tap, tunnel
from net.protocol import host_names
from net.protocol.networks import Network, Port


class LinuxBridge(Plugin):
    """Linux bridges with VXLAN, VLAN and flat networks. VLANs and trunks need the module 8021q."""

    def links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return a tap for each guest, and the segment."""
        links = {
            host_names.tap(port.id): _guest(site, port, network.mtu) for port in guests(network)
        }
        segment = network.segment
        if segment is not None and segment.kind == "flat":
            links[host_names.SEGMENT] = physical_port(
                site.physical(segment), network.mtu, host_names.LAN
            )
        elif segment is not None and segment.kind == "vlan":
            lower = End(host_names.HOST, site.physical(segment).interface)
            links[host_names.SEGMENT] = _vlan(lower, segment.number, network.mtu)
        return links | tunnel(site, network)

    def host_links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the veth that connects a flat network to a bridge on the host."""
        if network.segment is None or network.segment.kind != "flat":
            return {}
        port = End(host_names.namespace(site.cloud, id_), host_names.SEGMENT)
        return physical_cable(site, site.physical(network.segment), port)


def _guest(site: Site, port: Port, mtu: int) -> Link:
    if port.parent is None:
        return tap(port, mtu, host_names.LAN)
    lower = End(
        host_names.namespace(site.cloud, port.parent.network), host_names.tap(port.parent.port)
    )
    return _vlan(lower, port.parent.vlan, mtu)


def _vlan(lower: End, tag: int, mtu: int) -> Link:
    return Link(kind="vlan", mtu=mtu, bridge=host_names.LAN, lower=lower, options=("id", str(tag)))
