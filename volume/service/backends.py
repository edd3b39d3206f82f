"""The back ends that were heard of."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Any

from sqlalchemy import bindparam, func, select, update

from atoll.agent import liveness
from atoll.failures import InvalidError
from volume.errors import MissingError
from volume.model import hosts, volumes
from volume.protocol import GIB, Report
from volume.service.scheduler import Backend, Request, choose
from volume.service.transaction import Transaction

_ALL = select(hosts).order_by(hosts.c.name)
_CHANGE = update(hosts).where(hosts.c.name == bindparam("backend"))
_PROVISIONED = (
    select(volumes.c.host, func.sum(volumes.c.size_gib))
    .where(volumes.c.host != "")
    .group_by(volumes.c.host)
)


def facts(report: Report) -> dict[str, Any]:
    """Return what a report says of its back end."""
    return report.model_dump(include={"cluster", "zone", "is_default"}) | report.room.model_dump()


def hear(tx: Transaction, report: Report) -> None:
    """Take note of how a back end is."""
    values = {**facts(report), "heard_ms": tx.now_ms}
    if not change(tx, report.name, **values):
        tx.insert(hosts, name=report.name, **values)


def change(tx: Transaction, name: str, **values: Any) -> bool:
    """Change a back end; return whether there is one."""
    return bool(tx.connection.execute(_CHANGE, {**values, "backend": name}).rowcount)


def known(tx: Transaction) -> dict[str, Backend]:
    """Return all back ends by name, without what is provisioned."""
    found = {}
    for row in tx.rows(_ALL):
        del row["number"]
        is_up = tx.now_ms - row["heard_ms"] <= liveness.VOLUME.down_ms
        found[row["name"]] = Backend(**row, is_up=is_up)
    return found


def measured(tx: Transaction) -> list[Backend]:
    """Return all back ends, with what is provisioned."""
    found = known(tx)
    provisioned: Counter[str] = Counter()
    for name, size_gib in tx.connection.execute(_PROVISIONED):
        provisioned[found[name].pool] += int(size_gib) * GIB
    return [replace(one, provisioned_bytes=provisioned[one.pool]) for one in found.values()]


def get(tx: Transaction, name: str) -> Backend:
    """Return the back end "HOST@DRIVER" or "HOST@DRIVER#POOL", or a member of a cluster.

    Raises:
        MissingError: there is none.
    """
    wanted = name.partition("#")[0]
    found = [one for one in known(tx).values() if wanted in (one.name, one.pool)]
    if not found:
        raise MissingError("Service", name)
    return max(found, key=lambda one: one.is_up)


def place(tx: Transaction, request: Request) -> Backend:
    """Return the back end for a new disk; raises as `volume.service.scheduler.choose`."""
    return choose(measured(tx), request)


def worker(tx: Transaction, name: str) -> str:
    """Return a back end, or another one with the same disks if it is down."""
    one = get(tx, name)
    return one.name if one.is_up else get(tx, one.pool).name


def check_room(tx: Transaction, name: str, size_bytes: int) -> None:
    """See that a back end has room for more; raises as `place`."""
    place(tx, Request(size_bytes=size_bytes, within=[get(tx, name).pool]))


def check_clone(tx: Transaction, name: str, size_gib: int) -> None:
    """See that a back end has room for a clone that stays as it is; raises as `place`."""
    check_room(tx, name, 0 if get(tx, name).shares_blocks else size_gib * GIB)


def check_thawed(tx: Transaction, name: str) -> None:
    """See that disks may be deleted on a back end, if one is named.

    Raises:
        InvalidError: it is frozen.
    """
    if name and get(tx, name).is_frozen:
        raise InvalidError("Modification operations are not allowed on frozen storage backends.")
