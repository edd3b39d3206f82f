"""Deletes a network with what hangs on it: first a plan, then its steps, in one transaction.

What belongs to another project than the network's is never touched, not even for an administrator,
and neither is the port of a server. Either blocks the whole deletion.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address, ip_network

from atoll.json_types import Json
from net import model
from net.errors import NetworkHeld
from net.service import floating_ips, networks, ports, routers, subnets
from net.service.balancers import balancers
from net.service.balancers.parts import BALANCERS
from net.service.extensions import forwardings, local_ips, multihoming, ndp, trunks
from net.service.owners import GATEWAY, LEGS, OURS, SUBPORT
from net.service.resource import Kind
from net.service.transaction import Transaction


@dataclass(frozen=True, slots=True)
class Step:
    """What happens to one dependent.

    Attributes:
        type: of the dependent, as the API shows it.
        kind: of the resource that changes.
        row: that resource.
        action: "delete", or "detach" for what stays.
        do: carries it out.
    """

    type: str
    kind: Kind
    row: Json
    action: str
    do: Callable[[Transaction, Json], object]

    def run(self, tx: Transaction) -> None:
        """Carry it out on the resource as earlier steps have left it."""
        self.do(tx, self.kind.get(tx, self.row["id"]))


def dependents(tx: Transaction, network: Json, _ref: Json) -> Json:
    """List what hangs on a network, in the order in which `?cascade=true` removes it."""
    networks.NETWORKS.own(tx, network["id"])
    return {"dependents": [_show(tx, network, step) for step in plan(tx, network)]}


def remove_all(tx: Transaction, network: Json) -> None:
    """Delete a network and what hangs on it.

    Raises:
        NetworkHeld: some of that is not to be touched.
    """
    steps = list(plan(tx, network))
    held = [f"{one.type} {one.row['id']} {why}" for one in steps if (why := _hold(network, one))]
    if held:
        raise NetworkHeld(network["id"], "; ".join(held[:10]))
    for step in steps:
        step.run(tx)
    networks.remove(tx, network)


def remove_unused(tx: Transaction, network: Json) -> None:
    """Delete a network as Neutron does: with its subnets, and floating IPs that lead nowhere."""
    if network["is_external"]:
        for row in tx.where(model.floating_ips, floating_network_id=network["id"]):
            if not row["router_id"]:
                floating_ips.remove(tx, row)
    networks.remove(tx, network)


def plan(tx: Transaction, network: Json) -> Iterator[Step]:
    """Yield the steps after which a network is empty."""
    within = tx.where(model.ports, network_id=network["id"])
    ranges, ids = ports.subnets_of(tx, network["id"]), [port["id"] for port in within]
    for row in tx.where(model.forwardings, model.forwardings.c.internal_port_id.in_(ids)):
        yield Step("port_forwarding", forwardings.FORWARDINGS, row, "delete", forwardings.remove)
    for row in tx.where(model.floating_ips, model.floating_ips.c.port_id.in_(ids)):
        yield Step(
            "floatingip",
            floating_ips.FLOATING_IPS,
            row,
            "detach",
            partial(floating_ips.change, changes={"port_id": None}),
        )
    for row in tx.where(model.floating_ips, model.floating_ips.c.floating_port_id.in_(ids)):
        yield Step("floatingip", floating_ips.FLOATING_IPS, row, "delete", floating_ips.remove)
    for row in _proxies(tx, within):
        yield Step("ndp_proxy", ndp.PROXIES, row, "delete", ndp.remove)
    for row in tx.where(model.local_ips, model.local_ips.c.local_port_id.in_(ids)):
        yield Step("local_ip", local_ips.LOCAL_IPS, row, "delete", local_ips.remove_all)
    balanced = tx.where(model.balancers, vip_network_id=network["id"])
    for row in balanced:
        yield Step("loadbalancer", BALANCERS, row, "delete", balancers.remove_all)
    for port in within:
        if port["device_owner"] in LEGS:
            yield from _unplugging(tx, port)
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
        if port["device_owner"] not in OURS or port["id"] in lent:
            yield Step("port", ports.PORTS, port, "delete", ports.remove)
    for row in ranges:
        yield Step("subnet", subnets.SUBNETS, row, "delete", subnets.remove)


def _proxies(tx: Transaction, within: Sequence[Json]) -> list[Json]:
    """Return the NDP proxies that are for one of some ports, or that one of them publishes."""
    table, ids = model.ndp_proxies, [port["id"] for port in within]
    publishers = [
        port["device_id"]
        for port in within
        if port["device_owner"] == GATEWAY and routers.first_gateway(tx, port["device_id"]) == port
    ]
    return tx.where(table, table.c.port_id.in_(ids) | table.c.router_id.in_(publishers))


def _unplugging(tx: Transaction, port: Json) -> Iterator[Step]:
    """Yield the steps that take a router's port away, after the routes that need it."""
    kind, router = routers.ROUTERS, routers.ROUTERS.get(tx, port["device_id"])
    near = [
        ip_network(one["cidr"])
        for one in routers.connected(tx, router["id"])
        if one["port_id"] == port["id"]
    ]
    for route in router["routes"]:
        if any(ip_address(route["nexthop"]) in one for one in near):
            named = {**router, "name": f"{route['destination']} via {route['nexthop']}"}
            yield Step(
                "route",
                kind,
                named,
                "delete",
                partial(routers.remove_routes, ref={"router": {"routes": [route]}}),
            )
    if port["device_owner"] == GATEWAY:
        yield Step(
            "router_gateway",
            kind,
            router,
            "detach",
            partial(multihoming.remove, ref={"router": {"external_gateways": [port]}}),
        )
    else:
        yield Step(
            "router_interface",
            kind,
            router,
            "detach",
            partial(routers.remove_interface, ref={"port_id": port["id"]}),
        )


def _hold(network: Json, step: Step) -> str:
    """Return why a step must not be taken; empty if it may."""
    if step.row["project_id"] != network["project_id"]:
        return "belongs to another project"
    if step.row.get("device_owner", "").startswith("compute:") and step.row["device_id"]:
        return f"is attached to server {step.row['device_id']}"
    return ""


def _show(tx: Transaction, network: Json, step: Step) -> Json:
    row, reason = step.row, _hold(network, step)
    name = row["name"] or row.get("floating_ip_address") or row.get("cidr", "")
    return {
        "type": step.type,
        "id": row["id"],
        "name": name if tx.owns(row) else "",
        "device_id": row.get("device_id", ""),
        "action": "blocks" if reason else step.action,
        "reason": reason,
    }
