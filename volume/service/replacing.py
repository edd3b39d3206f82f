"""Revert, reimage, restore and migrate: a volume gets another disk.

The new disk is made beside the old one, and takes its place in one transaction. So a failure at any
point leaves the volume with the data that it had.
"""

from __future__ import annotations

from typing import Any

from atoll.failures import InvalidError
from volume import model
from volume.errors import StateError
from volume.images import Image
from volume.scheduler import Request, mismatch
from volume.service import (
    attachments,
    backends,
    bases,
    orders,
    qos,
    types,
    usage,
    volumes,
)
from volume.service.orders import Purpose
from volume.service.volumes import require
from volume.service.work import Ref, Work
from volume.wanted import GIB, Archive, BackUp, Clone, End, Forget, Restore

STATES = {
    Purpose.REVERT: ("reverting", "error"),
    Purpose.REIMAGE: ("downloading", "error"),
    Purpose.RESTORE: ("restoring-backup", "error_restoring"),
    Purpose.MIGRATE: ("maintenance", "available"),
}
"""The state of a volume meanwhile, and after a failure."""


def revert(work: Work, volume_id: str, snapshot_id: str) -> None:
    """Begin to make a volume what its latest snapshot is.

    Raises:
        MissingError: there is no such volume.
        InvalidError: it is in use, or that is not its latest snapshot.
    """
    volume = _idle(work, volume_id, "revert", "available", "error")
    taken = work.where(model.snapshots, volume_id=volume_id)
    latest = max(taken, key=lambda one: one["created_at"], default=None)
    if latest is None or latest["id"] != snapshot_id:
        raise InvalidError(
            f"Specified snapshot {snapshot_id} is None or not the latest one of volume {volume_id}."
        )
    require("snapshot", latest, "revert", "available")
    backends.check_clone(work, volume["host"], latest["size_gib"])
    _begin(work, volume, Purpose.REVERT, Clone(**_disk(work, volume), source_id=latest["disk_id"]))


def reimage(work: Work, volume_id: str, image: Image, *states: str) -> None:
    """Begin to make a volume what an image is.

    Args:
        work: the transaction.
        volume_id: of the volume.
        image: what it becomes.
        states: of attached volumes that are allowed, too.

    Raises:
        MissingError: there is no such volume.
        InvalidError: it is in use, or too small.
    """
    volume = volumes.get(work, volume_id)
    if volume["status"] not in states:
        _idle(work, volume_id, "reimage", "available", "error")
    image.check_fit(volume["size_gib"])
    backend = backends.get(work, backends.worker(work, volume["host"]))
    base = bases.ensure(work, backend, image, volume["size_gib"])
    clone = Clone(**_disk(work, volume), source_id=base["id"])
    _begin(work, volume, Purpose.REIMAGE, clone, is_bootable=True, image_metadata=dict(image.facts))


def restore(work: Work, volume_id: str, backup: Ref) -> Ref:
    """Begin to make a volume what a backup is; raises as `reimage`."""
    require("backup", backup, "restore", "available")
    volume = _idle(work, volume_id, "restore a backup", "available", "error_restoring")
    if volume["size_gib"] < backup["size_gib"]:
        raise StateError(
            "volume",
            f"volume size {volume['size_gib']} is too small to restore backup of size "
            f"{backup['size_gib']}.",
        )
    backends.check_room(work, volume["host"], volumes.data_bytes(backup))
    _begin(
        work,
        volume,
        Purpose.RESTORE,
        Restore(**_disk(work, volume), archive=volumes.archive_of(backup)),
        metadata={**volume["metadata"], **backup["volume_metadata"]},
        is_bootable=backup["is_bootable"],
        image_metadata=backup["image_metadata"],
    )
    return volume


def migrate(work: Work, volume_id: str, destination: str) -> None:
    """Begin to move a volume to another back end.

    Raises:
        MissingError: there is no such volume or back end.
        InvalidError: it is in use, has snapshots, or is there already.
        NoHostError: that back end cannot have it.
    """
    volume, pool = _movable(work, volume_id), backends.get(work, destination).pool
    if pool == backends.get(work, volume["host"]).pool:
        raise InvalidError("Destination host must be different than the current host.")
    _move(work, volume, types.of(work, volume), pool)


def retype(work: Work, volume_id: str, new_type: str, *, may_migrate: bool) -> None:
    """Give a volume another type, and another back end if that needs one; raises as `migrate`."""
    volume = require("volume", volumes.get(work, volume_id), "retype", "available", "in-use")
    old, new = types.of(work, volume), types.usable(types.named(work, new_type))
    if new["id"] == old["id"]:
        raise InvalidError(f"New volume type must be different from original: {new_type}.")
    if volume["group_id"]:
        raise StateError("volume", "Retype cannot be done on a volume that belongs to a group.")
    if types.is_multiattach(old) != types.is_multiattach(new):
        require("volume", volume, "change multiattach", "available")
    usage.check_type(work, new["id"], usage.of_volume(work, volume))
    if not (reason := mismatch(backends.get(work, volume["host"]), new["extra_specs"])):
        work.change(model.volumes, volume_id, type_id=new["id"])
        qos.enforce(work, {**volume, "type_id": new["id"]})
    elif may_migrate:
        _move(work, _movable(work, volume_id), new)
        work.change(model.volumes, volume_id, status="retyping")
    else:
        raise InvalidError(f"Retype requires migration but is not allowed: its back end {reason}.")


def finish(work: Work, volume: Ref, disk_id: str, host: str, changes: Ref) -> None:
    """Put the new disk in the old one's place, also for those that the volume is served to."""
    served = work.where(model.attachments, volume_id=volume["id"], is_served=True)
    for one in served:
        volumes.close(work, volume, one)
    orders.give(work, volume["host"], End(disk_id=volume["disk_id"]))
    changes = {**changes, "disk_id": disk_id, "host": host}
    work.change(model.volumes, volume["id"], **changes)
    for one in served:
        attachments.open_export(work, volume | changes, one)
    attachments.settle(work, volume["id"])


def _move(work: Work, volume: Ref, kind: Ref, *pools: str) -> None:
    """Carry a volume through the store, which all hosts reach, as a backup."""
    size_bytes = volume["size_gib"] * GIB
    request = Request(size_bytes=size_bytes, specs=kind["extra_specs"], within=pools)
    source, target = backends.worker(work, volume["host"]), backends.place(work, request)
    archive = Archive(project_id=volume["project_id"], id=work.new_id())
    storing = BackUp(disk_id=volume["disk_id"], size_bytes=size_bytes, archive=archive)
    orders.give(work, source, storing, volume["id"])
    changes = {"type_id": kind["id"], "zone": target.zone, "migration_status": "success"}
    restoring = Restore(**_disk(work, volume), archive=archive)
    _begin(work, {**volume, "host": target.name}, Purpose.MIGRATE, restoring, **changes)
    orders.give(work, target.name, Forget(archive=archive))
    work.change(model.volumes, volume["id"], migration_status="migrating")


def _movable(work: Work, volume_id: str) -> Ref:
    volume = _idle(work, volume_id, "migrate", "available")
    if volume["group_id"] or volumes.has_snapshots(work, volume_id):
        raise StateError("volume", "A volume that migrates must have no snapshots and no group.")
    return volume


def _idle(work: Work, volume_id: str, doing: str, *states: str) -> Ref:
    volume = require("volume", volumes.get(work, volume_id), doing, *states)
    if attachments.of_volumes(work, volume_id):
        raise StateError("volume", f"Volume {volume_id} must be detached to {doing}.")
    return volume


def _disk(work: Work, volume: Ref) -> Ref:
    return {"disk_id": work.new_id(), "size_bytes": volume["size_gib"] * GIB}


def _begin(work: Work, volume: Ref, why: Purpose, order: Clone | Restore, **changes: Any) -> None:
    orders.give(work, backends.worker(work, volume["host"]), order, volume["id"], why, **changes)
    work.change(model.volumes, volume["id"], status=STATES[why][0], deadline_ms=0)
