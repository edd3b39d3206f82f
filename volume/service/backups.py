"""Backups, and the rehearsals that prove that they can be restored.

A backup is read from a clone, so its volume stays free. It shares chunks with the other backups
of the project, and depends on none: backups can be deleted in any order.
"""

from __future__ import annotations

from typing import Any

from sqlalchemy import select

from atoll.failures import InvalidError
from atoll.json_types import Json
from volume.errors import NoHostError, StateError
from volume.model import backups
from volume.protocol import GIB, BackUp, End, Forget, Restore
from volume.service import backends, snapshots, tasks, usage, volumes
from volume.service.scheduler import Request
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction
from volume.service.volumes import archive_of, data_bytes, require

KIND = "Backup"


def get(tx: Transaction, backup_id: str) -> Json:
    """Return a backup that the caller sees.

    Raises:
        MissingError: there is none.
    """
    return tx.get(backups, backup_id, KIND)


def create(
    tx: Transaction,
    volume_id: str,
    snapshot_id: str = "",
    *,
    is_forced: bool = False,
    is_incremental: bool = False,
    **shown: Any,
) -> Json:
    """Begin to back up a volume, or a snapshot of it.

    Raises:
        MissingError: there is none.
        InvalidError: it is in use, or has no backup that this one could add to.
        TooLargeError: the project may have no more.
    """
    source = volume = volumes.get(tx, volume_id)
    if snapshot_id:
        source = require("snapshot", snapshots.get(tx, snapshot_id), "back up", "available")
        if source["volume_id"] != volume_id:
            raise StateError("volume", f"Snapshot {snapshot_id} is not one of volume {volume_id}.")
    elif volume["status"] == "in-use" and not is_forced:
        raise StateError("volume", "Backing up an in-use volume must use the force flag.")
    else:
        require("volume", volume, "back up", "available", "in-use")
    if is_incremental and not tx.where(backups, volume_id=volume_id, status="available"):
        raise StateError("backup", "No backups available to do an incremental backup.")
    usage.check(tx, backups=1, backup_gigabytes=source["size_gib"])
    id_, host = tx.new_id(), backends.worker(tx, source["host"])
    backup = tx.create(
        backups,
        id=id_,
        status="creating",
        size_gib=source["size_gib"],
        volume_id=volume_id,
        snapshot_id=snapshot_id,
        is_incremental=is_incremental,
        data_at=source["created_at"] if snapshot_id else tx.now(),
        archive_project_id=tx.caller.project_id,
        archive_id=id_,
        volume_metadata=volume["metadata"],
        **{name: volume[name] for name in ("is_bootable", "image_metadata", "zone")},
        **shown,
    )
    disk_id = tasks.freeze(tx, host, source, id_)
    order = BackUp(
        disk_id=disk_id,
        size_bytes=source["size_gib"] * GIB,
        archive=archive_of(backup),
        is_full=not is_incremental,
        volume_id=volume_id,
    )
    tasks.give(tx, host, order, id_, Purpose.BACKUP)
    tasks.give(tx, host, End(disk_id=disk_id))
    return backup


def adopt(tx: Transaction, record: Json) -> Json:
    """Have a backup again whose record was exported; it is available once a rehearsal passed.

    Raises:
        InvalidError: it is there.
        TooLargeError: the project may have no more.
        NoHostError: there is no room for the rehearsal.
    """
    if tx.find(backups, record["id"]):
        raise InvalidError("Invalid backup: Backup already exists in database.")
    usage.check(tx, backups=1, backup_gigabytes=record["size_gib"])
    backup = tx.create(backups, status="creating", **record)
    _rehearse(tx, backup)
    return backup


def delete(tx: Transaction, backup_id: str, *, is_forced: bool = False) -> None:
    """Delete a backup. Restores that have begun are finished first.

    Raises:
        MissingError: there is none.
        StateError: it is being made.
    """
    backup = get(tx, backup_id)
    if not is_forced:
        require("backup", backup, "be deleted", "available", "error")
    tasks.withdraw(tx, backup_id)
    tx.remove(backups, backup_id)
    if not tx.where(backups, archive_id=backup["archive_id"]):
        host = max(backends.known(tx).values(), key=lambda one: one.heard_ms)
        tasks.give(tx, host.name, Forget(archive=archive_of(backup)))


def rehearse(tx: Transaction, backup_id: str) -> None:
    """Restore a backup to a scratch disk and compare hashes, unless that is under way.

    Raises:
        MissingError: there is none.
        StateError: it is not available.
        NoHostError: there is no room for the scratch disk.
    """
    backup = require("backup", get(tx, backup_id), "rehearse", "available")
    if backup["rehearsal"] != "running":
        _rehearse(tx, backup)


def rehearse_next(tx: Transaction, interval_ms: int) -> int:
    """Begin the rehearsal that is most overdue, one at a time; return how many began."""
    if tx.where(backups, rehearsal="running"):
        return 0
    is_due = backups.c.status == "available", backups.c.rehearsed_at < tx.now(-interval_ms)
    backup = tx.row(select(backups).where(*is_due).order_by(backups.c.rehearsed_at).limit(1))
    if backup is None or not any(one.is_up for one in backends.known(tx).values()):
        return 0
    try:
        _rehearse(tx, backup)
    except NoHostError as error:  # or it would keep all others from their turn
        end_rehearsal(tx, backup, str(error))
    return 1


def end_rehearsal(tx: Transaction, backup: Json, problem: str) -> None:
    """Date the proof, or the reason why there is none."""
    values = {"rehearsed_at": tx.now(), "rehearsal_problem": problem}
    if backup["status"] == "creating":
        values |= {"status": "error" if problem else "available", "problem": problem}
    tx.change(backups, backup["id"], rehearsal="failed" if problem else "passed", **values)


def _rehearse(tx: Transaction, backup: Json) -> None:
    id_, disk_id, archive = backup["id"], tx.new_id(), archive_of(backup)
    size_bytes = backup["size_gib"] * GIB
    host = backends.place(tx, Request(size_bytes=data_bytes(backup))).name
    order = Restore(disk_id=disk_id, size_bytes=size_bytes, archive=archive, is_rehearsal=True)
    tasks.give(tx, host, order, id_, Purpose.REHEARSAL)
    tasks.give(tx, host, End(disk_id=disk_id))
    tx.change(backups, id_, rehearsal="running")
