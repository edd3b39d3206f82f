"""Several gateways of one router. Each is in another external network, which identifies it."""

from __future__ import annotations

from net.errors import BadRequest
from net.service import routers
from net.service.work import Ref, Work


def add(work: Work, row: Ref, ref: Ref) -> Ref:
    """Give a router more gateways."""
    return _set(work, row, [*_present(work, row), *ref["router"]["external_gateways"]])


def update(work: Work, row: Ref, ref: Ref) -> Ref:
    """Replace the gateways of a router; the first has the default route."""
    return _set(work, row, ref["router"]["external_gateways"])


def remove(work: Work, row: Ref, ref: Ref) -> Ref:
    """Take some gateways from a router."""
    kept = {one["network_id"]: one for one in _present(work, row)}
    for one in ref["router"]["external_gateways"]:
        if not kept.pop(one["network_id"], None):
            raise BadRequest("router", f"It has no gateway in network {one['network_id']}")
    return _set(work, row, list(kept.values()))


def _present(work: Work, row: Ref) -> list[Ref]:
    return list(routers.show(work, [row])[0]["external_gateways"])


def _set(work: Work, row: Ref, gateways: list[Ref]) -> Ref:
    changed = routers.change(work, row, {"external_gateways": gateways})
    return {"router": routers.show(work, [changed])[0]}
