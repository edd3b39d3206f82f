"""Brings what users see to what back ends report, and ends every state that cannot last."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping

from sqlalchemy import Table

from atoll.agent import liveness
from atoll.sql import notify
from volume import model
from volume.scheduler import Backend
from volume.service import (
    attachments,
    backends,
    backups,
    groups,
    messages,
    metered,
    orders,
    qos,
    replacing,
)
from volume.service.orders import Purpose
from volume.service.work import Ref, Work
from volume.wanted import EXTENDED, Close, End, Forget, Grow, Open, Order, Outcome, Report, Throttle

RETRY_MS = 5000
"""After which a cleanup that failed is tried again."""
ORDERS_MAX = 1000
"""Of one answer."""
_RESTING = ("available", "in-use", "maintenance", "error", "error_deleting")


def answer(work: Work, report: Report) -> dict[str, Order] | None:
    """Do as `hear` without a write, if a report without outcomes has no news either."""
    known = backends.known(work).get(report.name)
    if not known or not 0 <= work.now_ms - known.heard_ms < liveness.VOLUME.record_s * 1000:
        return None
    has_news = any(getattr(known, name) != one for name, one in backends.facts(report).items())
    own = _own(orders.ready(work), report.name)
    needs_lease = any(isinstance(order, Forget) for order in own.values())
    return None if has_news or needs_lease else own


def hear(work: Work, report: Report, epoch: int) -> dict[str, Order]:
    """Take note of what a back end has done; return what it is to do now."""
    backends.hear(work, report)
    for id_, outcome in report.outcomes.items():
        order = outcome.order
        if rows := orders.waiting(work, model.orders.c.id == id_):
            _finish(work, rows[0], outcome)
        elif (
            isinstance(order, Open)
            and report.epoch == epoch
            and not work.find(model.attachments, order.export_id)
        ):
            # A host that was paused opened this after another one had closed it.
            orders.give(work, report.name, Close(disk_id=order.disk_id, export_id=order.export_id))
    ready = orders.ready(work)
    if report.outcomes:
        groups.settle(work)
        work.woken |= {row["host"] for row in ready}
    work.woken.discard(report.name)
    return _own(ready, report.name)


def _own(ready: list[Ref], name: str) -> dict[str, Order]:
    own = [row for row in ready if row["host"] == name]
    return {row["id"]: row["order"] for row in own[:ORDERS_MAX]}


def _finish(work: Work, row: Ref, outcome: Outcome) -> None:
    """End an order. If it failed, so do those that need what it was to make, for its reason."""
    order, problem = row["order"], outcome.problem
    if problem and order.is_cleanup:
        work.change(model.orders, row["id"], retry_ms=work.now_ms + RETRY_MS)
        return
    if problem:
        orders.drop(work, row)
        for later in orders.waiting(work):
            if order.makes & later["order"].reads:
                _fail(work, later, problem)
    else:
        work.remove(model.orders, row["id"])
    if (purpose := Purpose(row["purpose"])) is Purpose.STEP:
        return
    table, conclude = _CONCLUSIONS[purpose]
    if subject := work.find(table, row["subject_id"]):
        conclude(work, subject, row, outcome)
        if problem and table in _TOLD:
            messages.tell(work, _TOLD[table], subject, purpose.value, problem, row["request_id"])


def _fail(work: Work, row: Ref, reason: str) -> None:
    if work.find(model.orders, row["id"]):  # else it has failed with an earlier one
        _finish(work, row, Outcome(order=row["order"], problem=reason))


def _state(outcome: Outcome) -> Ref:
    return {"status": "error" if outcome.problem else "available"}


def _made(work: Work, subject: Ref, row: Ref, outcome: Outcome) -> None:
    table, _ = _CONCLUSIONS[Purpose(row["purpose"])]
    lost = {"disk_id": "", "host": ""} if outcome.problem else {}
    work.change(table, subject["id"], **_state(outcome), **lost)
    if lost and table is model.volumes:
        metered.tell(work, subject, is_gone=True)


def _converted(work: Work, base: Ref, _row: Ref, outcome: Outcome) -> None:
    work.change(model.bases, base["id"], problem=outcome.problem, **_state(outcome))


def _extended(work: Work, volume: Ref, row: Ref, outcome: Outcome) -> None:
    if outcome.problem:
        before = {"size_gib": min(volume["size_gib"], row["changes"]["size_gib"])}
        status = "error_extending" if volume["status"] == "available" else volume["status"]
        work.change(model.volumes, volume["id"], status=status, **before)
        metered.tell(work, volume | before)
        for later in orders.of_subject(work, volume["id"]):
            if isinstance(later["order"], Grow):
                orders.drop(work, later)
        return
    qos.enforce(work, volume)  # limits may depend on the size
    for one in attachments.of_volumes(work, volume["id"]):
        told = {"volume_id": volume["id"], "size_gib": row["order"].size_bytes >> 30}
        told |= {"server_id": one["server_id"], "attachment_id": one["id"]}
        notify(work.connection, EXTENDED, told)


def _opened(work: Work, attachment: Ref, _row: Ref, outcome: Outcome) -> None:
    work.change(model.attachments, attachment["id"], uri=outcome.uri, problem=outcome.problem)


def _replaced(work: Work, volume: Ref, row: Ref, outcome: Outcome) -> None:
    if not outcome.problem:
        replacing.finish(work, volume, row["order"].disk_id, row["host"], row["changes"])
    elif attachments.of_volumes(work, volume["id"]):
        attachments.settle(work, volume["id"])
    else:
        purpose = Purpose(row["purpose"])
        moved = {"migration_status": "error"} if purpose is Purpose.MIGRATE else {}
        work.change(model.volumes, volume["id"], status=replacing.STATES[purpose][1], **moved)


def _backed_up(work: Work, backup: Ref, _row: Ref, outcome: Outcome) -> None:
    told = {"problem": outcome.problem, "object_count": outcome.count}
    work.change(model.backups, backup["id"], **_state(outcome), **told)


def _rehearsed(work: Work, backup: Ref, _row: Ref, outcome: Outcome) -> None:
    backups.end_rehearsal(work, backup, outcome.problem)


def _packed(work: Work, upload: Ref, _row: Ref, outcome: Outcome) -> None:
    work.change(model.uploads, upload["id"], size_bytes=outcome.count, problem=outcome.problem)


_CONCLUSIONS: Mapping[Purpose, tuple[Table, Callable[[Work, Ref, Ref, Outcome], None]]] = {
    Purpose.VOLUME: (model.volumes, _made),
    Purpose.SNAPSHOT: (model.snapshots, _made),
    Purpose.BASE: (model.bases, _converted),
    Purpose.EXTEND: (model.volumes, _extended),
    Purpose.ATTACH: (model.attachments, _opened),
    Purpose.THROTTLE: (model.volumes, lambda *_: None),
    Purpose.BACKUP: (model.backups, _backed_up),
    Purpose.REHEARSAL: (model.backups, _rehearsed),
    Purpose.UPLOAD: (model.uploads, _packed),
    **dict.fromkeys(replacing.STATES, (model.volumes, _replaced)),
}
"""Where the subject of an order is, and what is done with it when the order has ended."""
_TOLD = {
    model.volumes: "VOLUME",
    model.snapshots: "VOLUME_SNAPSHOT",
    model.backups: "VOLUME_BACKUP",
}


def reset(work: Work, table: Table, row: Ref, status: str) -> None:
    """Set a state by hand. What was under way fails: it must not finish behind a user's back."""
    for waited in orders.of_subject(work, row["id"]):
        _fail(work, waited, "An administrator has reset the state.")
    offers = work.where(model.transfers, volume_id=row["id"])
    work.remove(model.transfers, *(one["id"] for one in offers))
    deadline_ms = 0 if status in _RESTING else work.client_deadline_ms
    work.change(table, row["id"], status=status, deadline_ms=deadline_ms)


def end_orders(work: Work) -> Counter[str]:
    """Move or fail the orders of back ends that are down, and fail those that take too long."""
    known = backends.known(work)
    count: Counter[str] = Counter()
    for row in orders.waiting(work):
        order, backend = row["order"], known[row["host"]]
        may_wait = backend.is_up or isinstance(order, Grow | Throttle)  # no state hangs on those
        if not backend.is_up and (heir := _heir(order, backend, known)):
            orders.move(work, row, heir)
            count["moved"] += 1
        elif order.is_cleanup or (may_wait and row["deadline_ms"] > work.now_ms):
            count["waiting"] += 1
        else:
            fault = "did not finish in time" if backend.is_up else "does not answer"
            _fail(work, row, f"The back end {backend.name} {fault}.")
            count["failed"] += 1
    return count


def _heir(order: Order, dead: Backend, known: Mapping[str, Backend]) -> str:
    """Return who can carry out an order instead, if no harm is done when both do."""
    for one in known.values():
        has_disk = one.pool == dead.pool and isinstance(order, Close | End | Grow | Throttle)
        if one.is_up and (has_disk or isinstance(order, Forget)):
            return one.name
    return ""


def end_states(work: Work) -> int:
    """End the states that are past their deadline; return how many."""
    ended = 0
    for table in (*_TOLD, model.groups, model.group_snapshots):
        for row in work.late(table):
            ended += 1
            if row["status"] in attachments.MOVING:
                attachments.settle(work, row["id"])
                continue
            work.change(table, row["id"], status="error", deadline_ms=0)
            if table in _TOLD:
                messages.tell(work, _TOLD[table], row, row["status"], "Nobody finished it.")
    groups.settle(work)
    messages.forget_old(work)
    return ended
