"""Backups, and the rehearsals that prove that they can be restored.

A backup is read from a clone, so its volume stays free. It shares chunks with the other backups
of the project, and depends on none: backups can be deleted in any order.
"""

from __future__ import annotations

from typing import Any

from sqlalchemy import select

from atoll.failures import InvalidError
from volume.errors import NoHostError, StateError
from volume.model import backups
from volume.scheduler import Request
from volume.service import backends, orders, snapshots, usage, volumes
from volume.service.orders import Purpose
from volume.service.volumes import archive_of, data_bytes, require
from volume.service.work import Ref, Work
from volume.wanted import GIB, BackUp, End, Forget, Restore

KIND = "Backup"


def get(work: Work, backup_id: str) -> Ref:
    """Return a backup that the caller sees.

    Raises:
        MissingError: there is none.
    """
    return work.get(backups, backup_id, KIND)


def create(
    work: Work,
    volume_id: str,
    snapshot_id: str = "",
    *,
    is_forced: bool = False,
    is_incremental: bool = False,
    **shown: Any,
) -> Ref:
    """Begin to back up a volume, or a snapshot of it.

    Raises:
        MissingError: there is none.
        InvalidError: it is in use, or has no backup that this one could add to.
        TooLargeError: the project may have no more.
    """
    source = volume = volumes.get(work, volume_id)
    if snapshot_id:
        source = require("snapshot", snapshots.get(work, snapshot_id), "back up", "available")
        if source["volume_id"] != volume_id:
            raise StateError("volume", f"Snapshot {snapshot_id} is not one of volume {volume_id}.")
    elif volume["status"] == "in-use" and not is_forced:
        raise StateError("volume", "Backing up an in-use volume must use the force flag.")
    else:
        require("volume", volume, "back up", "available", "in-use")
    if is_incremental and not work.where(backups, volume_id=volume_id, status="available"):
        raise StateError("backup", "No backups available to do an incremental backup.")
    usage.check(work, backups=1, backup_gigabytes=source["size_gib"])
    id_, host = work.new_id(), backends.worker(work, source["host"])
    backup = work.create(
        backups,
        id=id_,
        status="creating",
        size_gib=source["size_gib"],
        volume_id=volume_id,
        snapshot_id=snapshot_id,
        is_incremental=is_incremental,
        data_at=source["created_at"] if snapshot_id else work.now(),
        archive_project_id=work.caller.project_id,
        archive_id=id_,
        volume_metadata=volume["metadata"],
        **{name: volume[name] for name in ("is_bootable", "image_metadata", "zone")},
        **shown,
    )
    disk_id = orders.freeze(work, host, source, id_)
    order = BackUp(
        disk_id=disk_id,
        size_bytes=source["size_gib"] * GIB,
        archive=archive_of(backup),
        is_full=not is_incremental,
        volume_id=volume_id,
    )
    orders.give(work, host, order, id_, Purpose.BACKUP)
    orders.give(work, host, End(disk_id=disk_id))
    return backup


def adopt(work: Work, record: Ref) -> Ref:
    """Have a backup again whose record was exported; it is available once a rehearsal passed.

    Raises:
        InvalidError: it is there.
        TooLargeError: the project may have no more.
        NoHostError: there is no room for the rehearsal.
    """
    if work.find(backups, record["id"]):
        raise InvalidError("Invalid backup: Backup already exists in database.")
    usage.check(work, backups=1, backup_gigabytes=record["size_gib"])
    backup = work.create(backups, status="creating", **record)
    _rehearse(work, backup)
    return backup


def delete(work: Work, backup_id: str, *, is_forced: bool = False) -> None:
    """Delete a backup. Restores that have begun are finished first.

    Raises:
        MissingError: there is none.
        StateError: it is being made.
    """
    backup = get(work, backup_id)
    if not is_forced:
        require("backup", backup, "be deleted", "available", "error")
    orders.withdraw(work, backup_id)
    work.remove(backups, backup_id)
    if not work.where(backups, archive_id=backup["archive_id"]):
        host = max(backends.known(work).values(), key=lambda one: one.heard_ms)
        orders.give(work, host.name, Forget(archive=archive_of(backup)))


def rehearse(work: Work, backup_id: str) -> None:
    """Restore a backup to a scratch disk and compare hashes, unless that is under way.

    Raises:
        MissingError: there is none.
        StateError: it is not available.
        NoHostError: there is no room for the scratch disk.
    """
    backup = require("backup", get(work, backup_id), "rehearse", "available")
    if backup["rehearsal"] != "running":
        _rehearse(work, backup)


def rehearse_next(work: Work, interval_ms: int) -> int:
    """Begin the rehearsal that is most overdue, one at a time; return how many began."""
    if work.where(backups, rehearsal="running"):
        return 0
    is_due = backups.c.status == "available", backups.c.rehearsed_at < work.now(-interval_ms)
    backup = work.row(select(backups).where(*is_due).order_by(backups.c.rehearsed_at).limit(1))
    if backup is None or not any(one.is_up for one in backends.known(work).values()):
        return 0
    try:
        _rehearse(work, backup)
    except NoHostError as error:  # or it would keep all others from their turn
        end_rehearsal(work, backup, str(error))
    return 1


def end_rehearsal(work: Work, backup: Ref, problem: str) -> None:
    """Date the proof, or the reason why there is none."""
    values = {"rehearsed_at": work.now(), "rehearsal_problem": problem}
    if backup["status"] == "creating":
        values |= {"status": "error" if problem else "available", "problem": problem}
    work.change(backups, backup["id"], rehearsal="failed" if problem else "passed", **values)


def _rehearse(work: Work, backup: Ref) -> None:
    id_, disk_id, archive = backup["id"], work.new_id(), archive_of(backup)
    size_bytes = backup["size_gib"] * GIB
    host = backends.place(work, Request(size_bytes=data_bytes(backup))).name
    order = Restore(disk_id=disk_id, size_bytes=size_bytes, archive=archive, is_rehearsal=True)
    orders.give(work, host, order, id_, Purpose.REHEARSAL)
    orders.give(work, host, End(disk_id=disk_id))
    work.change(backups, id_, rehearsal="running")
