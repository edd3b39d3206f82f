"""The auto-allocated topology: a network, subnets and a router, created on a project's request."""

from __future__ import annotations

from sqlalchemy import insert

from net import model
from net.errors import AutoAllocationFailure
from net.model.rows import NetworkRow
from net.service import networks, routers, subnets
from net.service.networks import NETWORKS
from net.service.owners import INTERFACE
from net.service.pools import POOLS
from net.service.transaction import Transaction

DEFAULT_CIDR = "10.65.0.0/24"
"""The subnet's CIDR if there is no default subnet pool."""


def default_external_network(tx: Transaction) -> NetworkRow:
    """Return the default external network, or raise `AutoAllocationFailure`."""
    defaults = NETWORKS.list(tx, model.networks.c.is_external, model.networks.c.is_default)
    if not defaults:
        raise AutoAllocationFailure("No default router:external network")
    return defaults[0]


def allocate(tx: Transaction, project_id: str) -> str:
    """Return the id of a project's auto-allocated network, creating the topology on first use."""
    for row in tx.where(model.topologies, project_id=project_id):
        return str(row["network_id"])
    own, gateway = {"project_id": project_id}, {"network_id": default_external_network(tx)["id"]}
    network = networks.create(tx, {**own, "name": "auto_allocated_network"})
    router = routers.create(
        tx, {**own, "name": "auto_allocated_router", "external_gateway_info": gateway}
    )
    pools = POOLS.list(tx, model.subnet_pools.c.is_default)
    ranges = [{"subnetpool_id": pool["id"], "ip_version": pool["ip_version"]} for pool in pools]
    for body in ranges or [{"cidr": DEFAULT_CIDR, "ip_version": 4}]:
        if body["ip_version"] == 6:
            body |= {"ipv6_ra_mode": "slaac", "ipv6_address_mode": "slaac", "prefixlen": 64}
        name = f"auto_allocated_subnet_v{body['ip_version']}"
        subnet = subnets.create(tx, {**own, **body, "name": name, "network_id": network["id"]})
        routers.add_interface(tx, router, {"subnet_id": subnet["id"]})
    tx.execute(
        insert(model.topologies), [{**own, "network_id": network["id"], "router_id": router["id"]}]
    )
    return str(network["id"])


def remove(tx: Transaction, project_id: str) -> None:
    """Delete a project's auto-allocated network and router; fails while they are in use."""
    for row in tx.where(model.topologies, project_id=project_id):
        for router in tx.where(model.routers, id=row["router_id"]):
            for leg in routers.legs(tx, router["id"], INTERFACE):
                if leg["network_id"] == row["network_id"]:
                    routers.remove_interface(tx, router, {"port_id": leg["id"]})
            routers.remove(tx, router)
        networks.remove(tx, NETWORKS.get(tx, row["network_id"]))
