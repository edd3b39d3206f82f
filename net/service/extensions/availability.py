"""Network IP availability: the total and used addresses of each network."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.json_types import Json
from net import model
from net.model.rows import NetworkRow
from net.service import addresses
from net.service.ports import subnets_of
from net.service.resource import pick
from net.service.transaction import Transaction


def show(tx: Transaction, rows: Sequence[NetworkRow]) -> list[Json]:
    """Return the IP availability of networks."""
    return [_of_network(tx, row) for row in rows]


def _of_network(tx: Transaction, row: NetworkRow) -> Json:
    subnets = [
        {
            "subnet_id": subnet["id"],
            "subnet_name": subnet["name"],
            **pick(subnet, "cidr", "ip_version"),
            "total_ips": addresses.capacity(subnet),
            "used_ips": tx.count(model.fixed_ips, subnet_id=subnet["id"]),
        }
        for subnet in subnets_of(tx, row["id"])
    ]
    return {
        "network_id": row["id"],
        "network_name": row["name"],
        "project_id": row["project_id"],
        "tenant_id": row["project_id"],
        "subnet_ip_availability": subnets,
        **{name: sum(one[name] for one in subnets) for name in ("total_ips", "used_ips")},
    }
