"""Brings what users see to what back ends report, and ends every state that cannot last."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping

from sqlalchemy import Table

from atoll.agent import liveness
from atoll.json_types import Json
from atoll.sql import notify
from volume import model
from volume.protocol import (
    EXTENDED,
    Close,
    End,
    Forget,
    Grow,
    Open,
    Order,
    Outcome,
    Report,
    Throttle,
)
from volume.service import (
    attachments,
    backends,
    backups,
    disk_swap,
    groups,
    messages,
    metered,
    qos,
    tasks,
)
from volume.service.scheduler import Backend
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

RETRY_MS = 5000
"""After which a cleanup that failed is tried again."""
ORDERS_MAX = 1000
"""Of one answer."""
_RESTING = ("available", "in-use", "maintenance", "error", "error_deleting")


def answer(tx: Transaction, report: Report) -> dict[str, Order] | None:
    """Do as `hear` without a write, if a report without outcomes has no news either."""
    known = backends.known(tx).get(report.name)
    if not known or not 0 <= tx.now_ms - known.heard_ms < liveness.VOLUME.record_s * 1000:
        return None
    has_news = any(getattr(known, name) != one for name, one in backends.facts(report).items())
    own = _own(tasks.ready(tx), report.name)
    needs_lease = any(isinstance(order, Forget) for order in own.values())
    return None if has_news or needs_lease else own


def hear(tx: Transaction, report: Report, epoch: int) -> dict[str, Order]:
    """Take note of what a back end has done; return what it is to do now."""
    backends.hear(tx, report)
    for id_, outcome in report.outcomes.items():
        order = outcome.order
        if rows := tasks.waiting(tx, model.orders.c.id == id_):
            _finish(tx, rows[0], outcome)
        elif (
            isinstance(order, Open)
            and report.epoch == epoch
            and not tx.find(model.attachments, order.export_id)
        ):
            # A host that was paused opened this after another one had closed it.
            tasks.give(tx, report.name, Close(disk_id=order.disk_id, export_id=order.export_id))
    ready = tasks.ready(tx)
    if report.outcomes:
        groups.settle(tx)
        tx.woken |= {row["host"] for row in ready}
    tx.woken.discard(report.name)
    return _own(ready, report.name)


def _own(ready: list[Json], name: str) -> dict[str, Order]:
    own = [row for row in ready if row["host"] == name]
    return {row["id"]: row["order"] for row in own[:ORDERS_MAX]}


def _finish(tx: Transaction, row: Json, outcome: Outcome) -> None:
    """End an order. If it failed, so do those that need what it was to make, for its reason."""
    order, problem = row["order"], outcome.problem
    if problem and order.is_cleanup:
        tx.change(model.orders, row["id"], retry_ms=tx.now_ms + RETRY_MS)
        return
    if problem:
        tasks.drop(tx, row)
        for later in tasks.waiting(tx):
            if order.makes & later["order"].reads:
                _fail(tx, later, problem)
    else:
        tx.remove(model.orders, row["id"])
    if (purpose := Purpose(row["purpose"])) is Purpose.STEP:
        return
    table, conclude = _CONCLUSIONS[purpose]
    if subject := tx.find(table, row["subject_id"]):
        conclude(tx, subject, row, outcome)
        if problem and table in _TOLD:
            messages.tell(tx, _TOLD[table], subject, purpose.value, problem, row["request_id"])


def _fail(tx: Transaction, row: Json, reason: str) -> None:
    if tx.find(model.orders, row["id"]):  # else it has failed with an earlier one
        _finish(tx, row, Outcome(order=row["order"], problem=reason))


def _state(outcome: Outcome) -> Json:
    return {"status": "error" if outcome.problem else "available"}


def _made(tx: Transaction, subject: Json, row: Json, outcome: Outcome) -> None:
    table, _ = _CONCLUSIONS[Purpose(row["purpose"])]
    lost = {"disk_id": "", "host": ""} if outcome.problem else {}
    tx.change(table, subject["id"], **_state(outcome), **lost)
    if lost and table is model.volumes:
        metered.tell(tx, subject, is_gone=True)


def _converted(tx: Transaction, base: Json, _row: Json, outcome: Outcome) -> None:
    tx.change(model.bases, base["id"], problem=outcome.problem, **_state(outcome))


def _extended(tx: Transaction, volume: Json, row: Json, outcome: Outcome) -> None:
    if outcome.problem:
        before = {"size_gib": min(volume["size_gib"], row["changes"]["size_gib"])}
        status = "error_extending" if volume["status"] == "available" else volume["status"]
        tx.change(model.volumes, volume["id"], status=status, **before)
        metered.tell(tx, volume | before)
        for later in tasks.of_subject(tx, volume["id"]):
            if isinstance(later["order"], Grow):
                tasks.drop(tx, later)
        return
    qos.enforce(tx, volume)  # limits may depend on the size
    for one in attachments.of_volumes(tx, volume["id"]):
        told = {"volume_id": volume["id"], "size_gib": row["order"].size_bytes >> 30}
        told |= {"server_id": one["server_id"], "attachment_id": one["id"]}
        notify(tx.connection, EXTENDED, told)


def _opened(tx: Transaction, attachment: Json, _row: Json, outcome: Outcome) -> None:
    tx.change(model.attachments, attachment["id"], uri=outcome.uri, problem=outcome.problem)


def _replaced(tx: Transaction, volume: Json, row: Json, outcome: Outcome) -> None:
    if not outcome.problem:
        disk_swap.finish(tx, volume, row["order"].disk_id, row["host"], row["changes"])
    elif attachments.of_volumes(tx, volume["id"]):
        attachments.settle(tx, volume["id"])
    else:
        purpose = Purpose(row["purpose"])
        moved = {"migration_status": "error"} if purpose is Purpose.MIGRATE else {}
        tx.change(model.volumes, volume["id"], status=disk_swap.STATES[purpose][1], **moved)


def _backed_up(tx: Transaction, backup: Json, _row: Json, outcome: Outcome) -> None:
    told = {"problem": outcome.problem, "object_count": outcome.count}
    tx.change(model.backups, backup["id"], **_state(outcome), **told)


def _rehearsed(tx: Transaction, backup: Json, _row: Json, outcome: Outcome) -> None:
    backups.end_rehearsal(tx, backup, outcome.problem)


def _packed(tx: Transaction, upload: Json, _row: Json, outcome: Outcome) -> None:
    tx.change(model.uploads, upload["id"], size_bytes=outcome.count, problem=outcome.problem)


_CONCLUSIONS: Mapping[Purpose, tuple[Table, Callable[[Transaction, Json, Json, Outcome], None]]] = {
    Purpose.VOLUME: (model.volumes, _made),
    Purpose.SNAPSHOT: (model.snapshots, _made),
    Purpose.BASE: (model.bases, _converted),
    Purpose.EXTEND: (model.volumes, _extended),
    Purpose.ATTACH: (model.attachments, _opened),
    Purpose.THROTTLE: (model.volumes, lambda *_: None),
    Purpose.BACKUP: (model.backups, _backed_up),
    Purpose.REHEARSAL: (model.backups, _rehearsed),
    Purpose.UPLOAD: (model.uploads, _packed),
    **dict.fromkeys(disk_swap.STATES, (model.volumes, _replaced)),
}
"""Where the subject of an order is, and what is done with it when the order has ended."""
_TOLD = {
    model.volumes: "VOLUME",
    model.snapshots: "VOLUME_SNAPSHOT",
    model.backups: "VOLUME_BACKUP",
}


def reset(tx: Transaction, table: Table, row: Json, status: str) -> None:
    """Set a state by hand. What was under way fails: it must not finish behind a user's back."""
    for waited in tasks.of_subject(tx, row["id"]):
        _fail(tx, waited, "An administrator has reset the state.")
    offers = tx.where(model.transfers, volume_id=row["id"])
    tx.remove(model.transfers, *(one["id"] for one in offers))
    deadline_ms = 0 if status in _RESTING else tx.client_deadline_ms
    tx.change(table, row["id"], status=status, deadline_ms=deadline_ms)


def end_orders(tx: Transaction) -> Counter[str]:
    """Move or fail the orders of back ends that are down, and fail those that take too long."""
    known = backends.known(tx)
    count: Counter[str] = Counter()
    for row in tasks.waiting(tx):
        order, backend = row["order"], known[row["host"]]
        may_wait = backend.is_up or isinstance(order, Grow | Throttle)  # no state hangs on those
        if not backend.is_up and (heir := _heir(order, backend, known)):
            tasks.move(tx, row, heir)
            count["moved"] += 1
        elif order.is_cleanup or (may_wait and row["deadline_ms"] > tx.now_ms):
            count["waiting"] += 1
        else:
            fault = "did not finish in time" if backend.is_up else "does not answer"
            _fail(tx, row, f"The back end {backend.name} {fault}.")
            count["failed"] += 1
    return count


def _heir(order: Order, dead: Backend, known: Mapping[str, Backend]) -> str:
    """Return who can carry out an order instead, if no harm is done when both do."""
    for one in known.values():
        has_disk = one.pool == dead.pool and isinstance(order, Close | End | Grow | Throttle)
        if one.is_up and (has_disk or isinstance(order, Forget)):
            return one.name
    return ""


def end_states(tx: Transaction) -> int:
    """End the states that are past their deadline; return how many."""
    ended = 0
    for table in (*_TOLD, model.groups, model.group_snapshots):
        for row in tx.late(table):
            ended += 1
            if row["status"] in attachments.MOVING:
                attachments.settle(tx, row["id"])
                continue
            tx.change(table, row["id"], status="error", deadline_ms=0)
            if table in _TOLD:
                messages.tell(tx, _TOLD[table], row, row["status"], "Nobody finished it.")
    groups.settle(tx)
    messages.forget_old(tx)
    return ended
