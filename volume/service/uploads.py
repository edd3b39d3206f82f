"""Volumes that become images. One that is hidden was copied for that alone, and ends with it."""

from __future__ import annotations

from sqlalchemy import select

from atoll.json_types import Json
from volume import model
from volume.model import uploads
from volume.protocol import GIB, Discard, DiskFormat, End, Pack
from volume.service import attachments, backends, messages, tasks, volumes
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

UPLOADING = "uploading"


def check(tx: Transaction, volume_id: str, *, is_forced: bool) -> Json:
    """Return a volume that can become an image.

    Raises:
        MissingError: there is none.
        StateError: it is not available.
    """
    states = ("available", "in-use") if is_forced else ("available",)
    return volumes.require("volume", volumes.get(tx, volume_id), "be uploaded", *states)


def begin(tx: Transaction, volume_id: str, image_id: str, disk_format: DiskFormat) -> Json:
    """Have a volume's back end pack it as an image file; return the upload. Raises as `check`."""
    volume = check(tx, volume_id, is_forced=True)
    host, is_used = backends.worker(tx, volume["host"]), volume["status"] == "in-use"
    disk_id = tasks.freeze(tx, host, volume, image_id) if is_used else volume["disk_id"]
    size_bytes = volume["size_gib"] * GIB
    pack = Pack(disk_id=disk_id, size_bytes=size_bytes, image_id=image_id, disk_format=disk_format)
    tasks.give(tx, host, pack, image_id, Purpose.UPLOAD)
    if is_used:
        tasks.give(tx, host, End(disk_id=disk_id))
    elif volume["is_hidden"]:
        volumes.delete(tx, volume_id)
    else:
        tx.change(model.volumes, volume_id, status=UPLOADING)
    told = {"project_id": volume["project_id"], "volume_id": volume_id, "host": host}
    deadline_ms = tx.now_ms + attachments.CLOUD_MS_MAX
    return tx.create(uploads, id=image_id, deadline_ms=deadline_ms, **told)


def renew(tx: Transaction, image_id: str) -> None:
    """Say that a control process still looks after an upload."""
    tx.change(uploads, image_id, deadline_ms=tx.now_ms + attachments.CLOUD_MS_MAX)


def end(tx: Transaction, upload: Json, reason: str = "") -> None:
    """Let others have the volume again, and tell its owner if it did not become an image."""
    tx.remove(uploads, upload["id"])
    tasks.withdraw(tx, upload["id"])
    tasks.give(tx, upload["host"], Discard(image_id=upload["id"]))
    if tx.where(model.volumes, id=upload["volume_id"], status=UPLOADING):
        attachments.settle(tx, upload["volume_id"])
    if reason:
        volume = {**upload, "id": upload["volume_id"]}
        messages.tell(tx, "VOLUME", volume, Purpose.UPLOAD.value, reason)


def abandoned(tx: Transaction) -> list[Json]:
    """Return the uploads whose control process is dead."""
    return tx.rows(select(uploads).where(uploads.c.deadline_ms <= tx.now_ms))
