"""The queue of tasks for back ends. A task is committed with the change that needs it."""

from __future__ import annotations

from enum import Enum
from typing import Any

from volume.model import DiskRow, TaskRow, tasks
from volume.protocol import GIB, TASK, Clone, Delete, NewDisk, Task, due
from volume.service.transaction import Transaction

DEADLINE_MS = 12 * 3600 * 1000
"""A task fails if a live back end has not finished it after this time."""


class QueuedTask(TaskRow):
    """A row of the queue, with its parsed body."""

    task: Task


class Purpose(Enum):
    """The operation that a task belongs to. The values are stored, and appear in user messages."""

    STEP = "step"
    """An intermediate step: only later tasks depend on it."""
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


def enqueue(
    tx: Transaction,
    host: str,
    task: Task,
    subject_id: str = "",
    purpose: Purpose = Purpose.STEP,
    /,
    **values: Any,
) -> None:
    """Queue a task for the back end `host`, behind all earlier tasks that use the same disks.

    Args:
        subject_id: the volume, snapshot, backup or other resource that waits for the task.
        purpose: selects how the task's outcome is applied to the subject.
        values: column values that are needed to apply the outcome.
    """
    tx.insert(
        tasks,
        id=tx.new_id(),
        host=host,
        body=task.model_dump(mode="json"),
        subject_id=subject_id,
        purpose=purpose.value,
        changes=values,
        request_id=tx.caller.request_id,
        deadline_ms=tx.now_ms + DEADLINE_MS,
    )
    tx.woken.add(host)


def queued(tx: Transaction, **values: str) -> list[QueuedTask]:
    """Return the queued tasks that have the given column values, oldest first."""
    rows = tx.ordered(tasks, "number", **values)
    return [{**row, "task": TASK.validate_python(row["body"])} for row in rows]


def of_subject(tx: Transaction, subject_id: str) -> list[QueuedTask]:
    """Return the tasks that a resource waits for."""
    return queued(tx, subject_id=subject_id)


def ready(tx: Transaction) -> list[QueuedTask]:
    """Return the tasks that may run now."""
    rows = {row["id"]: row for row in queued(tx)}
    ids = due((id_, row["task"]) for id_, row in rows.items())
    return [rows[id_] for id_ in ids if rows[id_]["retry_ms"] <= tx.now_ms]


def cancel(tx: Transaction, row: QueuedTask) -> None:
    """Cancel a task, and delete the disk that it may already have created."""
    tx.remove(tasks, row["id"])
    tx.woken.add(row["host"])
    if isinstance(row["task"], NewDisk):
        enqueue(tx, row["host"], Delete(disk_id=row["task"].disk_id))


def cancel_all(tx: Transaction, subject_id: str) -> None:
    """Cancel all tasks that a resource waits for."""
    for row in of_subject(tx, subject_id):
        cancel(tx, row)


def move(tx: Transaction, row: QueuedTask, host: str) -> None:
    """Reassign a task to another back end; it keeps its position in the queue."""
    tx.change(tasks, row["id"], host=host, retry_ms=0)
    tx.woken.add(host)


def delete_disk(tx: Transaction, owner: DiskRow) -> None:
    """Cancel the tasks of a volume or snapshot, and delete its disk."""
    cancel_all(tx, owner["id"])
    if owner["disk_id"]:
        enqueue(tx, owner["host"], Delete(disk_id=owner["disk_id"]))


def temporary_clone(tx: Transaction, host: str, volume: DiskRow, subject_id: str) -> str:
    """Clone a disk for slow reading, and return the clone's id. The caller must delete it."""
    size_bytes = volume["size_gib"] * GIB
    clone = Clone(disk_id=tx.new_id(), size_bytes=size_bytes, source_id=volume["disk_id"])
    enqueue(tx, host, clone, subject_id)
    return clone.disk_id
