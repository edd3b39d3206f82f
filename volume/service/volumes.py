"""Creates, extends and deletes volumes.

A new volume is "creating" until its back end reports. Extension and deletion take effect at the
commit; the back end applies them before any later task on the same disk.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from sqlalchemy import select

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM
from storage.volume.backups import CHUNK_BYTES
from volume.clients.images import Image
from volume.errors import NotFoundError, StateError, UnmatchedTypeError
from volume.model import (
    AttachmentRow,
    BackupRow,
    DiskRow,
    OwnedRow,
    VolumeRow,
    VolumeTypeRow,
    attachments,
    backups,
    groups,
    snapshots,
    transfers,
    volumes,
)
from volume.protocol import GIB, Archive, Clone, Close, Create, Delete, Grow, Restore, Task
from volume.service import backends, image_cache, messages, metered, tasks, types, usage
from volume.service.scheduler import Backend, Request
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

KIND = "Volume"
FAILED = ("error", "error_restoring", "error_extending", "error_deleting")
RESTORING = "restoring"
COMPLETE = ("available", RESTORING)
"""The statuses of a backup that has all its data. Several restores can read it at once."""

ENCRYPTED_BACKUP = "atoll:encrypted"
"""Marks an encrypted backup in its `volume_metadata`, which exported records include."""
NO_IMAGE = "Volume {} is encrypted, and an image of it would not be. Use a snapshot or a backup."

OwnedT = TypeVar("OwnedT", bound=OwnedRow)


@dataclass(frozen=True, slots=True, kw_only=True)
class NewVolume:
    """A request for a volume. At most one of its four sources may be set.

    Attributes:
        id: empty to generate one.
        size_gib: None for the size of the source.
        type: name or id of the volume type; None for the source's or image's, or the default.
        zone: empty for any availability zone.
        source_id: the volume to clone.
        frozen_id: a temporary disk to clone instead of that volume's own.
        host: a host that must be able to export the volume.
        near: ids of volumes whose back end it must share.
        far: ids of volumes whose back end it must avoid.
        is_hidden: whether it is a server's own disk, which users and quotas do not see.
    """

    id: str = ""
    size_gib: int | None = None
    name: str | None = None
    description: str | None = None
    metadata: Mapping[str, str] = field(default_factory=dict)
    type: str | None = None
    zone: str = ""
    snapshot_id: str = ""
    source_id: str = ""
    backup_id: str = ""
    image: Image | None = None
    frozen_id: str = ""
    group_id: str = ""
    host: str = ""
    near: Sequence[str] = ()
    far: Sequence[str] = ()
    is_hidden: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class _Origin:
    """What a new volume inherits from its image, snapshot, source volume or backup."""

    size_gib: int = 0
    type_id: str = ""
    is_bootable: bool = False
    image_metadata: Mapping[str, str] = field(default_factory=dict)
    metadata: Mapping[str, str] = field(default_factory=dict)
    disk: DiskRow | None = None
    archive: Archive | None = None
    is_encrypted: bool = False


def get(tx: Transaction, volume_id: str) -> VolumeRow:
    """Return a volume that the caller can see; raises NotFoundError."""
    volume = tx.get(volumes, volume_id, KIND)
    if volume["is_hidden"] and tx.caller is not SYSTEM:
        raise NotFoundError(KIND, volume_id)
    return volume


def require(kind: str, row: OwnedT, action: str, *states: str) -> OwnedT:
    """Return a volume, snapshot, backup or group if its status is one of `states`.

    Raises:
        StateError: it has another status, or has no disk because only its status was reset.
    """
    if row["status"] not in states:
        raise StateError(
            kind,
            f"{kind.capitalize()} {row['id']} status must be {' or '.join(states)} to {action}, "
            f"but the current status is {row['status']}.",
        )
    if row.get("disk_id") == "":
        raise StateError(kind, f"{kind.capitalize()} {row['id']} was never created.")
    return row


def of_project(tx: Transaction) -> list[VolumeRow]:
    """Return the volumes of the caller's project, except the hidden ones."""
    mine = select(volumes).where(volumes.c.project_id == tx.caller.project_id)
    visible = mine.where(volumes.c.is_hidden.is_(False))
    return tx.rows(visible.order_by(volumes.c.created_at, volumes.c.id), VolumeRow)


def create(tx: Transaction, new: NewVolume) -> VolumeRow:
    """Start to create a volume in the caller's project.

    As in Cinder, a volume whose type matches no back end gets the status "error" and a message.

    Raises:
        NotFoundError: its source, type or group does not exist.
        InvalidError: its size or zone is invalid.
        TooLargeError: the project would exceed a quota.
        NoHostError: no back end can take it.
        UnmatchedTypeError: its type matches no back end, and its host is still starting.
    """
    origin = _origin(tx, new)
    kind = types.usable(tx, _type(tx, new, origin))
    size_gib = _size(new, origin)
    usage.check_size(tx, size_gib)
    if not new.is_hidden:
        usage.check(tx, kind["id"], volumes=1, gigabytes=size_gib)
    request = _request(tx, new, origin, kind, size_gib)
    volume = tx.create(
        volumes,
        id=new.id or tx.new_id(),
        name=new.name,
        description=new.description,
        status="error",
        size_gib=size_gib,
        metadata={**origin.metadata, **new.metadata},
        type_id=kind["id"],
        is_bootable=origin.is_bootable,
        is_hidden=new.is_hidden,
        image_metadata=dict(origin.image_metadata),
        snapshot_id=new.snapshot_id,
        source_id=new.source_id,
        group_id=new.group_id,
    )
    try:
        backend = backends.schedule(tx, request)
    except UnmatchedTypeError as error:
        if new.host and not backends.has_started(tx, new.host):
            raise  # the matching back end may not have reported yet, so the caller can wait
        messages.record_for_volume(tx, volume, "schedule allocate volume", str(error))
        return volume
    id_ = volume["id"]
    host = backends.live_member(tx, origin.disk["host"]) if origin.disk else backend.name
    _enqueue_creation(tx, host, _creation_task(tx, new, origin, volume, backend), volume)
    tx.change(volumes, id_, status="creating", disk_id=id_, host=host, zone=backend.zone)
    if new.backup_id:
        tx.change(backups, new.backup_id, status=RESTORING)
    metered.report(tx, volume)
    return volume | {"status": "creating", "disk_id": id_, "host": host, "zone": backend.zone}


def _type(tx: Transaction, new: NewVolume, origin: _Origin) -> VolumeTypeRow:
    inherited = tx.find(types.TABLE, origin.type_id)
    if origin.is_encrypted:
        if new.is_hidden:  # the compute service copies a disk only for an image
            raise InvalidError(NO_IMAGE.format(new.source_id))
        return inherited if inherited and not new.type else types.encrypted(tx, new.type)
    if new.type:
        return types.named(tx, new.type)
    if new.is_hidden:  # stays plain, or its server could be neither shelved nor snapshotted
        kind = inherited or types.named(tx, None)
        return types.first(tx) if kind["encryption"] else kind
    if new.image:
        return types.for_image(tx, new.image.metadata.get("cinder_img_volume_type", ""))
    if tx.encrypts_by_default and not new.group_id and inherited == types.first(tx):
        return types.encrypted(tx)
    return inherited or types.named(tx, None)


def _origin(tx: Transaction, new: NewVolume) -> _Origin:
    if new.image is not None:
        return _Origin(is_bootable=True, image_metadata=new.image.metadata)
    if new.snapshot_id:
        snapshot = tx.get(snapshots, new.snapshot_id, "Snapshot")
        require("snapshot", snapshot, "create a volume", "available")
        return _clone_origin(tx, tx.where(volumes, id=snapshot["volume_id"])[0], snapshot)
    if new.source_id:
        hidden_too = new.is_hidden  # the compute service is copying a server's own disk
        source = tx.get(volumes, new.source_id, KIND) if hidden_too else get(tx, new.source_id)
        require("volume", source, "be cloned", "available", "in-use")
        return _clone_origin(tx, source, source)
    if new.backup_id:
        backup = require("backup", tx.get(backups, new.backup_id, "Backup"), "restore", *COMPLETE)
        return _Origin(
            size_gib=backup["size_gib"],
            is_bootable=backup["is_bootable"],
            image_metadata=backup["image_metadata"],
            metadata=unmarked(backup["volume_metadata"]),
            is_encrypted=is_encrypted(backup),
            archive=archive_of(backup),
        )
    return _Origin()


def _clone_origin(tx: Transaction, volume: VolumeRow, disk: DiskRow) -> _Origin:
    return _Origin(
        size_gib=disk["size_gib"],
        type_id=volume["type_id"] or "",
        is_bootable=volume["is_bootable"],
        image_metadata=volume["image_metadata"],
        disk=disk,
        is_encrypted=types.is_encrypted(tx, volume),
    )


def _size(new: NewVolume, origin: _Origin) -> int:
    least = origin.size_gib
    size_gib = least if new.size_gib is None else new.size_gib
    if size_gib < 1:
        raise InvalidError("Invalid input received: volume size must be at least 1 GB.")
    if size_gib < least:
        kind = "snapshot" if new.snapshot_id else "backup" if new.backup_id else "source volume"
        raise InvalidError(
            f"Invalid input received: Volume size '{size_gib}'GB cannot be smaller than original "
            f"{kind} size {least}GB. They must be >= original {kind} size."
        )
    if new.image:
        new.image.check_fit(size_gib)
    return size_gib


def _request(
    tx: Transaction, new: NewVolume, origin: _Origin, kind: VolumeTypeRow, size_gib: int
) -> Request:
    known = backends.by_name(tx)
    if known and new.zone and new.zone not in {one.zone for one in known.values()}:
        raise InvalidError(f"Availability zone '{new.zone}' is invalid.")
    near = [get(tx, volume_id)["host"] for volume_id in new.near]
    far = [get(tx, volume_id)["host"] for volume_id in new.far]
    if origin.disk:
        near.append(origin.disk["host"])
    if new.group_id:
        group = tx.get(groups, new.group_id, "Group")
        if kind["id"] not in group["volume_types"]:
            raise InvalidError(f"Volume type {kind['id']} is not supported by group {group['id']}.")
        near.append(group["host"])
    data_bytes = new.image.size_bytes if new.image else 0
    is_copy = origin.disk and not known[origin.disk["host"]].shares_blocks
    return Request(
        size_bytes=size_gib * GIB,
        data_bytes=None if is_copy else data_bytes,
        specs=types.specs(kind),
        zone=new.zone,
        host=new.host,
        within={known[host].pool for host in near if host},
        outside={known[host].pool for host in far if host},
    )


def _creation_task(
    tx: Transaction, new: NewVolume, origin: _Origin, volume: VolumeRow, backend: Backend
) -> Task:
    encrypts = types.is_encrypted(tx, volume)
    disk: Json = {
        "disk_id": volume["id"],
        "size_bytes": volume["size_gib"] * GIB,
        "encrypts": encrypts,
    }
    if new.image:
        base = image_cache.ensure(tx, backend, new.image, volume["size_gib"])
        return Clone(**disk, source_id=base["id"])
    if origin.archive:
        return Restore(**disk, archive=origin.archive)
    if origin.disk:
        source_id = new.frozen_id or origin.disk["disk_id"]
        return Clone(**disk, source_id=source_id, rewrites=encrypts and not origin.is_encrypted)
    return Create(**disk)


def _enqueue_creation(tx: Transaction, host: str, task: Task, volume: VolumeRow) -> None:
    id_ = volume["id"]
    if not (isinstance(task, Clone) and task.rewrites):
        tasks.enqueue(tx, host, task, id_, Purpose.VOLUME)
        return
    # Rewriting is slow, and a task's source can be neither attached nor detached meanwhile.
    copy_id = tasks.temporary_clone(tx, host, volume | {"disk_id": task.source_id}, id_)
    tasks.enqueue(tx, host, task.model_copy(update={"source_id": copy_id}), id_, Purpose.VOLUME)
    tasks.enqueue(tx, host, Delete(disk_id=copy_id))


def is_encrypted(backup: BackupRow) -> bool:
    """Return whether a backup is of an encrypted volume."""
    return ENCRYPTED_BACKUP in backup["volume_metadata"]


def unmarked(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return a volume's metadata without `ENCRYPTED_BACKUP`."""
    return {key: value for key, value in metadata.items() if key != ENCRYPTED_BACKUP}


def archive_of(backup: BackupRow) -> Archive:
    """Return the location of a backup's data."""
    return Archive(project_id=backup["archive_project_id"], id=backup["archive_id"])


def data_bytes(backup: BackupRow) -> int:
    """Return the most bytes that restoring a backup writes."""
    return backup["object_count"] * CHUNK_BYTES


def extend(tx: Transaction, volume_id: str, size_gib: int, *, may_be_used: bool = True) -> None:
    """Extend a volume.

    Raises:
        InvalidError: its status does not allow it, or the new size is not larger.
        TooLargeError: the project would exceed a quota.
        NoHostError: its back end lacks the capacity.
    """
    states = ("available", "in-use") if may_be_used else ("available",)
    volume = require("volume", get(tx, volume_id), "extend", *states)
    more = size_gib - volume["size_gib"]
    if more <= 0:
        raise InvalidError(
            "Invalid input received: New size for extend must be greater than current size. "
            f"(current: {volume['size_gib']}, extended: {size_gib})."
        )
    usage.check_size(tx, size_gib)
    usage.check(tx, volume["type_id"], gigabytes=more)
    backends.check_capacity(tx, volume["host"], more * GIB, data_bytes=0)
    tx.change(volumes, volume_id, size_gib=size_gib)
    grow = Grow(disk_id=volume["disk_id"], size_bytes=size_gib * GIB)
    host = backends.live_member(tx, volume["host"])
    tasks.enqueue(tx, host, grow, volume_id, Purpose.EXTEND, size_gib=volume["size_gib"])
    metered.report(tx, {**volume, "size_gib": size_gib})


def has_snapshots(tx: Transaction, volume_id: str) -> bool:
    """Return whether a volume has snapshots."""
    query = select(snapshots.c.id).where(snapshots.c.volume_id == volume_id)
    return tx.row(query) is not None


def delete(
    tx: Transaction, volume_id: str, *, is_forced: bool = False, keeps_disk: bool = False
) -> None:
    """Delete a volume. Its back end deletes the disk once no earlier task needs it.

    Raises:
        InvalidError: the volume is in use or has snapshots, or its back end is frozen.
    """
    volume = get(tx, volume_id)
    attached = tx.where(attachments, volume_id=volume_id)
    is_attached = any(
        attachment["is_guarded"] or not 0 < attachment["deadline_ms"] <= tx.now_ms
        for attachment in attached
    )
    is_free = (
        volume["status"] in ("available", *FAILED) and not is_attached and not volume["group_id"]
    )
    if has_snapshots(tx, volume_id) or not (is_free or is_forced):
        raise StateError(
            "volume",
            "Volume status must be available or error or error_restoring or error_extending or "
            "error_managing and must not be migrating, attached, belong to a group, have "
            "snapshots, awaiting a transfer, or be disassociated from snapshots after volume "
            "transfer.",
        )
    if not is_forced and not volume["is_hidden"]:
        backends.check_thawed(tx, volume["host"])
    for attachment in attached:
        close(tx, volume, attachment)
    if not keeps_disk:
        tasks.delete_disk(tx, volume)
    tx.delete(transfers, transfers.c.volume_id == volume_id)
    tx.remove(volumes, volume_id)
    metered.report(tx, volume, is_gone=True)


def close(tx: Transaction, volume: VolumeRow, attachment: AttachmentRow) -> None:
    """Close an attachment's export, if it has one. Later tasks on the disk wait for that."""
    tasks.cancel_all(tx, attachment["id"])
    if attachment["is_served"]:
        task = Close(disk_id=volume["disk_id"], export_id=attachment["id"])
        tasks.enqueue(tx, backends.live_member(tx, backend_on(attachment["host"], volume)), task)


def backend_on(host: str, volume: VolumeRow) -> str:
    """Return the name of the back end that would export a volume on a host."""
    return f"{host}@{volume['host'].partition('@')[2]}"
