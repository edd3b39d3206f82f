"""The queue of what back ends are to do. An order commits with the change that needs it."""

from __future__ import annotations

from enum import Enum
from typing import Any

from sqlalchemy import ColumnElement, select

from atoll.json_types import Json
from volume.model import orders
from volume.protocol import GIB, ORDER, Clone, End, Making, Order, due
from volume.service.transaction import Transaction

DEADLINE_MS = 12 * 3600 * 1000
"""An order that a living back end has not finished by then fails."""
_ALL = select(orders).order_by(orders.c.number)


class Purpose(Enum):
    """What waits for an order. Users read it in messages."""

    STEP = "step"
    """Only later orders do."""
    VOLUME = "create volume"
    SNAPSHOT = "create snapshot"
    BASE = "convert image"
    EXTEND = "extend volume"
    ATTACH = "attach volume"
    THROTTLE = "apply QoS specs"
    REVERT = "revert volume"
    REIMAGE = "reimage volume"
    RESTORE = "restore backup"
    MIGRATE = "migrate volume"
    BACKUP = "create backup"
    REHEARSAL = "rehearse backup"
    UPLOAD = "copy volume to image"


def give(
    tx: Transaction,
    host: str,
    order: Order,
    subject_id: str = "",
    purpose: Purpose = Purpose.STEP,
    /,
    **values: Any,
) -> None:
    """Have a back end do something, after all earlier orders that use the same disks.

    Args:
        tx: the transaction.
        host: the back end.
        order: what it is to do.
        subject_id: the volume, snapshot, backup or other thing that it is done for.
        purpose: what is done with that once the order has ended.
        values: for the subject's row, as the purpose needs them.
    """
    tx.insert(
        orders,
        id=tx.new_id(),
        host=host,
        body=order.model_dump(mode="json"),
        subject_id=subject_id,
        purpose=purpose.value,
        changes=values,
        request_id=tx.caller.request_id,
        deadline_ms=tx.now_ms + DEADLINE_MS,
    )
    tx.woken.add(host)


def waiting(tx: Transaction, *conditions: ColumnElement[bool]) -> list[Json]:
    """Return orders, the oldest first; `order` is the parsed body."""
    rows = tx.rows(_ALL.where(*conditions) if conditions else _ALL)
    return [{**row, "order": ORDER.validate_python(row["body"])} for row in rows]


def of_subject(tx: Transaction, subject_id: str) -> list[Json]:
    """Return the orders that something waits for."""
    return waiting(tx, orders.c.subject_id == subject_id)


def ready(tx: Transaction) -> list[Json]:
    """Return the orders that may be worked on now."""
    rows = {row["id"]: row for row in waiting(tx)}
    ids = due((id_, row["order"]) for id_, row in rows.items())
    return [rows[id_] for id_ in ids if rows[id_]["retry_ms"] <= tx.now_ms]


def drop(tx: Transaction, row: Json) -> None:
    """Take an order back. The disk that it may have made by now is removed."""
    tx.remove(orders, row["id"])
    tx.woken.add(row["host"])
    if isinstance(row["order"], Making):
        give(tx, row["host"], End(disk_id=row["order"].disk_id))


def withdraw(tx: Transaction, subject_id: str) -> None:
    """Take back all orders that something waits for."""
    for row in of_subject(tx, subject_id):
        drop(tx, row)


def move(tx: Transaction, row: Json, host: str) -> None:
    """Give an order to another back end; it keeps its place in the queue."""
    tx.change(orders, row["id"], host=host, retry_ms=0)
    tx.woken.add(host)


def end_disk(tx: Transaction, owner: Json) -> None:
    """Remove the disk of a volume or snapshot, and whatever is being made for it."""
    withdraw(tx, owner["id"])
    if owner["disk_id"]:
        give(tx, owner["host"], End(disk_id=owner["disk_id"]))


def freeze(tx: Transaction, host: str, volume: Json, subject_id: str) -> str:
    """Clone a volume's disk for slow reading; return the clone, which the caller must end."""
    size_bytes = volume["size_gib"] * GIB
    clone = Clone(disk_id=tx.new_id(), size_bytes=size_bytes, source_id=volume["disk_id"])
    give(tx, host, clone, subject_id)
    return clone.disk_id
