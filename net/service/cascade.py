"""Cascading deletion of a network: plans the steps, then runs them in one transaction.

A server's port, or a resource of another project than the network's, blocks the whole deletion,
even for an administrator.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Any, Generic

from atoll.json_types import Json
from net import model
from net.errors import CascadeBlocked
from net.model.rows import NdpProxyRow, NetworkRow, PortRow, ResourceT, RouterRow
from net.service import floating_ips, networks, ports, routers, subnets
from net.service.balancers import balancers
from net.service.balancers.parts import BALANCERS
from net.service.extensions import forwardings, local_ips, multihoming, ndp, trunks
from net.service.owners import GATEWAY, ROUTER_OWNERS, SERVICE_OWNERS, SUBPORT
from net.service.resource import ResourceType
from net.service.transaction import Transaction


@dataclass(frozen=True, slots=True)
class Step(Generic[ResourceT]):
    """One step of a cascading deletion.

    Attributes:
        type: the dependent's resource type, as the API names it.
        row: the resource that the step changes.
        action: "delete", or "detach" if the resource remains.
        do: performs the step.
    """

    type: str
    kind: ResourceType[ResourceT]
    row: ResourceT
    action: str
    do: Callable[[Transaction, ResourceT], object]

    def run(self, tx: Transaction) -> None:
        """Perform the step on a fresh copy of the row, which earlier steps may have changed."""
        self.do(tx, self.kind.get(tx, self.row["id"]))


def dependents(tx: Transaction, network: NetworkRow, _body: Json) -> Json:
    """List a network's dependent resources, in the order in which `?cascade=true` removes them."""
    networks.NETWORKS.get_owned(tx, network["id"])
    return {"dependents": [_show(tx, network, step) for step in plan(tx, network)]}


def remove_all(tx: Transaction, network: NetworkRow) -> None:
    """Delete a network and its dependent resources.

    Raises:
        CascadeBlocked: a dependent is a server's port or belongs to another project.
    """
    steps = list(plan(tx, network))
    blockers = [
        f"{step.type} {step.row['id']} {why}" for step in steps if (why := _blocker(network, step))
    ]
    if blockers:
        raise CascadeBlocked(network["id"], "; ".join(blockers[:10]))
    for step in steps:
        step.run(tx)
    networks.remove(tx, network)


def remove_unused(tx: Transaction, network: NetworkRow) -> None:
    """Delete a network as Neutron does: with its subnets and unassociated floating IPs."""
    if network["is_external"]:
        for row in tx.where(model.floating_ips, floating_network_id=network["id"]):
            if not row["router_id"]:
                floating_ips.remove(tx, row)
    networks.remove(tx, network)


def plan(tx: Transaction, network: NetworkRow) -> Iterator[Step[Any]]:
    """Yield the steps that delete or detach everything that depends on a network."""
    within = tx.where(model.ports, network_id=network["id"])
    ranges, ids = ports.subnets_of(tx, network["id"]), [port["id"] for port in within]
    for forwarding in tx.where(model.forwardings, model.forwardings.c.internal_port_id.in_(ids)):
        yield Step(
            "port_forwarding", forwardings.FORWARDINGS, forwarding, "delete", forwardings.remove
        )
    disassociate = partial(floating_ips.change, changes={"port_id": None})
    for address in tx.where(model.floating_ips, model.floating_ips.c.port_id.in_(ids)):
        yield Step("floatingip", floating_ips.FLOATING_IPS, address, "detach", disassociate)
    for address in tx.where(model.floating_ips, model.floating_ips.c.floating_port_id.in_(ids)):
        yield Step("floatingip", floating_ips.FLOATING_IPS, address, "delete", floating_ips.remove)
    for proxy in _proxies(tx, within):
        yield Step("ndp_proxy", ndp.PROXIES, proxy, "delete", ndp.remove)
    for local_ip in tx.where(model.local_ips, model.local_ips.c.local_port_id.in_(ids)):
        yield Step("local_ip", local_ips.LOCAL_IPS, local_ip, "delete", local_ips.remove_all)
    balanced = tx.where(model.balancers, vip_network_id=network["id"])
    for balancer in balanced:
        yield Step("loadbalancer", BALANCERS, balancer, "delete", balancers.remove_all)
    for port in within:
        if port["device_owner"] in ROUTER_OWNERS:
            yield from _detach_steps(tx, port)
        elif port["device_owner"] == SUBPORT:
            yield Step(
                "trunk",
                trunks.TRUNKS,
                trunks.TRUNKS.get(tx, port["device_id"]),
                "detach",
                partial(trunks.release, port_id=port["id"]),
            )
    for row in tx.where(model.trunks, model.trunks.c.port_id.in_(ids)):
        yield Step("trunk", trunks.TRUNKS, row, "delete", trunks.remove)
    lent = {row["vip_port_id"] for row in balanced if not row["owns_port"]}
    for port in within:
        if port["device_owner"] not in SERVICE_OWNERS or port["id"] in lent:
            yield Step("port", ports.PORTS, port, "delete", ports.remove)
    for subnet in ranges:
        yield Step("subnet", subnets.SUBNETS, subnet, "delete", subnets.remove)


def _proxies(tx: Transaction, within: Sequence[PortRow]) -> list[NdpProxyRow]:
    """Return the NDP proxies that target one of the ports or use it as their gateway."""
    table, ids = model.ndp_proxies, [port["id"] for port in within]
    publishers = [
        port["device_id"]
        for port in within
        if port["device_owner"] == GATEWAY and routers.first_gateway(tx, port["device_id"]) == port
    ]
    return tx.where(table, table.c.port_id.in_(ids) | table.c.router_id.in_(publishers))


def _detach_steps(tx: Transaction, port: PortRow) -> Iterator[Step[Any]]:
    """Yield the steps that detach a router port, after removing the routes through it."""
    kind, router = routers.ROUTERS, routers.ROUTERS.get(tx, port["device_id"])
    near = [
        ip_network(subnet["cidr"])
        for subnet in routers.connected(tx, router["id"])
        if subnet["port_id"] == port["id"]
    ]
    for route in router["routes"]:
        if any(ip_address(route["nexthop"]) in one for one in near):
            named: RouterRow = {**router, "name": f"{route['destination']} via {route['nexthop']}"}
            yield Step(
                "route",
                kind,
                named,
                "delete",
                partial(routers.remove_routes, body={"router": {"routes": [route]}}),
            )
    if port["device_owner"] == GATEWAY:
        yield Step(
            "router_gateway",
            kind,
            router,
            "detach",
            partial(multihoming.remove, body={"router": {"external_gateways": [port]}}),
        )
    else:
        yield Step(
            "router_interface",
            kind,
            router,
            "detach",
            partial(routers.remove_interface, body={"port_id": port["id"]}),
        )


def _blocker(network: NetworkRow, step: Step[Any]) -> str:
    """Return why a step blocks the deletion, or an empty string."""
    if step.row["project_id"] != network["project_id"]:
        return "belongs to another project"
    if step.row.get("device_owner", "").startswith("compute:") and step.row["device_id"]:
        return f"is attached to server {step.row['device_id']}"
    return ""


def _show(tx: Transaction, network: NetworkRow, step: Step[Any]) -> Json:
    row, reason = step.row, _blocker(network, step)
    name = row["name"] or row.get("floating_ip_address") or row.get("cidr", "")
    return {
        "type": step.type,
        "id": row["id"],
        "name": name if tx.owns(row) else "",
        "device_id": row.get("device_id", ""),
        "action": "blocks" if reason else step.action,
        "reason": reason,
    }
