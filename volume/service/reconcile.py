"""Applies agents' reports to the tables, and expires overdue tasks and statuses."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from sqlalchemy import Table

from atoll.agent import liveness
from atoll.json_types import Json
from atoll.sql import notify
from volume import model
from volume.model import AttachmentRow, BackupRow, BaseRow, DiskRow, OwnedRow, UploadRow, VolumeRow
from volume.protocol import (
    EXTENDED,
    Close,
    Delete,
    DeleteBackup,
    Grow,
    Open,
    Outcome,
    Report,
    Task,
    Throttle,
)
from volume.service import (
    attachments,
    backends,
    backups,
    disk_swap,
    groups,
    live_migration,
    messages,
    metered,
    qos,
    tasks,
)
from volume.service.scheduler import Backend
from volume.service.tasks import Purpose, QueuedTask
from volume.service.transaction import Transaction

RETRY_MS = 5000
"""The delay before a failed cleanup task is retried."""
TASKS_MAX = 1000
"""The most tasks in one answer to an agent."""
_STABLE = ("available", "in-use", "maintenance", "error", "error_deleting")


def peek(tx: Transaction, report: Report) -> dict[str, Task] | None:
    """Return a back end's due tasks without writing, or None if the report needs `handle_report`.

    The report must have no outcomes.
    """
    backend = backends.by_name(tx).get(report.name)
    if not backend or not 0 <= tx.now_ms - backend.heard_ms < liveness.VOLUME.record_s * 1000:
        return None
    has_news = any(
        getattr(backend, name) != one for name, one in backends.reported_columns(report).items()
    )
    own = _own(tasks.ready(tx), report.name)
    needs_lease = any(isinstance(task, DeleteBackup) for task in own.values())
    return None if has_news or needs_lease else own


def handle_report(tx: Transaction, report: Report, epoch: int) -> dict[str, Task]:
    """Apply the outcomes in a report, and return the back end's due tasks."""
    backends.handle_report(tx, report)
    for id_, outcome in report.outcomes.items():
        task = outcome.order
        if rows := tasks.queued(tx, id=id_):
            _finish(tx, rows[0], outcome)
        elif (
            isinstance(task, Open)
            and report.epoch == epoch
            and not tx.find(model.attachments, task.export_id)
        ):
            # A host that was paused opened the export after another host had closed it.
            tasks.enqueue(tx, report.name, Close(disk_id=task.disk_id, export_id=task.export_id))
    ready = tasks.ready(tx)
    if report.outcomes:
        groups.update_statuses(tx)
        backups.update_statuses(tx)
        tx.woken |= {row["host"] for row in ready}
    tx.woken.discard(report.name)
    return _own(ready, report.name)


def _own(ready: list[QueuedTask], name: str) -> dict[str, Task]:
    own = [row for row in ready if row["host"] == name]
    return {row["id"]: row["task"] for row in own[:TASKS_MAX]}


def _finish(tx: Transaction, row: QueuedTask, outcome: Outcome) -> None:
    """Finish a task. If it failed, fail the tasks that depend on it with the same reason."""
    task, problem = row["task"], outcome.problem
    if problem and task.is_cleanup:
        tx.change(model.tasks, row["id"], retry_ms=tx.now_ms + RETRY_MS)
        return
    if problem:
        tasks.cancel(tx, row)
        for later in tasks.queued(tx):
            if task.creates & later["task"].reads:
                _fail(tx, later, problem)
    else:
        tx.remove(model.tasks, row["id"])
    if (purpose := Purpose(row["purpose"])) is Purpose.STEP:
        return
    table, conclude = _CONCLUSIONS[purpose]
    if subject := tx.find(table, row["subject_id"]):
        conclude(tx, subject, row, outcome)
        if problem and (kind := _MESSAGE_KINDS.get(table)):
            text = f"{purpose.value}: {problem}"
            messages.record(tx, kind, subject["id"], subject["project_id"], text, row["request_id"])


def _fail(tx: Transaction, row: QueuedTask, reason: str) -> None:
    if tx.find(model.tasks, row["id"]):  # otherwise it has already failed with an earlier task
        _finish(tx, row, Outcome(order=row["task"], problem=reason))


def _state(outcome: Outcome) -> Json:
    return {"status": "error" if outcome.problem else "available"}


def _created(tx: Transaction, subject: DiskRow, row: QueuedTask, outcome: Outcome) -> None:
    table, _ = _CONCLUSIONS[Purpose(row["purpose"])]
    lost = {"disk_id": "", "host": ""} if outcome.problem else {}
    tx.change(table, subject["id"], **_state(outcome), **lost)
    if lost and table is model.volumes:
        metered.report(tx, tx.get(model.volumes, subject["id"]), is_gone=True)
    elif lost and table is model.snapshots:
        metered.report_snapshot(tx, subject["id"])


def _converted(tx: Transaction, base: BaseRow, _row: QueuedTask, outcome: Outcome) -> None:
    tx.change(model.bases, base["id"], problem=outcome.problem, **_state(outcome))


def _extended(tx: Transaction, volume: VolumeRow, row: QueuedTask, outcome: Outcome) -> None:
    if outcome.problem:
        size_gib = min(volume["size_gib"], row["changes"]["size_gib"])
        status = "error_extending" if volume["status"] == "available" else volume["status"]
        tx.change(model.volumes, volume["id"], status=status, size_gib=size_gib)
        metered.report(tx, volume | {"size_gib": size_gib})
        for later in tasks.of_subject(tx, volume["id"]):
            if isinstance(later["task"], Grow):
                tasks.cancel(tx, later)
        return
    qos.enforce(tx, volume)  # limits may depend on the size
    size_gib = row["body"]["size_bytes"] >> 30
    for attachment in attachments.of_volumes(tx, volume["id"]):
        ids = {"server_id": attachment["server_id"], "attachment_id": attachment["id"]}
        notify(tx.connection, EXTENDED, {"volume_id": volume["id"], "size_gib": size_gib, **ids})


def _opened(tx: Transaction, attachment: AttachmentRow, _row: QueuedTask, outcome: Outcome) -> None:
    tx.change(model.attachments, attachment["id"], uri=outcome.uri, problem=outcome.problem)


def _replaced(tx: Transaction, volume: VolumeRow, row: QueuedTask, outcome: Outcome) -> None:
    if not outcome.problem:
        disk_swap.finish(tx, volume, row["body"]["disk_id"], row["host"], row["changes"])
    elif attachments.of_volumes(tx, volume["id"]):
        attachments.update_status(tx, volume["id"])
    else:
        purpose = Purpose(row["purpose"])
        moved = {"migration_status": "error"} if purpose is Purpose.MIGRATE else {}
        tx.change(model.volumes, volume["id"], status=disk_swap.STATES[purpose][1], **moved)


def _backed_up(tx: Transaction, backup: BackupRow, _row: QueuedTask, outcome: Outcome) -> None:
    columns = {"problem": outcome.problem, "object_count": outcome.count}
    tx.change(model.backups, backup["id"], **_state(outcome), **columns)
    if outcome.problem:
        metered.report_backup(tx, backup["id"])


def _rehearsed(tx: Transaction, backup: BackupRow, _row: QueuedTask, outcome: Outcome) -> None:
    backups.end_rehearsal(tx, backup, outcome.problem)


def _packed(tx: Transaction, upload: UploadRow, _row: QueuedTask, outcome: Outcome) -> None:
    tx.change(model.uploads, upload["id"], size_bytes=outcome.count, problem=outcome.problem)


_Conclude = Callable[[Transaction, Any, QueuedTask, Outcome], None]
_CONCLUSIONS: Mapping[Purpose, tuple[Table, _Conclude]] = {
    Purpose.VOLUME: (model.volumes, _created),
    Purpose.SNAPSHOT: (model.snapshots, _created),
    Purpose.BASE: (model.bases, _converted),
    Purpose.EXTEND: (model.volumes, _extended),
    Purpose.ATTACH: (model.attachments, _opened),
    Purpose.THROTTLE: (model.volumes, lambda *_: None),
    Purpose.BACKUP: (model.backups, _backed_up),
    Purpose.REHEARSAL: (model.backups, _rehearsed),
    Purpose.UPLOAD: (model.uploads, _packed),
    **dict.fromkeys(disk_swap.STATES, (model.volumes, _replaced)),
}
"""For each purpose, the table of the task's subject and the function that applies the outcome."""
_MESSAGE_KINDS: Mapping[Table, str] = {
    model.volumes: "VOLUME",
    model.snapshots: "VOLUME_SNAPSHOT",
    model.backups: "VOLUME_BACKUP",
}


def reset(tx: Transaction, table: Table, row: OwnedRow, status: str) -> None:
    """Reset a resource's status, and fail its pending tasks so that they do not change it later."""
    for pending in tasks.of_subject(tx, row["id"]):
        _fail(tx, pending, "An administrator has reset the state.")
    tx.delete(model.transfers, model.transfers.c.volume_id == row["id"])
    deadline_ms = 0 if status in _STABLE else tx.client_deadline_ms
    tx.change(table, row["id"], status=status, deadline_ms=deadline_ms)


def expire_tasks(tx: Transaction) -> Counter[str]:
    """Reassign or fail the tasks of back ends that are down, and fail overdue tasks."""
    by_name = backends.by_name(tx)
    count: Counter[str] = Counter()
    for row in tasks.queued(tx):
        task, backend = row["task"], by_name[row["host"]]
        may_wait = backend.is_up or isinstance(task, Grow | Throttle)  # no status waits for these
        if not backend.is_up and (substitute := _substitute(task, backend, by_name)):
            tasks.move(tx, row, substitute)
            count["moved"] += 1
        elif task.is_cleanup or (may_wait and row["deadline_ms"] > tx.now_ms):
            count["waiting"] += 1
        else:
            fault = "did not finish in time" if backend.is_up else "does not respond"
            _fail(tx, row, f"The back end {backend.name} {fault}.")
            count["failed"] += 1
    return count


def _substitute(task: Task, dead: Backend, by_name: Mapping[str, Backend]) -> str:
    """Return a live back end that can take over a task that is safe to run twice, or ""."""
    for backend in by_name.values():
        has_disk = backend.pool == dead.pool and isinstance(task, Close | Delete | Grow | Throttle)
        if backend.is_up and (has_disk or isinstance(task, DeleteBackup)):
            return backend.name
    return ""


def end_states(tx: Transaction) -> int:
    """Expire the transitional statuses that are past their deadline; return their number."""
    live_migration.expire(tx)
    ended = 0
    for table in (*_MESSAGE_KINDS, model.groups, model.group_snapshots):
        for row in tx.where(table, table.c.deadline_ms.between(1, tx.now_ms)):
            ended += 1
            if row["status"] in attachments.MOVING:
                attachments.update_status(tx, row["id"])
                continue
            tx.change(table, row["id"], status="error", deadline_ms=0)
            if kind := _MESSAGE_KINDS.get(table):
                text = f"{row['status']}: The operation was not completed before its deadline."
                messages.record(tx, kind, row["id"], row["project_id"], text)
    groups.update_statuses(tx)
    backups.update_statuses(tx)
    messages.delete_expired(tx)
    return ended
