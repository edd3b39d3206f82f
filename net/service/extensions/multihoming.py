"""Multiple external gateways on one router; each is identified by its network."""

from __future__ import annotations

from atoll.json_types import Json
from net.errors import BadRequest
from net.model.rows import RouterRow
from net.service import routers
from net.service.transaction import Transaction


def add(tx: Transaction, row: RouterRow, body: Json) -> Json:
    """Add external gateways to a router."""
    return _set(tx, row, [*_present(tx, row), *body["router"]["external_gateways"]])


def update(tx: Transaction, row: RouterRow, body: Json) -> Json:
    """Replace the external gateways of a router; the first carries the default route."""
    return _set(tx, row, body["router"]["external_gateways"])


def remove(tx: Transaction, row: RouterRow, body: Json) -> Json:
    """Remove external gateways from a router."""
    kept = {one["network_id"]: one for one in _present(tx, row)}
    for gateway in body["router"]["external_gateways"]:
        if not kept.pop(gateway["network_id"], None):
            raise BadRequest(
                "router", f"Router {row['id']} has no gateway on network {gateway['network_id']}"
            )
    return _set(tx, row, list(kept.values()))


def _present(tx: Transaction, row: RouterRow) -> list[Json]:
    return list(routers.show(tx, [row])[0]["external_gateways"])


def _set(tx: Transaction, row: RouterRow, gateways: list[Json]) -> Json:
    changed = routers.change(tx, row, {"external_gateways": gateways})
    return {"router": routers.show(tx, [changed])[0]}
