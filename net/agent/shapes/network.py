"""The desired shape of a network's namespace: a bridge for guests, routers and the host."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from types import MappingProxyType

from net.agent.rules.local_ips import answered, local_ip_rules
from net.agent.rules.network import METADATA, network_rules
from net.agent.rules.qos import guarantees
from net.agent.shape import End, Link, Shape, place
from net.agent.shapes.dnsmasq import dhcp_servers
from net.plugins.interface import Site
from net.plugins.links import bridge
from net.protocol import host_names
from net.protocol.networks import Network
from net.protocol.values import Interface

STATIC: Mapping[str, str] = MappingProxyType(
    {
        "ipv4/conf/all/accept_redirects": "0",
        "ipv4/conf/all/arp_ignore": "1",
        "ipv4/conf/all/promote_secondaries": "1",
        "ipv6/conf/default/accept_ra": "0",
        "ipv6/conf/default/addr_gen_mode": "1",
        "ipv6/conf/all/disable_ipv6": "0",
    }
)
"""Sysctls that keep interfaces from acquiring addresses and routes by themselves."""

SETTINGS: Mapping[str, str] = MappingProxyType(
    {
        **STATIC,
        "ipv4/ip_forward": "0",
        "bridge/bridge-nf-call-iptables": "1",
        "bridge/bridge-nf-call-ip6tables": "1",
    }
)


def network_shape(site: Site, id_: str, network: Network, wiring: Mapping[str, Link]) -> Shape:
    """Return the desired state of a network's namespace, given the plug-in's links in `wiring`."""
    links = {host_names.LAN: _bridge(id_, network), **wiring}
    cable = Link(kind="veth", mtu=network.mtu, bridge=host_names.LAN)
    for port in network.ports:
        if port.role == "router" and port.router is not None and port.is_here:
            far = End(host_names.namespace(site.cloud, port.router), host_names.leg(port.id))
            links[host_names.router_port(port.id)] = replace(cable, far=far)
    if network.uplinks:
        links[host_names.UPLINK] = cable
    rates = [kbps for _, kbps in guarantees(network)]
    if rates and network.segment and (capacity := site.physical(network.segment).kbps):
        links[host_names.SEGMENT] = replace(
            links[host_names.SEGMENT], rates_kbps=(capacity, *rates)
        )
    return Shape(
        links=links,
        settings=SETTINGS,
        rules=network_rules(network, wiring, site.settings.connections_max)
        + local_ip_rules(network),
        servers=dhcp_servers(network, place(site.cloud, id_).folder),
    )


def check_guarantees(site: Site, network: Network) -> None:
    """Check that the physical interface can carry the minimum bandwidths of a network's ports.

    Raises:
        ValueError: their sum exceeds its capacity, or its capacity is not configured.
    """
    promised = sum(kbps for _, kbps in guarantees(network))
    if promised and network.segment and promised > (kbps := site.physical(network.segment).kbps):
        raise ValueError(
            f"ports are promised {promised} kbit/s, and net.physical_networks gives "
            f"{network.segment.physical} {kbps} kbit/s"
        )


def with_link_local(addresses: set[Interface], mac: str) -> frozenset[Interface]:
    """Return an interface's addresses, plus the link-local one if any of them is IPv6."""
    if all(address.version == 4 for address in addresses):
        return frozenset(addresses)
    return frozenset((*addresses, IPv6Interface((host_names.link_local(mac), 64))))


def _bridge(id_: str, network: Network) -> Link:
    """Return a network's bridge, with the addresses at which the host serves the network."""
    service = [port for port in network.ports if port.role == "service"]
    addresses = {
        ip_interface(f"{address}/{subnet.range.prefixlen}")
        for port in service
        for address in port.addresses
        for subnet in network.subnets
        if address in subnet.range
    }
    if addresses:
        addresses.add(IPv4Interface(METADATA))
    addresses.update(answered(network))
    mac = service[0].mac if service else host_names.own_mac(id_)
    return replace(bridge(network.mtu, mac), addresses=with_link_local(addresses, mac))
