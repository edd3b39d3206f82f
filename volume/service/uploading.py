"""Volumes that become images. One that is hidden was copied for that alone, and ends with it."""

from __future__ import annotations

from sqlalchemy import select

from volume import model
from volume.model import uploads
from volume.service import attachments, backends, messages, orders, volumes
from volume.service.orders import Purpose
from volume.service.work import Ref, Work
from volume.wanted import GIB, Discard, DiskFormat, End, Pack

UPLOADING = "uploading"


def check(work: Work, volume_id: str, *, is_forced: bool) -> Ref:
    """Return a volume that can become an image.

    Raises:
        MissingError: there is none.
        StateError: it is not available.
    """
    states = ("available", "in-use") if is_forced else ("available",)
    return volumes.require("volume", volumes.get(work, volume_id), "be uploaded", *states)


def begin(work: Work, volume_id: str, image_id: str, disk_format: DiskFormat) -> Ref:
    """Have a volume's back end pack it as an image file; return the upload. Raises as `check`."""
    volume = check(work, volume_id, is_forced=True)
    host, is_used = backends.worker(work, volume["host"]), volume["status"] == "in-use"
    disk_id = orders.freeze(work, host, volume, image_id) if is_used else volume["disk_id"]
    size_bytes = volume["size_gib"] * GIB
    pack = Pack(disk_id=disk_id, size_bytes=size_bytes, image_id=image_id, disk_format=disk_format)
    orders.give(work, host, pack, image_id, Purpose.UPLOAD)
    if is_used:
        orders.give(work, host, End(disk_id=disk_id))
    elif volume["is_hidden"]:
        volumes.delete(work, volume_id)
    else:
        work.change(model.volumes, volume_id, status=UPLOADING)
    told = {"project_id": volume["project_id"], "volume_id": volume_id, "host": host}
    deadline_ms = work.now_ms + attachments.CLOUD_MS_MAX
    return work.create(uploads, id=image_id, deadline_ms=deadline_ms, **told)


def renew(work: Work, image_id: str) -> None:
    """Say that a control process still looks after an upload."""
    work.change(uploads, image_id, deadline_ms=work.now_ms + attachments.CLOUD_MS_MAX)


def end(work: Work, upload: Ref, reason: str = "") -> None:
    """Let others have the volume again, and tell its owner if it did not become an image."""
    work.remove(uploads, upload["id"])
    orders.withdraw(work, upload["id"])
    orders.give(work, upload["host"], Discard(image_id=upload["id"]))
    if work.where(model.volumes, id=upload["volume_id"], status=UPLOADING):
        attachments.settle(work, upload["volume_id"])
    if reason:
        volume = {**upload, "id": upload["volume_id"]}
        messages.tell(work, "VOLUME", volume, Purpose.UPLOAD.value, reason)


def abandoned(work: Work) -> list[Ref]:
    """Return the uploads whose control process is dead."""
    return work.rows(select(uploads).where(uploads.c.deadline_ms <= work.now_ms))
