"""Builds the smallest change that lets a packet pass each kind of obstacle."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from ipaddress import ip_address, ip_network

from atoll.json_types import Json
from net import model
from net.model.rows import (
    FirewallGroupRow,
    FirewallPolicyRow,
    PortRow,
    ResourceRow,
    RouterRow,
    SecurityGroupRow,
    StaticRoute,
    SubnetRow,
)
from net.protocol.values import Address
from net.service import addresses, routers
from net.service.networks import NETWORKS
from net.service.owners import GATEWAY, INTERFACE
from net.service.reachability.findings import Packet, Remedy
from net.service.transaction import Transaction


def enable(type_: str, row: ResourceRow) -> Remedy:
    """Suggest enabling a port, network or router."""
    return _set(f"Enable the {type_}.", type_, row, "--enable", admin_state_up=True)


def allow_address(port: PortRow, address: Address) -> Remedy:
    """Suggest adding an allowed address pair to a port."""
    pairs = [*port["allowed_address_pairs"], {"ip_address": str(address)}]
    return _set(
        f"Add {address} to the port's allowed address pairs.",
        "port",
        port,
        f"--allowed-address ip-address={address}",
        allowed_address_pairs=pairs,
    )


def admit(
    tx: Transaction,
    port: PortRow,
    groups: Sequence[SecurityGroupRow],
    direction: str,
    packet: Packet,
) -> Remedy | None:
    """Suggest a rule for only this packet, in the port's security group with the fewest ports."""
    own = [group for group in groups if tx.owns(group)]
    if not own:
        for default in tx.where(model.groups, project_id=port["project_id"], name="default"):
            ids = [one["id"] for one in (*groups, default)]
            return _set(
                "Put the port into the default security group.",
                "port",
                port,
                f"--security-group {default['id']}",
                security_groups=ids,
            )
        return None
    group = min(own, key=lambda one: tx.count(model.port_groups, security_group_id=one["id"]))
    other, numbers = (
        ip_network(packet.source if direction == "ingress" else packet.target),
        packet.numbers(),
    )
    rule = {
        "security_group_id": group["id"],
        "direction": direction,
        "ethertype": f"IPv{other.version}",
        "protocol": packet.protocol,
        "port_range_min": numbers[0],
        "port_range_max": packet.port and numbers[-1],
        "remote_ip_prefix": str(other),
    }
    match = f"--dst-port {numbers[0]}:{numbers[-1]}" if packet.port else f"--icmp-type {numbers[0]}"
    return Remedy(
        f"Add an {direction} rule for {packet} to security group {group['name'] or group['id']}.",
        f"openstack security group rule create --{direction} --ethertype {rule['ethertype']} "
        f"--protocol {packet.protocol} {match} --remote-ip {other} {group['id']}",
        _request("POST", "security-group-rules", security_group_rule=rule),
    )


def enable_firewall(group: FirewallGroupRow) -> Remedy:
    """Suggest enabling a firewall group."""
    return Remedy(
        "Enable the firewall group.",
        f"openstack firewall group set --enable {group['id']}",
        _request(
            "PUT", f"fwaas/firewall_groups/{group['id']}", firewall_group={"admin_state_up": True}
        ),
    )


def allow_first(policy: FirewallPolicyRow, packet: Packet) -> Remedy:
    """Suggest a rule for only this packet at the top of a firewall policy."""
    rule: Json = {
        "action": "allow",
        "protocol": packet.protocol,
        "ip_version": packet.target.version,
        "source_ip_address": str(packet.source),
        "destination_ip_address": str(packet.target),
    }
    if packet.port:
        rule["source_port" if packet.is_reply else "destination_port"] = packet.port
    flags = " ".join(f"--{name.replace('_', '-')} {value}" for name, value in rule.items())
    owner = {"project_id": policy["project_id"], "firewall_policy_id": policy["id"]}
    return Remedy(
        f"Allow {packet} at the top of firewall policy {policy['name'] or policy['id']}.",
        f"openstack firewall group policy add rule {policy['id']} "
        f'"$(openstack firewall group rule create {flags} -f value -c ID)"',
        _request("POST", "fwaas/firewall_rules", firewall_rule=rule | owner),
    )


def publish(router: RouterRow, port: PortRow, address: Address) -> Remedy:
    """Suggest an NDP proxy for an address."""
    body = {"router_id": router["id"], "port_id": port["id"], "ip_address": str(address)}
    return Remedy(
        f"Publish {address} by an NDP proxy.",
        f"openstack router ndp proxy create --port {port['id']} --ip-address {address} "
        + router["id"],
        _request("POST", "ndp_proxies", ndp_proxy=body | {"project_id": port["project_id"]}),
    )


def suggest_gateway(tx: Transaction, router: RouterRow) -> Remedy | None:
    """Suggest an external gateway with SNAT for a router."""
    outer = [port["network_id"] for port in routers.gateways(tx, router)]
    external = sorted(
        NETWORKS.list(tx, model.networks.c.is_external),
        key=lambda one: not one["is_default"],
    )
    for id_ in (*outer, *(one["id"] for one in external)):
        info = {"network_id": id_, "enable_snat": True, "qos_policy_id": router["qos_policy_id"]}
        return _set(
            "Give the router an external gateway with SNAT.",
            "router",
            router,
            f"--external-gateway {id_} --enable-snat",
            external_gateway_info=info,
        )
    return None


def suggest_floating_ip(
    tx: Transaction, port: PortRow, subnet: SubnetRow, address: Address
) -> Remedy | None:
    """Suggest a floating IP for a port, or first the router and gateway that it needs."""
    router = addresses.router_at_gateway(tx, subnet)
    if router is None:
        return attach(tx, subnet, None)
    for outer in routers.gateways(tx, router):
        body = {
            "floating_network_id": outer["network_id"],
            "port_id": port["id"],
            "fixed_ip_address": str(address),
            "project_id": port["project_id"],
        }
        return Remedy(
            "Give the port a floating IP.",
            f"openstack floating ip create --port {port['id']} --fixed-ip-address {address} "
            + outer["network_id"],
            _request("POST", "floatingips", floatingip=body),
        )
    return suggest_gateway(tx, router)


def attach(tx: Transaction, subnet: SubnetRow, goal: SubnetRow | None) -> Remedy | None:
    """Suggest attaching a subnet to the destination's router, or else to one with a gateway."""
    own = tx.where(model.routers, project_id=subnet["project_id"])
    own.sort(key=lambda one: not routers.legs(tx, one["id"], GATEWAY))
    router = (goal and addresses.router_at_gateway(tx, goal)) or next(iter(own), None)
    if router:
        return _add_interface(tx, router, subnet)
    body = {"name": "router", "project_id": subnet["project_id"]}
    return Remedy(
        "Create a router, then check again.",
        "openstack router create router",
        _request("POST", "routers", router=body),
    )


def reroute(
    tx: Transaction,
    path: Sequence[tuple[RouterRow, Address | None]],
    goal: SubnetRow,
    target: Address,
) -> Remedy | None:
    """Suggest a route or interface for the last router that misdirected a packet.

    Args:
        path: the routers that the packet passed, each with the next hop that it chose.
        goal: the destination subnet.
        target: the destination address.
    """
    hops = _hops_towards(tx, goal)
    for router, via in reversed(path):
        if router["id"] in hops and via != (hops[router["id"]] or target):
            return _set_route(router, goal, target, hops[router["id"]])
    return _add_interface(tx, path[-1][0], goal)


def _hops_towards(tx: Transaction, goal: SubnetRow) -> dict[str, Address | None]:
    """Return each router's next hop on its shortest path to a subnet; None if it is attached."""
    hops: dict[str, Address | None] = {}
    queue: deque[tuple[SubnetRow, Address | None]] = deque([(goal, None)])
    while queue:
        subnet, via = queue.popleft()
        for leg in tx.where(model.ports, network_id=subnet["network_id"], device_owner=INTERFACE):
            near = (
                []
                if leg["device_id"] in hops or not tx.owns(leg)
                else routers.connected(tx, leg["device_id"])
            )
            if any(one["id"] == subnet["id"] for one in near):
                hops[leg["device_id"]] = via
                queue += [
                    (other, ip_address(other["ip_address"]))
                    for other in near
                    if other["ip_version"] == goal["ip_version"]
                ]
    return hops


def _set_route(router: RouterRow, goal: SubnetRow, target: Address, via: Address | None) -> Remedy:
    length = ip_network(goal["cidr"]).prefixlen
    wrong = [
        route
        for route in router["routes"]
        if target in (to := ip_network(route["destination"])) and to.prefixlen >= length
    ]
    right: list[StaticRoute] = [{"destination": goal["cidr"], "nexthop": str(via)}] if via else []
    commands = [
        f"openstack router {verb} route "
        f"--route destination={route['destination']},gateway={route['nexthop']} {router['id']}"
        for verb, some in (("remove", wrong), ("add", right))
        for route in some
    ]
    routes = [one for one in router["routes"] if one not in wrong] + right
    way = f"via {via}" if via else "directly"
    return Remedy(
        f"Route {goal['cidr']} {way} on router {router['name'] or router['id']}.",
        " && ".join(commands),
        _request("PUT", f"routers/{router['id']}", router={"routes": routes}),
    )


def _add_interface(tx: Transaction, router: RouterRow, subnet: SubnetRow) -> Remedy | None:
    range_ = ip_network(subnet["cidr"])
    is_free = subnet["gateway_ip"] and not addresses.port_id_at(
        tx, subnet["id"], ip_address(subnet["gateway_ip"])
    )
    is_apart = not any(
        range_.overlaps(ip_network(other["cidr"])) for other in routers.connected(tx, router["id"])
    )
    if not (is_free and is_apart and tx.owns(router) and tx.owns(subnet)):
        return None
    return Remedy(
        f"Add subnet {range_} to router {router['name'] or router['id']}.",
        f"openstack router add subnet {router['id']} {subnet['id']}",
        _request("PUT", f"routers/{router['id']}/add_router_interface", subnet_id=subnet["id"]),
    )


def _set(description: str, type_: str, row: ResourceRow, flags: str, **changes: object) -> Remedy:
    return Remedy(
        description,
        f"openstack {type_} set {flags} {row['id']}",
        _request("PUT", f"{type_}s/{row['id']}", **{type_: changes}),
    )


def _request(method: str, path: str, **body: object) -> Json:
    return {"method": method, "path": f"/v2.0/{path}", "body": body}
