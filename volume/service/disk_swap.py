"""Revert, reimage, restore and migrate: a volume gets another disk.

The new disk is made beside the old one, and takes its place in one transaction. So a failure at any
point leaves the volume with the data that it had.
"""

from __future__ import annotations

from typing import Any

from atoll.failures import InvalidError
from atoll.json_types import Json
from volume import model
from volume.clients.images import Image
from volume.errors import StateError
from volume.protocol import GIB, Archive, BackUp, Clone, End, Forget, Restore
from volume.service import attachments, backends, image_cache, qos, tasks, types, usage, volumes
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
"""The state of a volume meanwhile, and after a failure."""


def revert(tx: Transaction, volume_id: str, snapshot_id: str) -> None:
    """Begin to make a volume what its latest snapshot is.

    Raises:
        MissingError: there is no such volume.
        InvalidError: it is in use, or that is not its latest snapshot.
    """
    volume = _idle(tx, volume_id, "revert", "available", "error")
    taken = tx.where(model.snapshots, volume_id=volume_id)
    latest = max(taken, key=lambda one: one["created_at"], default=None)
    if latest is None or latest["id"] != snapshot_id:
        raise InvalidError(
            f"Specified snapshot {snapshot_id} is None or not the latest one of volume {volume_id}."
        )
    require("snapshot", latest, "revert", "available")
    backends.check_clone(tx, volume["host"], latest["size_gib"])
    _begin(tx, volume, Purpose.REVERT, Clone(**_disk(tx, volume), source_id=latest["disk_id"]))


def reimage(tx: Transaction, volume_id: str, image: Image, *states: str) -> None:
    """Begin to make a volume what an image is.

    Args:
        tx: the transaction.
        image: what it becomes.
        states: of attached volumes that are allowed, too.

    Raises:
        MissingError: there is no such volume.
        InvalidError: it is in use, or too small.
    """
    volume = volumes.get(tx, volume_id)
    if volume["status"] not in states:
        _idle(tx, volume_id, "reimage", "available", "error")
    image.check_fit(volume["size_gib"])
    backend = backends.get(tx, backends.worker(tx, volume["host"]))
    base = image_cache.ensure(tx, backend, image, volume["size_gib"])
    clone = Clone(**_disk(tx, volume), source_id=base["id"])
    _begin(tx, volume, Purpose.REIMAGE, clone, is_bootable=True, image_metadata=dict(image.facts))


def restore(tx: Transaction, volume_id: str, backup: Json) -> Json:
    """Begin to make a volume what a backup is; raises as `reimage`."""
    require("backup", backup, "restore", "available")
    volume = _idle(tx, volume_id, "restore a backup", "available", "error_restoring")
    if volume["size_gib"] < backup["size_gib"]:
        raise StateError(
            "volume",
            f"volume size {volume['size_gib']} is too small to restore backup of size "
            f"{backup['size_gib']}.",
        )
    backends.check_room(tx, volume["host"], volumes.data_bytes(backup))
    _begin(
        tx,
        volume,
        Purpose.RESTORE,
        Restore(**_disk(tx, volume), archive=volumes.archive_of(backup)),
        metadata={**volume["metadata"], **backup["volume_metadata"]},
        is_bootable=backup["is_bootable"],
        image_metadata=backup["image_metadata"],
    )
    return volume


def migrate(tx: Transaction, volume_id: str, destination: str) -> None:
    """Begin to move a volume to another back end.

    Raises:
        MissingError: there is no such volume or back end.
        InvalidError: it is in use, has snapshots, or is there already.
        NoHostError: that back end cannot have it.
    """
    volume, pool = _movable(tx, volume_id), backends.get(tx, destination).pool
    if pool == backends.get(tx, volume["host"]).pool:
        raise InvalidError("Destination host must be different than the current host.")
    _move(tx, volume, types.of(tx, volume), pool)


def retype(tx: Transaction, volume_id: str, new_type: str, *, may_migrate: bool) -> None:
    """Give a volume another type, and another back end if that needs one; raises as `migrate`."""
    volume = require("volume", volumes.get(tx, volume_id), "retype", "available", "in-use")
    old, new = types.of(tx, volume), types.usable(types.named(tx, new_type))
    if new["id"] == old["id"]:
        raise InvalidError(f"New volume type must be different from original: {new_type}.")
    if volume["group_id"]:
        raise StateError("volume", "Retype cannot be done on a volume that belongs to a group.")
    if types.is_multiattach(old) != types.is_multiattach(new):
        require("volume", volume, "change multiattach", "available")
    usage.check_type(tx, new["id"], usage.of_volume(tx, volume))
    if not (reason := mismatch(backends.get(tx, volume["host"]), new["extra_specs"])):
        tx.change(model.volumes, volume_id, type_id=new["id"])
        qos.enforce(tx, {**volume, "type_id": new["id"]})
    elif may_migrate:
        _move(tx, _movable(tx, volume_id), new)
        tx.change(model.volumes, volume_id, status="retyping")
    else:
        raise InvalidError(f"Retype requires migration but is not allowed: its back end {reason}.")


def finish(tx: Transaction, volume: Json, disk_id: str, host: str, changes: Json) -> None:
    """Put the new disk in the old one's place, also for those that the volume is served to."""
    served = tx.where(model.attachments, volume_id=volume["id"], is_served=True)
    for one in served:
        volumes.close(tx, volume, one)
    tasks.give(tx, volume["host"], End(disk_id=volume["disk_id"]))
    changes = {**changes, "disk_id": disk_id, "host": host}
    tx.change(model.volumes, volume["id"], **changes)
    for one in served:
        attachments.open_export(tx, volume | changes, one)
    attachments.settle(tx, volume["id"])


def _move(tx: Transaction, volume: Json, kind: Json, *pools: str) -> None:
    """Carry a volume through the store, which all hosts reach, as a backup."""
    size_bytes = volume["size_gib"] * GIB
    request = Request(size_bytes=size_bytes, specs=kind["extra_specs"], within=pools)
    source, target = backends.worker(tx, volume["host"]), backends.place(tx, request)
    archive = Archive(project_id=volume["project_id"], id=tx.new_id())
    storing = BackUp(disk_id=volume["disk_id"], size_bytes=size_bytes, archive=archive)
    tasks.give(tx, source, storing, volume["id"])
    changes = {"type_id": kind["id"], "zone": target.zone, "migration_status": "success"}
    restoring = Restore(**_disk(tx, volume), archive=archive)
    _begin(tx, {**volume, "host": target.name}, Purpose.MIGRATE, restoring, **changes)
    tasks.give(tx, target.name, Forget(archive=archive))
    tx.change(model.volumes, volume["id"], migration_status="migrating")


def _movable(tx: Transaction, volume_id: str) -> Json:
    volume = _idle(tx, volume_id, "migrate", "available")
    if volume["group_id"] or volumes.has_snapshots(tx, volume_id):
        raise StateError("volume", "A volume that migrates must have no snapshots and no group.")
    return volume


def _idle(tx: Transaction, volume_id: str, doing: str, *states: str) -> Json:
    volume = require("volume", volumes.get(tx, volume_id), doing, *states)
    if attachments.of_volumes(tx, volume_id):
        raise StateError("volume", f"Volume {volume_id} must be detached to {doing}.")
    return volume


def _disk(tx: Transaction, volume: Json) -> Json:
    return {"disk_id": tx.new_id(), "size_bytes": volume["size_gib"] * GIB}


def _begin(
    tx: Transaction, volume: Json, why: Purpose, order: Clone | Restore, **changes: Any
) -> None:
    tasks.give(tx, backends.worker(tx, volume["host"]), order, volume["id"], why, **changes)
    tx.change(model.volumes, volume["id"], status=STATES[why][0], deadline_ms=0)
