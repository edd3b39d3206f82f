"""Checks at a port, each of which raises `Obstacle`. Security groups use the agent's evaluator."""

from __future__ import annotations

from ipaddress import ip_network

from net import model
from net.agent.connection_filter import Flow, GroupFilter
from net.model.rows import NetworkRow, PortRow, RouterRow
from net.protocol.networks import Network, Port
from net.protocol.values import Address
from net.service import addresses
from net.service.balancers.listeners import transport
from net.service.hosts.security import security_groups
from net.service.networks import NETWORKS
from net.service.owners import VIP
from net.service.ports import groups_of
from net.service.reachability import remedies
from net.service.reachability.findings import Obstacle, Packet
from net.service.transaction import Transaction


def check_up(tx: Transaction, port: PortRow) -> None:
    """Check that a port and its network are enabled, and that its host has not failed."""
    check_enabled("network", NETWORKS.get(tx, port["network_id"]))
    check_enabled("port", port)
    if tx.count(model.hosts, name=port["host"], is_failed=True):
        raise Obstacle("host_down", "port", port, "is on a host that has failed")


def check_enabled(type_: str, row: NetworkRow | PortRow | RouterRow) -> None:
    """Check that a port, network or router is administratively up."""
    if not row["admin_state_up"]:
        raise Obstacle(f"{type_}_down", type_, row, "is disabled", remedies.enable(type_, row))


def has_pair(port: PortRow, address: Address) -> bool:
    """Return whether an address is among the allowed address pairs of a port."""
    return any(
        address in ip_network(pair["ip_address"], strict=False)
        for pair in port["allowed_address_pairs"]
    )


def check_source(tx: Transaction, port: PortRow, address: Address) -> None:
    """Check that anti-spoofing lets a port send from an address."""
    own = [one["ip_address"] for one in addresses.of_port(tx, port["id"])]
    if port["port_security_enabled"] and str(address) not in own and not has_pair(port, address):
        raise Obstacle(
            "address_not_allowed",
            "port",
            port,
            f"may not send from {address}",
            remedies.allow_address(port, address),
        )


def check_groups(tx: Transaction, port: PortRow, direction: str, packet: Packet) -> None:
    """Check that a port's security groups allow a packet, as "ingress" or "egress"."""
    groups = tx.by_id(model.groups, groups_of(tx, [port["id"]])[port["id"]])
    is_known = packet.is_reply and all(one["stateful"] for one in groups.values())
    is_balancers = port["device_owner"] == VIP and (direction == "egress" or packet.port is None)
    if is_known or is_balancers or not port["port_security_enabled"]:
        return
    address = packet.target if direction == "ingress" else packet.source
    guest = Port(
        id=port["id"],
        role="guest",
        mac=port["mac_address"],
        addresses=(address,),
        groups=tuple(groups),
    )
    group_filter = GroupFilter(
        Network(mtu=0, ports=(guest,), groups=tuple(security_groups(tx, list(groups))))
    )
    protocol = packet.protocol_number
    if not all(
        group_filter.allows(Flow(packet.source, packet.target, protocol, one, 0))
        for one in packet.numbers()
    ):
        which = "stateless security group" if packet.is_reply else "security group"
        remedy = remedies.admit(tx, port, list(groups.values()), direction, packet)
        raise Obstacle(
            "security_group",
            "port",
            port,
            f"has no {which} with an {direction} rule for {packet}",
            remedy,
        )


def check_listener(tx: Transaction, port: PortRow, packet: Packet) -> None:
    """Check that the load balancer on a VIP port has a listener that accepts a packet."""
    (row,) = tx.where(model.balancers, vip_port_id=port["id"])
    if packet.port is None:
        return
    for listener in tx.where(
        model.listeners, loadbalancer_id=row["id"], protocol_port=packet.port, admin_state_up=True
    ):
        allowed = [packet.source in ip_network(one) for one in listener["allowed_cidrs"]]
        if (
            row["admin_state_up"]
            and packet.protocol == transport(listener)
            and (any(allowed) or not allowed)
        ):
            return
    raise Obstacle(
        "no_listener", "loadbalancer", row, f"has no enabled listener that allows {packet}"
    )
