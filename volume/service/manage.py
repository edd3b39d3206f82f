"""Cinder's "manage" operations: adopt disks that the tables lack, as after a database restore."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from atoll.failures import InvalidError
from atoll.json_types import Json
from volume import model
from volume.model import SnapshotRow, VolumeRow, VolumeTypeRow
from volume.protocol import GIB, Grow
from volume.service import metered, tasks, types, usage, volumes
from volume.service.scheduler import Backend, mismatch
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction


def owners(tx: Transaction) -> dict[str, str | None]:
    """Return the ids of the managed disks, each with the id of its volume or snapshot, if any."""
    busy = (id_ for row in tasks.queued(tx) for id_ in row["task"].writes)
    managed = dict.fromkeys((*busy, *(base["id"] for base in tx.where(model.bases))))
    for table in (model.volumes, model.snapshots):
        managed |= {row["disk_id"]: row["id"] for row in tx.where(table)}
    return managed


def unowned(tx: Transaction, backend: Backend, sizes: Mapping[str, int], disk_id: str) -> Json:
    """Return the values for adopting a disk; raises InvalidError if it is missing or managed."""
    if disk_id not in sizes:
        raise InvalidError(f"Invalid backend reference: {backend.name} has no disk {disk_id}.")
    if disk_id in owners(tx):
        raise InvalidError(f"Unable to manage existing disk {disk_id}: it is already managed.")
    size_gib = max(1, -(-sizes[disk_id] // GIB))
    return {"disk_id": disk_id, "host": backend.name, "size_gib": size_gib, "status": "available"}


def type_for(tx: Transaction, name: str | None, *, is_encrypted: bool) -> VolumeTypeRow:
    """Return the type of an adopted disk; raises InvalidError if only one of them is encrypted."""
    kind = types.encrypted(tx, name) if is_encrypted else types.named(tx, name)
    if kind["encryption"] and not is_encrypted:
        if name or types.first(tx)["encryption"]:
            raise InvalidError(f"Volume type {kind['name']} is encrypted, and the disk is not.")
        return types.first(tx)
    return kind


def adopt_volume(
    tx: Transaction, backend: Backend, disk: Json, volume_type: VolumeTypeRow, **columns: Any
) -> VolumeRow:
    """Create a volume from a disk, rounded up to whole GiB; raises as `volumes.create`."""
    if reason := mismatch(backend, types.specs(types.usable(tx, volume_type))):
        raise InvalidError(f"The back end {backend.name} {reason}.")
    size_gib = disk["size_gib"]
    usage.check_size(tx, size_gib)
    usage.check(tx, volume_type["id"], volumes=1, gigabytes=size_gib)
    volume = tx.create(
        model.volumes, type_id=volume_type["id"], zone=backend.zone, **disk, **columns
    )
    grow = Grow(disk_id=disk["disk_id"], size_bytes=size_gib * GIB)
    tasks.enqueue(tx, backend.name, grow, volume["id"], Purpose.EXTEND, size_gib=size_gib)
    metered.report(tx, volume)
    return volume


def adopt_snapshot(tx: Transaction, volume_id: str, disk: Json, **columns: Any) -> SnapshotRow:
    """Create a volume's snapshot from a disk; raises as `snapshots.create`."""
    volume = volumes.get(tx, volume_id)
    volumes.require("volume", volume, "get a snapshot", "available", "in-use")
    if disk["size_gib"] > volume["size_gib"]:
        raise InvalidError(f"The disk is larger than the volume {volume_id}.")
    usage.check(tx, volume["type_id"], snapshots=1, gigabytes=disk["size_gib"])
    snapshot = tx.create(model.snapshots, volume_id=volume_id, **disk, **columns)
    metered.report_snapshot(tx, snapshot["id"])
    return snapshot
