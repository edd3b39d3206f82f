"""Migrates a volume that a server uses.

A hidden *target* volume is created on the new back end, and the compute service swaps the volume
for it. Then the volume takes over the target's disk and attachment. Once the target is attached,
only the compute service knows which disk has the guest's writes, so only it ends the migration.
"""

from __future__ import annotations

from dataclasses import dataclass

from volume import model
from volume.errors import StateError
from volume.model import AttachmentRow, VolumeRow, VolumeTypeRow
from volume.protocol import GIB, Create, Delete
from volume.service import attachments, backends, messages, tasks, types, volumes
from volume.service.scheduler import Request
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

TARGET = "target"
"""The `migration_status` of a target. Its `source_id` is the volume that migrates."""
ATTACH_MS_MAX = 120_000
"""A target that is not attached by then was orphaned by a crash of the control process."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LiveMigration:
    """The swap that a migration needs.

    Attributes:
        earlier_status: the volume's `migration_status` before this migration.
    """

    server_id: str
    volume_id: str
    target_id: str
    earlier_status: str = ""


def start(
    tx: Transaction, volume: VolumeRow, volume_type: VolumeTypeRow, *pools: str
) -> LiveMigration:
    """Create the target of a volume's migration, in one of some pools or in any.

    Raises:
        StateError: the volume is not attached to exactly one of this cloud's servers.
        NoHostError: no back end that the server's host can reach takes it.
    """
    attachment, size_bytes = _only_attachment(tx, volume), volume["size_gib"] * GIB
    request = Request(
        size_bytes=size_bytes,
        specs=types.specs(volume_type),
        host=attachment["host"],
        within=pools,
    )
    backend, id_ = backends.schedule(tx, request), tx.new_id()
    tx.create(
        model.volumes,
        id=id_,
        project_id=volume["project_id"],
        status="creating",
        size_gib=volume["size_gib"],
        type_id=volume_type["id"],
        is_hidden=True,
        source_id=volume["id"],
        migration_status=TARGET,
        disk_id=id_,
        host=backend.name,
        zone=backend.zone,
        deadline_ms=tx.now_ms + ATTACH_MS_MAX,
    )
    task = Create(disk_id=id_, size_bytes=size_bytes, encrypts=bool(volume_type["encryption"]))
    tasks.enqueue(tx, backend.name, task, id_, Purpose.VOLUME)
    tx.change(model.volumes, volume["id"], status="maintenance", migration_status="migrating")
    return LiveMigration(
        server_id=attachment["server_id"],
        volume_id=volume["id"],
        target_id=id_,
        earlier_status=volume["migration_status"],
    )


def _only_attachment(tx: Transaction, volume: VolumeRow) -> AttachmentRow:
    match attachments.of_volumes(tx, volume["id"]):
        case [attachment] if attachment["is_guarded"]:
            return attachment
    raise StateError(
        "volume",
        f"Volume {volume['id']} can migrate only while it is detached, or attached to a single "
        "server of this cloud.",
    )


def check_not_running(tx: Transaction, volume_id: str) -> None:
    """Raise StateError if a volume is migrating while attached."""
    if tx.where(model.volumes, source_id=volume_id, migration_status=TARGET):
        raise StateError("volume", f"The compute service is migrating volume {volume_id}.")


def finish(tx: Transaction, target_id: str) -> None:
    """Give a volume its target's disk and attachment, and delete its old disk. Idempotent."""
    target = tx.find(model.volumes, target_id)
    if target is None:
        return
    volume = tx.find(model.volumes, target["source_id"])
    if volume is None:  # deleted by force
        volumes.delete(tx, target_id, is_forced=True)
        return
    for attachment in attachments.of_volumes(tx, volume["id"]):
        attachments.detach(tx, attachment["id"], is_owner=True)
    tasks.enqueue(tx, volume["host"], Delete(disk_id=volume["disk_id"]))
    for attachment in attachments.of_volumes(tx, target_id):
        attachments.complete(tx, attachment["id"])
        tx.change(model.attachments, attachment["id"], volume_id=volume["id"])
    tx.remove(model.volumes, target_id)
    disk = {"disk_id": target["disk_id"], "host": target["host"], "zone": target["zone"]}
    tx.change(
        model.volumes, volume["id"], type_id=target["type_id"], migration_status="success", **disk
    )
    attachments.update_status(tx, volume["id"])


def abort(tx: Transaction, target_id: str, reason: str, migration_status: str = "error") -> None:
    """Delete a target, and leave its volume as it was. Idempotent."""
    target = tx.find(model.volumes, target_id)
    if target is None:
        return
    volumes.delete(tx, target_id, is_forced=True)
    if volume := tx.find(model.volumes, target["source_id"]):
        tx.change(model.volumes, volume["id"], migration_status=migration_status)
        attachments.update_status(tx, volume["id"])
        if reason:
            messages.record_for_volume(tx, volume, Purpose.MIGRATE.value, reason)


def expire(tx: Transaction) -> None:
    """Abort the migrations whose target was not attached in time."""
    for volume in tx.late(model.volumes):
        if volume["migration_status"] == TARGET:
            abort(tx, volume["id"], "The compute service did not start to copy the volume.")
