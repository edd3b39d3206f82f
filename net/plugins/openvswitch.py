"""Open vSwitch with its user-space datapath, which needs no module of the kernel.

    tap ─ filter bridge ─ veth ─┐
    tap ─ filter bridge ─ veth ─┼─ the network's switch ─ veth ─ lan: routers, services, segment

Each network is a switch of its own, and the rules apply at the filter bridges. So whatever flows an
outside controller sets, networks stay apart and security groups hold. One more switch for each
trunk and each physical network adds and strips VLAN tags.

The daemons are the cloud's own, in a namespace of their own; the machine's are left alone.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import ClassVar

from net.agent.kernel.apply import carry_out
from net.agent.kernel.state import read
from net.agent.plan import plan
from net.agent.rules.table import digest
from net.agent.shape import End, Link, Shape, place
from net.agent.shapes.host import our_part
from net.plugins import ovsdb
from net.plugins.interface import Physical, Plugin, Site
from net.plugins.links import bridge, guests, physical_cable, physical_port, tap, tunnel
from net.plugins.ovsdb import SwitchPort
from net.protocol import host_names
from net.protocol.networks import Network

_SETTINGS = {
    "ipv6/conf/all/disable_ipv6": "1",
    "bridge/bridge-nf-call-iptables": "0",
    "bridge/bridge-nf-call-ip6tables": "0",
}
_TAG_SIZE_BYTES = 4


class OpenVSwitch(Plugin):
    """Open vSwitch with VXLAN, VLAN and flat networks, trunks, and an OpenFlow controller."""

    programs: ClassVar = {"ovs-vswitchd": "openvswitch-switch", "ethtool": "ethtool"}
    has_namespace = True

    def links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return each guest's tap and filter bridge, and the cables to the switches."""
        links, mtu = tunnel(site, network), network.mtu
        for port in guests(network):
            name = host_names.of("flt", port.id)
            links[name] = bridge(mtu, host_names.own_mac(name), learns=False)
            links[host_names.tap(port.id)] = tap(port, mtu, name)
        for name, master, end in _cables(site, id_, network):
            far = End(host_names.namespace(site.cloud, host_names.SWITCH), end.name)
            links[name] = Link(kind="veth", mtu=mtu, bridge=master, far=far, offloads=False)
        return links

    def host_links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the cable from a physical network's switch to a bridge of the host's."""
        if (physical := _physical(site, network)) is None:
            return {}
        port = End(host_names.namespace(site.cloud, host_names.SWITCH), _name("nic", physical))
        return physical_cable(site, physical, port)

    def connect(self, site: Site, networks: Mapping[str, Network]) -> None:
        """Have the daemons run, and the cables be ports of their switches."""
        where = place(site.cloud, host_names.SWITCH)
        links: dict[str, Link] = {}
        ports: dict[str, SwitchPort] = {}
        for id_, network in networks.items():
            with suppress(ValueError):  # `links` has told it
                for _, _, port in _cables(site, id_, network):
                    ports[port.name] = port
                    links[port.name] = Link(kind="veth", mtu=network.mtu + _TAG_SIZE_BYTES)
                if physical := _physical(site, network):
                    links |= _adapter(physical, where.namespace)
                    name = _name("phy", physical)
                    ports[name] = SwitchPort(name, _name("swp", physical))
        wanted = Shape(links=links, settings=_SETTINGS, servers=ovsdb.daemons(where.folder))
        waiting = {name for name, link in links.items() if link.kind == "veth" and not link.far}
        for _ in range(2):  # the first round makes pairs, whose second ends the next one finds
            found = read(where, _SETTINGS)
            carry_out(where, plan(wanted, our_part(found, wanted), waiting=waiting))
        ovsdb.configure(where.folder, ports, found.links, site.settings.openflow_controller)


def _cables(site: Site, id_: str, network: Network) -> Iterator[tuple[str, str, SwitchPort]]:
    """Yield the veths from a network's namespace: name, Linux bridge, and the other end."""
    switch = host_names.of("swn", id_)
    yield "switch", host_names.LAN, SwitchPort(host_names.of("lan", id_), switch, network=id_)
    for port in guests(network):
        name, master = host_names.of("ovs", port.id), host_names.of("flt", port.id)
        yield name, master, SwitchPort(name, switch, network=id_, port=port.id)
        if port.is_trunk:
            name = host_names.tagged(port.id)
            yield name, master, SwitchPort(name, host_names.of("swt", port.id))
        if parent := port.parent:
            end = SwitchPort(
                host_names.of("sub", port.id), host_names.of("swt", parent.port), parent.vlan
            )
            yield host_names.tap(port.id), master, end
    if network.segment and (physical := _physical(site, network)):
        tag = network.segment.number if network.segment.kind == "vlan" else 0
        end = SwitchPort(host_names.of("seg", id_), _name("swp", physical), tag)
        yield host_names.SEGMENT, host_names.LAN, end


def _physical(site: Site, network: Network) -> Physical | None:
    """Return a network's physical interface, if it has one.

    Raises:
        ValueError: it cannot be used.
    """
    if network.segment is None or network.segment.kind == "vxlan":
        return None
    physical = site.physical(network.segment)
    physical.check_free()
    return physical


def _adapter(physical: Physical, namespace: str) -> dict[str, Link]:
    """Return what hands a physical interface's frames to the datapath, segmented and summed."""
    hub, end, mtu = _name("hub", physical), _name("phy", physical), physical.link.mtu
    cable = Link(kind="veth", mtu=mtu + _TAG_SIZE_BYTES)
    return {
        hub: bridge(mtu, host_names.own_mac(hub), learns=False),
        _name("nic", physical): physical_port(physical, mtu, hub),
        _name("out", physical): replace(cable, bridge=hub, far=End(namespace, end), offloads=False),
        end: cable,
    }


def _name(purpose: str, physical: Physical) -> str:
    return host_names.of(purpose, digest(physical.interface))
