"""Revert, reimage, restore and migrate: the operations that replace a volume's disk.

The new disk is created beside the old one and swapped in by one transaction, so a failure at any
point leaves the volume's data unchanged.
"""

from __future__ import annotations

from typing import Any

from atoll.failures import InvalidError
from atoll.json_types import Json
from volume import model
from volume.clients.images import Image
from volume.errors import StateError
from volume.model import BackupRow, VolumeRow, VolumeTypeRow
from volume.protocol import GIB, Archive, BackUp, Clone, Delete, DeleteBackup, Restore
from volume.service import (
    attachments,
    backends,
    image_cache,
    live_migration,
    qos,
    tasks,
    types,
    usage,
    volumes,
)
from volume.service.live_migration import LiveMigration
from volume.service.scheduler import Request, mismatch
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction
from volume.service.volumes import require

STATES = {
    Purpose.REVERT: ("reverting", "error"),
    Purpose.REIMAGE: ("downloading", "error"),
    Purpose.RESTORE: ("restoring-backup", "error_restoring"),
    Purpose.MIGRATE: ("maintenance", "available"),
}
"""For each operation, the volume's status while it runs and after it has failed."""


def revert(tx: Transaction, volume_id: str, snapshot_id: str) -> None:
    """Start to revert a volume to its latest snapshot.

    Raises:
        InvalidError: the volume is in use, or the snapshot is not its latest.
    """
    volume = _idle(tx, volume_id, "revert", "available", "error")
    snapshots = tx.where(model.snapshots, volume_id=volume_id)
    latest = max(snapshots, key=lambda one: one["created_at"], default=None)
    if latest is None or latest["id"] != snapshot_id:
        raise InvalidError(
            f"Specified snapshot {snapshot_id} is None or not the latest one of volume {volume_id}."
        )
    require("snapshot", latest, "revert", "available")
    backends.check_clone(tx, volume["host"], latest["size_gib"])
    _begin(tx, volume, Purpose.REVERT, Clone(**_disk(tx, volume), source_id=latest["disk_id"]))


def reimage(tx: Transaction, volume_id: str, image: Image, *states: str) -> None:
    """Start to replace a volume's content with an image.

    Args:
        states: statuses in which the volume may be reimaged although it is attached.

    Raises:
        InvalidError: the volume is in use, or too small.
    """
    volume = volumes.get(tx, volume_id)
    if volume["status"] not in states:
        _idle(tx, volume_id, "reimage", "available", "error")
    image.check_fit(volume["size_gib"])
    backend = backends.get(tx, backends.live_member(tx, volume["host"]))
    base = image_cache.ensure(tx, backend, image, volume["size_gib"])
    clone = Clone(**_disk(tx, volume), source_id=base["id"])
    _begin(
        tx, volume, Purpose.REIMAGE, clone, is_bootable=True, image_metadata=dict(image.metadata)
    )


def restore(tx: Transaction, volume_id: str, backup: BackupRow) -> VolumeRow:
    """Start to restore a backup to a volume; raises as `reimage`."""
    require("backup", backup, "restore", *volumes.COMPLETE)
    volume = _idle(tx, volume_id, "restore a backup", "available", "error_restoring")
    if volume["size_gib"] < backup["size_gib"]:
        raise StateError(
            "volume",
            f"volume size {volume['size_gib']} is too small to restore backup of size "
            f"{backup['size_gib']}.",
        )
    if volumes.is_encrypted(backup) and not types.is_encrypted(tx, volume):
        raise InvalidError(f"Backup {backup['id']} is encrypted, and volume {volume_id} is not.")
    backends.check_capacity(tx, volume["host"], volumes.data_bytes(backup))
    _begin(
        tx,
        volume,
        Purpose.RESTORE,
        Restore(**_disk(tx, volume), archive=volumes.archive_of(backup)),
        metadata=volumes.unmarked(backup["volume_metadata"]),
        is_bootable=backup["is_bootable"],
        image_metadata=backup["image_metadata"],
    )
    tx.change(model.backups, backup["id"], status=volumes.RESTORING)
    return volume


def migrate(tx: Transaction, volume_id: str, destination: str) -> LiveMigration | None:
    """Start to migrate a volume to another back end; return the swap that an attached one needs.

    Raises:
        InvalidError: the volume is shared, has snapshots, or is on that back end already.
        NoHostError: the back end cannot take it.
    """
    volume, pool = _movable(tx, volume_id), backends.get(tx, destination).pool
    if pool == backends.get(tx, volume["host"]).pool:
        raise InvalidError("Destination host must be different than the current host.")
    return _move(tx, volume, types.of(tx, volume), pool)


def retype(
    tx: Transaction, volume_id: str, new_type: str, *, may_migrate: bool
) -> LiveMigration | None:
    """Change a volume's type, and migrate it if the type requires that; see `migrate`."""
    volume = require("volume", volumes.get(tx, volume_id), "retype", "available", "in-use")
    old, new = types.of(tx, volume), types.usable(tx, types.named(tx, new_type))
    if old["encryption"]:
        types.encrypted(tx, new_type)
    if new["id"] == old["id"]:
        raise InvalidError(f"New volume type must be different from original: {new_type}.")
    if volume["group_id"]:
        raise StateError("volume", "Retype cannot be done on a volume that belongs to a group.")
    if types.is_multiattach(old) != types.is_multiattach(new):
        require("volume", volume, "change multiattach", "available")
    usage.check_type(tx, new["id"], usage.of_volume(tx, volume))
    reason = mismatch(backends.get(tx, volume["host"]), types.specs(new))
    if new["encryption"] and not old["encryption"]:
        reason = reason or "must copy it to encrypt it"
    if not reason:
        tx.change(model.volumes, volume_id, type_id=new["id"])
        qos.enforce(tx, {**volume, "type_id": new["id"]})
        return None
    if not may_migrate:
        raise InvalidError(f"Retype requires migration but is not allowed: its back end {reason}.")
    migration = _move(tx, _movable(tx, volume_id), new)
    tx.change(model.volumes, volume_id, status="retyping")
    return migration


def finish(tx: Transaction, volume: VolumeRow, disk_id: str, host: str, changes: Json) -> None:
    """Swap in a volume's new disk, delete the old one, and reopen the volume's exports."""
    served = tx.where(model.attachments, volume_id=volume["id"], is_served=True)
    for attachment in served:
        volumes.close(tx, volume, attachment)
    tasks.enqueue(tx, volume["host"], Delete(disk_id=volume["disk_id"]))
    if "metadata" in changes:  # users can change a volume's metadata during a restore
        changes = {**changes, "metadata": {**volume["metadata"], **changes["metadata"]}}
    tx.change(model.volumes, volume["id"], **{**changes, "disk_id": disk_id, "host": host})
    volume = tx.get(model.volumes, volume["id"])
    for attachment in served:
        attachments.open_export(tx, volume, attachment)
    attachments.update_status(tx, volume["id"])


def _move(
    tx: Transaction, volume: VolumeRow, volume_type: VolumeTypeRow, *pools: str
) -> LiveMigration | None:
    """Migrate a volume. A detached one travels as a temporary backup, which all hosts can reach."""
    if attachments.of_volumes(tx, volume["id"]):
        return live_migration.start(tx, volume, volume_type, *pools)
    size_bytes = volume["size_gib"] * GIB
    request = Request(size_bytes=size_bytes, specs=types.specs(volume_type), within=pools)
    source, target = backends.live_member(tx, volume["host"]), backends.schedule(tx, request)
    archive = Archive(project_id=volume["project_id"], id=tx.new_id())
    disk = _disk(tx, volume | {"type_id": volume_type["id"]})
    storing = BackUp(
        disk_id=volume["disk_id"], size_bytes=size_bytes, archive=archive, encrypts=disk["encrypts"]
    )
    tasks.enqueue(tx, source, storing, volume["id"])
    changes = {"type_id": volume_type["id"], "zone": target.zone, "migration_status": "success"}
    restoring = Restore(**disk, archive=archive)
    _begin(tx, {**volume, "host": target.name}, Purpose.MIGRATE, restoring, **changes)
    tasks.enqueue(tx, target.name, DeleteBackup(archive=archive))
    tx.change(model.volumes, volume["id"], migration_status="migrating")
    return None


def _movable(tx: Transaction, volume_id: str) -> VolumeRow:
    volume = require("volume", volumes.get(tx, volume_id), "migrate", "available", "in-use")
    if volume["group_id"] or volumes.has_snapshots(tx, volume_id):
        raise StateError("volume", "A volume that migrates must have no snapshots and no group.")
    return volume


def _idle(tx: Transaction, volume_id: str, action: str, *states: str) -> VolumeRow:
    volume = require("volume", volumes.get(tx, volume_id), action, *states)
    if attachments.of_volumes(tx, volume_id):
        raise StateError("volume", f"Volume {volume_id} must be detached to {action}.")
    return volume


def _disk(tx: Transaction, volume: VolumeRow) -> Json:
    return {
        "disk_id": tx.new_id(),
        "size_bytes": volume["size_gib"] * GIB,
        "encrypts": types.is_encrypted(tx, volume),
    }


def _begin(
    tx: Transaction, volume: VolumeRow, purpose: Purpose, task: Clone | Restore, **changes: Any
) -> None:
    tasks.enqueue(
        tx, backends.live_member(tx, volume["host"]), task, volume["id"], purpose, **changes
    )
    tx.change(model.volumes, volume["id"], status=STATES[purpose][0], deadline_ms=0)
