"""Backups, and rehearsals: test restores that verify a backup.

A backup is read from a clone, so its volume stays usable. It shares chunks with the project's other
backups but depends on none of them, so backups can be deleted in any order.
"""

from __future__ import annotations

from typing import Any

from sqlalchemy import select

from atoll.failures import InvalidError
from atoll.json_types import Json
from volume.errors import NoHostError, StateError
from volume.model import BackupRow, DiskRow, backups
from volume.protocol import GIB, BackUp, Delete, DeleteBackup, Restore
from volume.service import backends, metered, snapshots, tasks, types, usage, volumes
from volume.service.scheduler import ENCRYPTING, Request
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction
from volume.service.volumes import COMPLETE, RESTORING, archive_of, data_bytes, require

KIND = "Backup"


def get(tx: Transaction, backup_id: str) -> BackupRow:
    """Return a backup that the caller can see; raises NotFoundError."""
    return tx.get(backups, backup_id, KIND)


def create(
    tx: Transaction,
    volume_id: str,
    snapshot_id: str = "",
    *,
    is_forced: bool = False,
    is_incremental: bool = False,
    **columns: Any,
) -> BackupRow:
    """Start a backup of a volume, or of one of its snapshots, in the caller's project.

    Raises:
        InvalidError: the volume is in use, or has no earlier backup for an incremental one.
        TooLargeError: the project would exceed a quota.
    """
    volume = volumes.get(tx, volume_id)
    source: DiskRow = volume
    if snapshot_id:
        source = snapshot = snapshots.get(tx, snapshot_id)
        if require("snapshot", snapshot, "back up", "available")["volume_id"] != volume_id:
            raise StateError(
                "volume", f"Snapshot {snapshot_id} does not belong to volume {volume_id}."
            )
    elif volume["status"] == "in-use" and not is_forced:
        raise StateError("volume", "Backing up an in-use volume must use the force flag.")
    else:
        require("volume", volume, "back up", "available", "in-use")
    # Released versions put an administrator's backups into the volume's project.
    earlier = tx.where(backups, backups.c.status.in_(COMPLETE), volume_id=volume_id)
    if is_incremental and not any(map(tx.can_see, earlier)):
        raise StateError("backup", "No backups available to do an incremental backup.")
    usage.check(tx, backups=1, backup_gigabytes=source["size_gib"])
    id_, host = tx.new_id(), backends.live_member(tx, source["host"])
    mark = {volumes.ENCRYPTED_BACKUP: "true"} if types.is_encrypted(tx, volume) else {}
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
        volume_metadata=volumes.unmarked(volume["metadata"]) | mark,
        is_bootable=volume["is_bootable"],
        image_metadata=volume["image_metadata"],
        zone=volume["zone"],
        **columns,
    )
    metered.report_backup(tx, id_)
    disk_id = tasks.temporary_clone(tx, host, source, id_)
    task = BackUp(
        disk_id=disk_id,
        size_bytes=source["size_gib"] * GIB,
        archive=archive_of(backup),
        is_full=not is_incremental,
        encrypts=bool(mark),
        volume_id=volume_id,
    )
    tasks.enqueue(tx, host, task, id_, Purpose.BACKUP)
    tasks.enqueue(tx, host, Delete(disk_id=disk_id))
    return backup


def has_increment(tx: Transaction, backup: BackupRow) -> bool:
    """Return whether the project's next backup of the same volume is incremental."""
    same = select(backups).filter_by(volume_id=backup["volume_id"], project_id=backup["project_id"])
    later = same.where(backups.c.created_at > backup["created_at"], backups.c.status != "error")
    following = tx.row(later.order_by(backups.c.created_at).limit(1), BackupRow)
    return following is not None and following["is_incremental"]


def update_statuses(tx: Transaction) -> None:
    """Mark the backups as available whose restores have all ended, in whatever way."""
    if restoring := tx.where(backups, status=RESTORING):
        queued = (row["task"] for row in tasks.queued(tx))
        read = {
            task.archive.id
            for task in queued
            if isinstance(task, Restore) and not task.is_rehearsal
        }
        for backup in restoring:
            if backup["archive_id"] not in read:
                tx.change(backups, backup["id"], status="available")


def adopt(tx: Transaction, record: Json) -> BackupRow:
    """Import an exported backup record. The backup becomes available once a rehearsal passes.

    Raises:
        InvalidError: the backup exists.
        TooLargeError: the project would exceed a quota.
        NoHostError: no back end has the capacity for the rehearsal.
    """
    if tx.find(backups, record["id"]):
        raise InvalidError("Invalid backup: Backup already exists in database.")
    usage.check(tx, backups=1, backup_gigabytes=record["size_gib"])
    backup = tx.create(backups, status="creating", **record)
    metered.report_backup(tx, backup["id"])
    _rehearse(tx, backup)
    return backup


def delete(tx: Transaction, backup_id: str, *, is_forced: bool = False) -> None:
    """Delete a backup after any running restores; raises StateError while it is being created."""
    backup = get(tx, backup_id)
    if not is_forced:
        require("backup", backup, "be deleted", *COMPLETE, "error")
    tasks.cancel_all(tx, backup_id)
    metered.report_backup(tx, backup_id, is_gone=True)
    tx.remove(backups, backup_id)
    if not tx.where(backups, archive_id=backup["archive_id"]):
        host = max(backends.by_name(tx).values(), key=lambda one: one.heard_ms)
        tasks.enqueue(tx, host.name, DeleteBackup(archive=archive_of(backup)))


def rehearse(tx: Transaction, backup_id: str) -> None:
    """Restore a backup to a temporary disk and compare hashes, unless a rehearsal is running.

    Raises:
        StateError: the backup is not available.
        NoHostError: no back end has the capacity for the temporary disk.
    """
    backup = require("backup", get(tx, backup_id), "rehearse", *COMPLETE)
    if backup["rehearsal"] != "running":
        _rehearse(tx, backup)


def rehearse_next(tx: Transaction, interval_ms: int) -> int:
    """Start the most overdue rehearsal unless one is running; return how many were started."""
    if tx.where(backups, rehearsal="running"):
        return 0
    is_due = backups.c.status == "available", backups.c.rehearsed_at < tx.now(-interval_ms)
    query = select(backups).where(*is_due).order_by(backups.c.rehearsed_at).limit(1)
    backup = tx.row(query, BackupRow)
    if backup is None or not any(one.is_up for one in backends.by_name(tx).values()):
        return 0
    try:
        _rehearse(tx, backup)
    except NoHostError as error:  # or this backup would block the rehearsals of all others
        end_rehearsal(tx, backup, str(error))
    return 1


def end_rehearsal(tx: Transaction, backup: BackupRow, problem: str) -> None:
    """Record the time and result of a rehearsal; an empty `problem` means that it passed."""
    values = {"rehearsed_at": tx.now(), "rehearsal_problem": problem}
    if backup["status"] == "creating":
        values |= {"status": "error" if problem else "available", "problem": problem}
    tx.change(backups, backup["id"], rehearsal="failed" if problem else "passed", **values)


def _rehearse(tx: Transaction, backup: BackupRow) -> None:
    id_, disk_id, archive = backup["id"], tx.new_id(), archive_of(backup)
    size_bytes = backup["size_gib"] * GIB
    encrypts = volumes.is_encrypted(backup)
    request = Request(size_bytes=data_bytes(backup), specs=ENCRYPTING if encrypts else {})
    host = backends.schedule(tx, request).name
    task = Restore(
        disk_id=disk_id,
        size_bytes=size_bytes,
        archive=archive,
        is_rehearsal=True,
        encrypts=encrypts,
    )
    tasks.enqueue(tx, host, task, id_, Purpose.REHEARSAL)
    tasks.enqueue(tx, host, Delete(disk_id=disk_id))
    tx.change(backups, id_, rehearsal="running")
