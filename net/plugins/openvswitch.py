"""Open vSwitch with its user-space datapath, which needs no kernel module.

    tap ─ filter bridge ─ veth ─┐
    tap ─ filter bridge ─ veth ─┼─ the network's switch ─ veth ─ lan: routers, services, segment

Each network has its own switch, and the rules apply at the filter bridges. So whatever flows an
external controller installs, networks stay isolated and security groups hold. One more switch for
each trunk and each physical network adds and strips VLAN tags.

The cloud runs its own daemons in a separate namespace, and leaves the machine's alone.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import ClassVar

from net.agent.kernel.apply import execute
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
        """Return each guest's tap and filter bridge, and the veths to the switches."""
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
        """Return the veth that connects a physical network's switch to a bridge on the host."""
        if (physical := _physical(site, network)) is None:
            return {}
        port = End(host_names.namespace(site.cloud, host_names.SWITCH), _name("nic", physical))
        return physical_cable(site, physical, port)

    def connect(self, site: Site, networks: Mapping[str, Network]) -> None:
        """Start the daemons, and add each veth to its switch."""
        where = place(site.cloud, host_names.SWITCH)
        links: dict[str, Link] = {}
        ports: dict[str, SwitchPort] = {}
        for id_, network in networks.items():
            with suppress(ValueError):  # `links` has reported it
                for _, _, port in _cables(site, id_, network):
                    ports[port.name] = port
                    links[port.name] = Link(kind="veth", mtu=network.mtu + _TAG_SIZE_BYTES)
                if physical := _physical(site, network):
                    links |= _adapter(physical, where.namespace)
                    name = _name("phy", physical)
                    ports[name] = SwitchPort(name, _name("swp", physical))
        desired = Shape(links=links, settings=_SETTINGS, servers=ovsdb.daemons(where.folder))
        waiting = {name for name, link in links.items() if link.kind == "veth" and not link.far}
        for _ in range(2):  # the first round creates veth pairs, the second configures their peers
            observed = read(where, _SETTINGS)
            execute(where, plan(desired, our_part(observed, desired), waiting=waiting))
        ovsdb.configure(where.folder, ports, observed.links, site.settings.openflow_controller)


def _cables(site: Site, id_: str, network: Network) -> Iterator[tuple[str, str, SwitchPort]]:
    """Yield the name, Linux bridge and switch port of each veth in a network's namespace."""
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
    """Return the links from a physical interface to the datapath, which cannot handle offloads."""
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
