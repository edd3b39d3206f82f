"""NDP proxies: a router's gateway answers neighbour solicitations for addresses behind it."""

from __future__ import annotations

from ipaddress import ip_address

from atoll.json_types import Json
from net import model
from net.errors import AlreadyExists, BadRequest, NdpProxyNotFound, NdpProxyUnfit, TooMany
from net.model.rows import NdpProxyRow, RouterRow, SubnetRow
from net.protocol.networks import PORTS_MAX
from net.service import addresses, routers
from net.service.ip import parse_address
from net.service.networks import NETWORKS
from net.service.owners import INTERFACE
from net.service.ports import PORTS, subnets_of
from net.service.resource import ResourceType
from net.service.transaction import Transaction

PROXIES = ResourceType("NDP proxy", model.ndp_proxies, not_found=NdpProxyNotFound)


def create(tx: Transaction, body: Json) -> NdpProxyRow:
    """Publish an IPv6 address of a port in the external network of its router."""
    router, port = (
        routers.ROUTERS.get_owned(tx, body["router_id"]),
        PORTS.get_owned(tx, body["port_id"]),
    )
    near = routers.connected(tx, router["id"])
    inner = {
        subnet["id"]: subnet
        for subnet in near
        if subnet["device_owner"] == INTERFACE and subnet["ip_version"] == 6
    }
    named = str(parse_address(body["ip_address"], 6)) if body.get("ip_address") else None
    for fixed in addresses.of_port(tx, port["id"]):
        if fixed["subnet_id"] in inner and named in (None, fixed["ip_address"]):
            _check(tx, router, inner[fixed["subnet_id"]], fixed["ip_address"])
            tx.touch("router", router["id"])
            return PROXIES.create(tx, body | fixed)
    raise BadRequest("ndp_proxy", f"Port {port['id']} has no such IPv6 address behind the router")


def remove(tx: Transaction, row: NdpProxyRow) -> None:
    """Delete an NDP proxy."""
    PROXIES.remove(tx, row)
    tx.touch("router", row["router_id"])


def _check(tx: Transaction, router: RouterRow, subnet: SubnetRow, address: str) -> None:
    """Check that a router can publish an address without hijacking another project's."""
    if not router["enable_ndp_proxy"]:
        raise NdpProxyUnfit(router["id"], "enable_ndp_proxy is off")
    gateway = routers.first_gateway(tx, router["id"])
    ranges = subnets_of(tx, gateway["network_id"]) if gateway else ()
    outer = [one for one in ranges if one["ip_version"] == 6]
    if not outer:
        raise NdpProxyUnfit(router["id"], "it has no gateway in a network with IPv6")
    if addresses.subnet_with(outer, ip_address(address)):
        raise NdpProxyUnfit(router["id"], f"{address} belongs to the external network")
    # Only an address scope stops projects from choosing each other's prefixes.
    scope = _scope(tx, subnet)
    is_vouched_for = scope or tx.owns(NETWORKS.get(tx, outer[0]["network_id"]))
    if scope != _scope(tx, outer[0]) or not is_vouched_for:
        raise NdpProxyUnfit(router["id"], "subnet and external network share no address scope")
    if tx.count(PROXIES.table, ip_address=address):
        raise AlreadyExists(f"proxy for {address}")
    if tx.count(PROXIES.table, router_id=router["id"]) >= PORTS_MAX:
        raise TooMany("router", PORTS_MAX, "NDP proxies")


def _scope(tx: Transaction, subnet: SubnetRow) -> str | None:
    pools = tx.where(model.subnet_pools, id=subnet["subnetpool_id"])
    return pools[0]["address_scope_id"] if pools else None
