"""Checks at the edges of the cloud: its own APIs, its host, and who can reach a floating IP."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_address, ip_network

from atoll.guest_access import ADDRESS, PORTS, SERVICES_PORT, STORE_PORT
from atoll.world.own_address import is_own
from net import model
from net.model.rows import PortRow
from net.protocol.values import Address, Endpoint
from net.service import addresses
from net.service.ports import subnets_of
from net.service.reachability import guards
from net.service.reachability.findings import Obstacle, Packet, Remedy
from net.service.reachability.walk import OUTSIDE
from net.service.transaction import Transaction
from net.settings import Lan

CLOUD = ip_address(ADDRESS)
_METADATA_PORT = 80
_PRIVATE = tuple(map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
_USE_THE_RELAY = Remedy(
    f"Servers reach S3 at {ADDRESS}:{STORE_PORT}, and the services at {ADDRESS}:{SERVICES_PORT}."
)


def check_cloud(tx: Transaction, port: PortRow, packet: Packet, *, has_cloud_access: bool) -> None:
    """Check that a guest reaches the metadata service or the cloud's APIs."""
    guards.check_up(tx, port)
    guards.check_source(tx, port, packet.source)
    subnet = addresses.subnet_with(subnets_of(tx, port["network_id"]), packet.source)
    if subnet is None or not subnet["enable_dhcp"]:
        raise Obstacle("no_route", "port", port, f"needs a subnet with DHCP to reach {CLOUD}")
    if packet.port is None or (packet.protocol, packet.port) == ("tcp", _METADATA_PORT):
        return
    if packet.protocol != "tcp" or packet.port not in PORTS:
        raise Obstacle(
            "no_listener", "port", port, f"finds no listener for {packet}", _USE_THE_RELAY
        )
    if not has_cloud_access:
        remedy = Remedy("An operator can allow it with the setting net.cloud_access = true.")
        raise Obstacle("no_cloud_access", "port", port, "may not reach the cloud's APIs", remedy)
    guards.check_groups(tx, port, "egress", packet)


def check_not_host(packet: Packet, apis: Collection[Endpoint]) -> None:
    """Check that a packet that leaves the cloud is not for this machine, except for its `apis`."""
    is_for_api = packet.protocol == "tcp" and (packet.target, packet.port) in apis
    if packet.port and not is_for_api and is_own(packet.target):
        predicate = f"is a host of the cloud at {packet.target}, which guests may only ping"
        raise Obstacle("host_protected", "outside", OUTSIDE, predicate, _USE_THE_RELAY)


def check_entry(tx: Transaction, packet: Packet, lan: Lan | None) -> None:
    """Check that a sender outside has a route to a floating IP whose gateway is the host."""
    if not _is_private(packet.target) or is_own(packet.source):
        return  # a public range is assumed to be routed to the host
    for network in tx.where(model.networks, is_external=True):
        subnets = subnets_of(tx, network["id"])
        segments = tx.where(model.segments, network_id=network["id"])
        if not addresses.subnet_with(subnets, packet.target) or any(
            one["physical_network"] for one in segments
        ):
            continue
        if addresses.subnet_with(subnets, packet.source):
            return
        if lan is None or packet.target not in lan.range:
            remedy = Remedy(
                "Use a floating IP from the subnet lan."
                if lan
                else "An operator can put floating IPs on the LAN with atoll up --lan."
            )
            predicate = (
                f"has no route to {packet.target}, which is reachable from this machine only"
            )
            raise Obstacle("host_only", "outside", OUTSIDE, predicate, remedy)
        if not _is_private(packet.source):
            remedy = Remedy(f"Forward a port to {packet.target} on the LAN's router.")
            predicate = f"has no route to {packet.target}, which is reachable from the LAN only"
            raise Obstacle("lan_only", "outside", OUTSIDE, predicate, remedy)


def _is_private(address: Address) -> bool:
    return any(address in one for one in _PRIVATE)
