"""Uploads of volumes to images. A hidden volume exists only for its upload, which deletes it."""

from __future__ import annotations

from atoll.failures import InvalidError
from volume import model
from volume.model import UploadRow, VolumeRow, uploads
from volume.protocol import GIB, Delete, DeletePacked, DiskFormat, Pack
from volume.service import attachments, backends, messages, tasks, types, volumes
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

UPLOADING = "uploading"


def check(tx: Transaction, volume_id: str, *, is_forced: bool) -> VolumeRow:
    """Return a volume; raises InvalidError if its status or encryption forbids an upload."""
    states = ("available", "in-use") if is_forced else ("available",)
    if types.is_encrypted(tx, volume := volumes.get(tx, volume_id)):
        raise InvalidError(volumes.NO_IMAGE.format(volume_id))
    return volumes.require("volume", volume, "be uploaded", *states)


def begin(tx: Transaction, volume_id: str, image_id: str, disk_format: DiskFormat) -> UploadRow:
    """Create an upload, and queue the task that writes the image file; raises as `check`."""
    volume = check(tx, volume_id, is_forced=True)
    host, is_used = backends.live_member(tx, volume["host"]), volume["status"] == "in-use"
    disk_id = tasks.temporary_clone(tx, host, volume, image_id) if is_used else volume["disk_id"]
    size_bytes = volume["size_gib"] * GIB
    pack = Pack(disk_id=disk_id, size_bytes=size_bytes, image_id=image_id, disk_format=disk_format)
    tasks.enqueue(tx, host, pack, image_id, Purpose.UPLOAD)
    if is_used:
        tasks.enqueue(tx, host, Delete(disk_id=disk_id))
    elif volume["is_hidden"]:
        volumes.delete(tx, volume_id)
    else:
        tx.change(model.volumes, volume_id, status=UPLOADING)
    columns = {"project_id": volume["project_id"], "volume_id": volume_id, "host": host}
    deadline_ms = tx.now_ms + attachments.CLOUD_MS_MAX
    return tx.create(uploads, id=image_id, deadline_ms=deadline_ms, **columns)


def renew(tx: Transaction, image_id: str) -> None:
    """Renew the control process's lease on an upload."""
    tx.change(uploads, image_id, deadline_ms=tx.now_ms + attachments.CLOUD_MS_MAX)


def end(tx: Transaction, upload: UploadRow, reason: str = "") -> None:
    """Delete an upload and release its volume. With a `reason`, record a message for the owner."""
    tx.remove(uploads, upload["id"])
    tasks.cancel_all(tx, upload["id"])
    tasks.enqueue(tx, upload["host"], DeletePacked(image_id=upload["id"]))
    if tx.where(model.volumes, id=upload["volume_id"], status=UPLOADING):
        attachments.update_status(tx, upload["volume_id"])
    if reason:
        text = f"{Purpose.UPLOAD.value}: {reason}"
        messages.record(tx, "VOLUME", upload["volume_id"], upload["project_id"], text)


def abandoned(tx: Transaction) -> list[UploadRow]:
    """Return the uploads whose lease has expired."""
    return tx.where(uploads, uploads.c.deadline_ms <= tx.now_ms)
