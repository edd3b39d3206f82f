"""Routers: their legs in networks, their way out, and their static routes."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address, ip_network
from itertools import combinations

from sqlalchemy import select

from net import model
from net.errors import (
    BadRequest,
    GatewayNeeded,
    InterfaceNeeded,
    InterfaceNeededByRoute,
    InterfaceNotFound,
    InvalidRoutes,
    PortInUse,
    RouterInUse,
    RouterNotFound,
    SubnetInterfaceNotFound,
    TooMany,
)
from net.service import addresses, ports
from net.service.extensions import flavors, qos
from net.service.hosts.scheduling import check_zones, zones_of
from net.service.ip import parse_routes
from net.service.kinds import Kind, grouped, picked, standard
from net.service.networks import NETWORKS
from net.service.owners import GATEWAY, INTERFACE, LEGS
from net.service.ports import PORTS, subnets_of
from net.service.sharing import EXTERNAL, granted
from net.service.subnets import SUBNETS
from net.service.work import Ref, Work
from net.wanted import GATEWAYS_MAX

ROUTERS = Kind("router", model.routers, lost=RouterNotFound)
ROUTES_MAX = 1000
"""Kubernetes adds one for each node."""
LEGS_MAX = 250


def create(work: Work, ref: Ref) -> Ref:
    """Make a router."""
    work.check_quota("router", model.routers, ref["project_id"])
    work.reserve("create_router", {"ha": True}, ref, "ha")
    check_zones(work, ref)
    if ref.get("flavor_id"):
        flavors.check_usable(work, ref["flavor_id"])
    row = ROUTERS.create(work, {**ref, "routes": []})
    work.touch("router", row["id"])
    later = {name: ref[name] for name in ("external_gateway_info", "routes") if ref.get(name)}
    return change(work, row, later) if later else row


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a router."""
    work.reserve("update_router", row, changes, "ha")
    ref = row | changes
    if "external_gateway_info" in changes:
        info = changes["external_gateway_info"] or {}
        others = [
            picked(port, "network_id")
            for port in gateways(work, row)[1:]
            if port["network_id"] != info.get("network_id")
        ]
        ref["external_gateways"] = [info, *others] if info.get("network_id") else []
    if "external_gateways" in ref:
        ref |= _set_gateways(work, row, ref["external_gateways"])
    ref["routes"] = parse_routes(ref["routes"] or ())
    changed = ROUTERS.change(work, row, ref)
    _check_routes(work, changed, row["routes"])
    work.touch("router", row["id"])
    return changed


def remove(work: Work, row: Ref) -> None:
    """Delete a router that is in no network of guests."""
    if legs(work, row["id"], INTERFACE):
        raise RouterInUse(row["id"], "still has ports")
    _set_gateways(work, row, [])
    ROUTERS.delete(work, row["id"])
    work.touch("router", row["id"])


def add_routes(work: Work, row: Ref, ref: Ref) -> Ref:
    """Add static routes to a router; those that it has stay."""
    new = [one for one in parse_routes(ref["router"]["routes"]) if one not in row["routes"]]
    return {"router": show(work, [change(work, row, {"routes": row["routes"] + new})])[0]}


def remove_routes(work: Work, row: Ref, ref: Ref) -> Ref:
    """Take static routes from a router."""
    ended = parse_routes(ref["router"]["routes"])
    kept = [one for one in row["routes"] if one not in ended]
    return {"router": show(work, [change(work, row, {"routes": kept})])[0]}


def add_interface(work: Work, row: Ref, ref: Ref) -> Ref:
    """Plug a router into a subnet, or make a port the router's."""
    if bool(ref.get("subnet_id")) == bool(ref.get("port_id")):
        reason = "Either subnet_id or port_id must be specified"
        raise BadRequest("router", f"{reason}, and not both" if ref.get("port_id") else reason)
    if len(legs(work, row["id"], INTERFACE)) >= LEGS_MAX:
        raise TooMany("router", LEGS_MAX, "interfaces")
    if ref.get("port_id"):
        port = _adopt(work, row, PORTS.own(work, ref["port_id"]))
    else:
        port = _plug(work, row, SUBNETS.own(work, ref["subnet_id"]))
    _check_apart(connected(work, row["id"]))
    ROUTERS.change(work, row, {})
    return _interface(work, row, port)


def remove_interface(work: Work, row: Ref, ref: Ref) -> Ref:
    """Unplug a router from a subnet."""
    port_id, subnet_id = ref.get("port_id"), ref.get("subnet_id")
    if not subnet_id and not port_id:
        raise BadRequest("router", "Either subnet_id or port_id must be specified")
    inner = [one for one in connected(work, row["id"]) if one["device_owner"] == INTERFACE]
    ended = [
        one for one in inner if port_id in (None, one["port_id"]) and subnet_id in (None, one["id"])
    ]
    if not ended:
        raise (
            InterfaceNotFound(row["id"], port_id)
            if port_id
            else SubnetInterfaceNotFound(row["id"], subnet_id)
        )
    for subnet in ended:
        _check_unneeded(work, row, subnet)
    port = PORTS.get(work, ended[0]["port_id"])
    told = _interface(work, row, port) | {"subnet_id": ended[0]["id"]}
    kept = [one for one in addresses.held(work, port["id"]) if one["subnet_id"] != subnet_id]
    if subnet_id and kept:
        addresses.assign(work, port, subnets_of(work, port["network_id"]), kept)
        ports.store(work, port, {})
    else:
        ports.discard(work, port)
    ROUTERS.change(work, row, {})
    return told


def legs(work: Work, router_id: str, owner: str) -> list[Ref]:
    """Return a router's ports in networks of guests, or outside."""
    return work.where(model.ports, device_id=router_id, device_owner=owner)


def gateways(work: Work, row: Ref) -> list[Ref]:
    """Return a router's ports outside, in their order."""
    return _in_order(row, legs(work, row["id"], GATEWAY))


def first_gateway(work: Work, router_id: str) -> Ref:
    """Return the port with a router's default route and floating IPs; empty if it has none."""
    return next(iter(gateways(work, ROUTERS.get(work, router_id))), {})


def connected(work: Work, router_id: str) -> list[Ref]:
    """Return a router's subnets, with `port_id`, `device_owner` and `ip_address` of its legs."""
    held, table = model.fixed_ips, model.ports
    statement = (
        select(model.subnets, *held.c["port_id", "ip_address"], table.c.device_owner)
        .select_from(table.join(held).join(model.subnets, model.subnets.c.id == held.c.subnet_id))
        .where(table.c.device_id == router_id, table.c.device_owner.in_(LEGS))
    )
    return work.rows(statement.order_by(held.c.position))


def external_network(work: Work, network_id: str, resource: str) -> Ref:
    """Return a network by which the caller may go outside, for a request about some resource."""
    network = NETWORKS.see(work, network_id)
    is_open = work.owns(network) or network_id in work.column(
        granted(work.project_id, "network", EXTERNAL)
    )
    if not (network["is_external"] and is_open):
        raise BadRequest(resource, f"Network {network_id} is not a valid external network")
    return network


def show(work: Work, rows: Sequence[Ref]) -> list[Ref]:
    """Return routers as Neutron shows them."""
    ids = [row["id"] for row in rows]
    outer = work.where(model.ports, model.ports.c.device_id.in_(ids), device_owner=GATEWAY)
    fixed, zones = addresses.fixed_ips(work, [port["id"] for port in outer]), zones_of(work, rows)
    by_router = grouped(outer, "device_id")
    columns = (
        "admin_state_up",
        "routes",
        "availability_zone_hints",
        "enable_ndp_proxy",
        "flavor_id",
    )

    def outside(row: Ref) -> Ref:
        infos = [
            {"network_id": port["network_id"], "external_fixed_ips": fixed[port["id"]]}
            | picked(row, "enable_snat", "qos_policy_id")
            for port in _in_order(row, by_router[row["id"]])
        ]
        return {"external_gateways": infos, "external_gateway_info": next(iter(infos), None)}

    return [
        {
            **shown,
            **outside(row),
            "status": "ACTIVE",
            "availability_zones": zones[row["id"]],
            **({"ha": row["ha"]} if work.is_admin else {}),
        }
        for row, shown in zip(rows, standard(work, rows, *columns), strict=True)
    ]


def _in_order(row: Ref, outer: Sequence[Ref]) -> list[Ref]:
    ranks = {id_: rank for rank, id_ in enumerate(row["gateway_networks"])}
    return sorted(outer, key=lambda port: ranks.get(port["network_id"], 0))


def _set_gateways(work: Work, row: Ref, infos: Sequence[Ref]) -> Ref:
    """Lead a router to some external networks, and to no others; return its new columns."""
    wanted = [one["network_id"] for one in infos]
    if len(wanted) > GATEWAYS_MAX:
        raise TooMany("router", GATEWAYS_MAX, "gateways")
    if len(set(wanted)) < len(wanted):
        raise BadRequest("router", "A router has at most one gateway in each network")
    old = {port["network_id"]: port for port in gateways(work, row)}
    if old and (first := next(iter(old))) not in wanted[:1]:
        if work.count(model.floating_ips, router_id=row["id"]):
            raise GatewayNeeded(row["id"], first)
        if work.count(model.ndp_proxies, router_id=row["id"]):
            raise RouterInUse(row["id"], "needs its gateway for an NDP proxy")
    for network_id in old.keys() - wanted:
        ports.discard(work, old[network_id])
    for info in infos:
        _set_gateway(work, row, old.get(info["network_id"]), info)
    columns: Ref = {"gateway_networks": wanted}
    for name, default in (("enable_snat", True), ("qos_policy_id", None)):
        columns[name], *others = {one[name] for one in infos if name in one} or {default}
        if others:
            raise BadRequest("router", f"All gateways of a router have the same {name}")
    is_wider = row["enable_snat"] or set(wanted) - old.keys()
    if is_wider and not columns["enable_snat"]:  # any source address would get outside
        work.check_admin("update_router:external_gateway_info:enable_snat")
    if columns["qos_policy_id"] != row["qos_policy_id"]:
        qos.check_usable(work, columns["qos_policy_id"])
    return columns


def _set_gateway(work: Work, row: Ref, port: Ref | None, info: Ref) -> None:
    """Make a router's port in an external network, or change the one that it has."""
    wanted, fixed = info["network_id"], info.get("external_fixed_ips") or []
    if port:
        network, port = NETWORKS.get(work, wanted), ports.store(work, port, {})
    else:
        network = external_network(work, wanted, "router")
        port = ports.make_service_port(work, wanted, GATEWAY, row["id"])
    subnets = subnets_of(work, wanted)
    held = {one["ip_address"] for one in addresses.held(work, port["id"])}
    if {one.get("ip_address") for one in fixed} - {None, *held} and not work.owns(network):
        work.check_admin("update_router:external_gateway_info:external_fixed_ips")
    if fixed:
        addresses.assign(work, port, subnets, fixed)
    elif not held:
        addresses.assign_usual(work, port, subnets)
    _check_apart(connected(work, row["id"]))


def _plug(work: Work, row: Ref, subnet: Ref) -> Ref:
    """Give a router the gateway's address of a subnet."""
    if not subnet["gateway_ip"]:
        raise BadRequest("router", "Subnet for router interface must have a gateway IP")
    if subnet["ipv6_address_mode"] and not subnet["ipv6_ra_mode"]:
        raise BadRequest(
            "router", f"IPv6 subnet {subnet['id']} expects RAs from an external router"
        )
    _check_apart([*connected(work, row["id"]), {**subnet, "port_id": ""}])
    port = ports.make_service_port(
        work, subnet["network_id"], INTERFACE, row["id"], row["project_id"]
    )
    addresses.assign(work, port, [subnet], [{"ip_address": subnet["gateway_ip"]}])
    return port


def _adopt(work: Work, row: Ref, port: Ref) -> Ref:
    """Make a port that somebody made the router's own."""
    if port["device_id"]:
        raise PortInUse(port["id"], port["network_id"], port["device_id"])
    ports.check_no_trunk(work, port)
    if not addresses.held(work, port["id"]):
        raise BadRequest("router", "Router port must have at least one fixed IP")
    port = ports.change(work, port, {"security_groups": []})
    owned = {"device_id": row["id"], "device_owner": INTERFACE, "host": "", "inactive_host": ""}
    return ports.store(work, port, owned)


def _interface(work: Work, row: Ref, port: Ref) -> Ref:
    """Return what adding and removing an interface tells."""
    subnets = [one["subnet_id"] for one in addresses.held(work, port["id"])]
    return {
        "id": row["id"],
        "tenant_id": row["project_id"],
        "project_id": row["project_id"],
        "port_id": port["id"],
        "network_id": port["network_id"],
        "subnet_id": subnets[0],
        "subnet_ids": subnets,
    }


def _check_apart(subnets: Sequence[Ref]) -> None:
    """See that a router with legs in these subnets would know which way each address is."""
    ranges = {subnet["id"]: ip_network(subnet["cidr"]) for subnet in subnets}
    for old, new in combinations(subnets, 2):
        if old["port_id"] == new["port_id"]:
            continue
        if old["id"] == new["id"]:
            raise BadRequest("router", f"Router already has a port on subnet {new['id']}")
        if ranges[old["id"]].overlaps(ranges[new["id"]]):
            raise BadRequest(
                "router",
                f"Cidr {new['cidr']} of subnet {new['id']} overlaps with cidr "
                f"{old['cidr']} of subnet {old['id']}",
            )


def _check_unneeded(work: Work, row: Ref, subnet: Ref) -> None:
    """See that no floating IP, route or NDP proxy of a router depends on a subnet."""
    floating, range_ = model.floating_ips, ip_network(subnet["cidr"])
    targets = select(floating.c.fixed_ip_address, model.forwardings.c.internal_ip_address)
    statement = targets.outerjoin(model.forwardings).where(floating.c.router_id == row["id"])
    if any(ip_address(fixed or inner) in range_ for fixed, inner in work.execute(statement).all()):
        raise InterfaceNeeded(subnet["id"], row["id"])
    if any(ip_address(route["nexthop"]) in range_ for route in row["routes"]):
        raise InterfaceNeededByRoute(subnet["id"], row["id"])
    for proxy in work.where(model.ndp_proxies, router_id=row["id"]):
        if ip_address(proxy["ip_address"]) in range_:
            raise RouterInUse(row["id"], f"needs subnet {subnet['id']} for an NDP proxy")


def _check_routes(work: Work, row: Ref, old: Sequence[Ref]) -> None:
    """See that each static route leads to a neighbour, and no new one in a circle."""
    if len(row["routes"]) > ROUTES_MAX:
        raise TooMany("router", ROUTES_MAX, "routes")
    near = connected(work, row["id"])
    for route in row["routes"]:
        if addresses.subnet_with(near, ip_address(route["nexthop"])) is None:
            raise InvalidRoutes(route, "the nexthop is not connected with router")
        if any(one["ip_address"] == route["nexthop"] for one in near):
            raise InvalidRoutes(route, "the nexthop is used by router")
        if route not in old and _is_cycle(work, row, route["destination"]):
            raise InvalidRoutes(route, "routers would pass these packets around in a cycle")


def _is_cycle(work: Work, router: Ref, destination: str) -> bool:
    """Return whether the routes to one destination lead to some router twice."""
    seen = set()
    while router["id"] not in seen:
        seen.add(router["id"])
        near = connected(work, router["id"])
        via = next(
            (one["nexthop"] for one in router["routes"] if one["destination"] == destination), ""
        )
        subnet = addresses.subnet_with(near, ip_address(via)) if via else None
        port = subnet and addresses.port_at(work, subnet["network_id"], ip_address(via))
        if not port or port["device_owner"] not in LEGS:
            return False
        router = ROUTERS.get(work, port["device_id"])
    return True
