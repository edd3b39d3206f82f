"""The back ends that have reported to the control process."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Any

from sqlalchemy import bindparam, func, select, update

from atoll.agent import liveness
from atoll.failures import InvalidError
from atoll.sql.prepared import PreparedQuery
from volume.errors import NotFoundError
from volume.model import hosts, volumes
from volume.protocol import GIB, Report
from volume.service.scheduler import Backend, Request, choose
from volume.service.transaction import Transaction

_ALL = PreparedQuery(select(hosts).order_by(hosts.c.name))
_CHANGE = update(hosts).where(hosts.c.name == bindparam("backend"))
_PROVISIONED = (
    select(volumes.c.host, func.sum(volumes.c.size_gib))
    .where(volumes.c.host != "")
    .group_by(volumes.c.host)
)


def reported_columns(report: Report) -> dict[str, Any]:
    """Return the columns that a report sets in its back end's row."""
    return report.model_dump(include={"cluster", "zone", "is_default"}) | report.room.model_dump()


def handle_report(tx: Transaction, report: Report) -> None:
    """Store a back end's capacity and settings, and the time of its report."""
    values = {**reported_columns(report), "heard_ms": tx.now_ms}
    if not change(tx, report.name, **values):
        tx.insert(hosts, name=report.name, **values)


def change(tx: Transaction, name: str, **values: Any) -> bool:
    """Update a back end; return whether it exists."""
    return bool(tx.connection.execute(_CHANGE, {**values, "backend": name}).rowcount)


def by_name(tx: Transaction) -> dict[str, Backend]:
    """Return all back ends by name, without `provisioned_bytes`."""
    backends = {}
    for row in _ALL.rows(tx.connection):
        del row["number"]
        is_up = tx.now_ms - tx.excused_ms - row["heard_ms"] <= liveness.VOLUME.down_ms
        backends[row["name"]] = Backend(
            **row, is_up=is_up, over_subscription_ratio=tx.over_subscription_ratio
        )
    return backends


def measured(tx: Transaction) -> list[Backend]:
    """Return all back ends, with `provisioned_bytes` filled in."""
    backends = by_name(tx)
    provisioned: Counter[str] = Counter()
    for name, size_gib in tx.connection.execute(_PROVISIONED):
        provisioned[backends[name].pool] += int(size_gib) * GIB
    return [replace(one, provisioned_bytes=provisioned[one.pool]) for one in backends.values()]


def get(tx: Transaction, name: str) -> Backend:
    """Return the back end "HOST@DRIVER" or "HOST@DRIVER#POOL", or a live member of a cluster."""
    without_pool = name.partition("#")[0]
    backends = [one for one in by_name(tx).values() if without_pool in (one.name, one.pool)]
    if not backends:
        raise NotFoundError("Service", name)
    return max(backends, key=lambda one: one.is_up)


def schedule(tx: Transaction, request: Request) -> Backend:
    """Choose the back end for a new disk; raises as `volume.service.scheduler.choose`."""
    return choose(measured(tx), request)


def live_member(tx: Transaction, name: str) -> str:
    """Return the name of a back end or, if it is down, of a live one that shares its disks."""
    backend = get(tx, name)
    return backend.name if backend.is_up else get(tx, backend.pool).name


def has_started(tx: Transaction, host: str) -> bool:
    """Return whether a host has a live default back end, and a member of each live cluster."""
    live = [one for one in by_name(tx).values() if one.is_up]
    own = [one for one in live if one.host == host]
    missing = {one.cluster for one in live if one.cluster} - {one.cluster for one in own}
    return not missing and any(one.is_default for one in own)


def check_capacity(
    tx: Transaction, name: str, size_bytes: int, data_bytes: int | None = None
) -> None:
    """Raise NoHostError unless a back end can take `size_bytes` more; see `Request`."""
    schedule(tx, Request(size_bytes=size_bytes, data_bytes=data_bytes, within=[get(tx, name).pool]))


def check_clone(tx: Transaction, name: str, size_gib: int) -> None:
    """Raise NoHostError unless a back end has the capacity for a clone that is never written."""
    check_capacity(tx, name, 0 if get(tx, name).shares_blocks else size_gib * GIB)


def check_thawed(tx: Transaction, name: str) -> None:
    """Raise InvalidError if a back end is frozen. An empty name passes."""
    if name and get(tx, name).is_frozen:
        raise InvalidError("Modification operations are not allowed on frozen storage backends.")
