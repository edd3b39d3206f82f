"""Volumes: created, extended and deleted.

A new volume waits for its back end. Extending and deleting are done when the transaction commits,
and the back end follows before it does anything else with the disk.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from sqlalchemy import select

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM
from storage.volume.backups import CHUNK_BYTES
from volume.clients.images import Image
from volume.errors import MissingError, StateError, UnfitTypeError
from volume.model import attachments, backups, groups, snapshots, transfers, volumes
from volume.protocol import GIB, Archive, Clone, Close, Create, Grow, Order, Restore
from volume.service import backends, image_cache, messages, metered, tasks, types, usage
from volume.service.scheduler import Backend, Request
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

KIND = "Volume"
FAILED = ("error", "error_restoring", "error_extending", "error_deleting")


@dataclass(frozen=True, slots=True, kw_only=True)
class NewVolume:
    """A volume that is asked for.

    Attributes:
        id: that it is to have; empty for any.
        size_gib: of it; None for that of its source.
        name: for people.
        description: for people.
        metadata: for people and programs.
        type: name or id of its type; None for that of its source, or the default.
        zone: that it is to be in; empty for any.
        snapshot_id: that it begins with, or
        source_id: the volume that it begins with, or
        backup_id: that it begins with, or
        image: that it begins with.
        frozen_id: a disk that stands in for that of the source volume.
        group_id: that it joins.
        host: that must be able to serve it.
        near: ids of volumes that it must share a back end with.
        far: ids of volumes that it must not.
        is_hidden: whether it is a server's own, which counts as a part of that.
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


def get(tx: Transaction, volume_id: str) -> Json:
    """Return a volume that the caller sees.

    Raises:
        MissingError: there is none.
    """
    found = tx.get(volumes, volume_id, KIND)
    if found["is_hidden"] and tx.caller is not SYSTEM:
        raise MissingError(KIND, volume_id)
    return found


def require(kind: str, row: Json, doing: str, *states: str) -> Json:
    """Return a volume, snapshot, backup or group that is in one of some states.

    Raises:
        StateError: it is not, or its state was reset although it has no disk.
    """
    if row["status"] not in states:
        raise StateError(
            kind,
            f"{kind.capitalize()} {row['id']} status must be {' or '.join(states)} to {doing}, but "
            f"the current status is {row['status']}.",
        )
    if row.get("disk_id") == "":
        raise StateError(kind, f"{kind.capitalize()} {row['id']} was never created.")
    return row


def of_project(tx: Transaction) -> list[Json]:
    """Return the volumes of the caller's project, without those that are parts of servers."""
    mine = select(volumes).where(volumes.c.project_id == tx.caller.project_id)
    shown = mine.where(volumes.c.is_hidden.is_(False))
    return tx.rows(shown.order_by(volumes.c.created_at, volumes.c.id))


def create(tx: Transaction, new: NewVolume) -> Json:
    """Begin to make a volume for the caller's project.

    As in Cinder, one whose type fits no back end is in state "error", with a message.

    Raises:
        MissingError: its source, type or group is not there.
        InvalidError: its size or zone cannot be.
        TooLargeError: the project may have no more.
        NoHostError: no back end has room for it.
    """
    origin = _origin(tx, new)
    inherited = None if new.type else tx.find(types.TABLE, origin.get("type_id", ""))
    kind = types.usable(inherited or types.named(tx, new.type))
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
        metadata={**origin.get("volume_metadata", {}), **new.metadata},
        type_id=kind["id"],
        is_bootable=origin.get("is_bootable", False),
        is_hidden=new.is_hidden,
        image_metadata=origin.get("image_metadata", {}),
        snapshot_id=new.snapshot_id,
        source_id=new.source_id,
        group_id=new.group_id,
    )
    try:
        backend = backends.place(tx, request)
    except UnfitTypeError as error:
        messages.tell(tx, "VOLUME", volume, "schedule allocate volume", str(error))
        return volume
    id_ = volume["id"]
    host = backends.worker(tx, origin["host"]) if "disk_id" in origin else backend.name
    tasks.give(tx, host, _order(tx, new, origin, volume, backend), id_, Purpose.VOLUME)
    placed = {"status": "creating", "disk_id": id_, "host": host, "zone": backend.zone}
    tx.change(volumes, id_, **placed)
    metered.tell(tx, volume)
    return volume | placed


def _origin(tx: Transaction, new: NewVolume) -> Json:
    """Return what a new volume takes from its source."""
    if new.image is not None:
        return {"is_bootable": True, "image_metadata": dict(new.image.facts)}
    if new.snapshot_id:
        snapshot = tx.get(snapshots, new.snapshot_id, "Snapshot")
        require("snapshot", snapshot, "create a volume", "available")
        return {**tx.where(volumes, id=snapshot["volume_id"])[0], **snapshot}
    if new.source_id:
        hidden_too = new.is_hidden  # another service copies a server's own
        source = tx.get(volumes, new.source_id, KIND) if hidden_too else get(tx, new.source_id)
        return require("volume", source, "be cloned", "available", "in-use")
    if new.backup_id:
        return require("backup", tx.get(backups, new.backup_id, "Backup"), "restore", "available")
    return {}


def _size(new: NewVolume, origin: Json) -> int:
    least: int = origin.get("size_gib", 0)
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


def _request(tx: Transaction, new: NewVolume, origin: Json, kind: Json, size_gib: int) -> Request:
    known = backends.known(tx)
    if known and new.zone and new.zone not in {one.zone for one in known.values()}:
        raise InvalidError(f"Availability zone '{new.zone}' is invalid.")
    near = [origin, *(get(tx, one) for one in new.near)]
    far = [get(tx, one) for one in new.far]
    if new.group_id:
        group = tx.get(groups, new.group_id, "Group")
        if kind["id"] not in group["volume_types"]:
            raise InvalidError(f"Volume type {kind['id']} is not supported by group {group['id']}.")
        near.append(group)
    return Request(
        size_bytes=size_gib * GIB,
        specs=kind["extra_specs"],
        zone=new.zone,
        host=new.host,
        within={known[one["host"]].pool for one in near if one.get("host")},
        outside={known[one["host"]].pool for one in far if one["host"]},
    )


def _order(tx: Transaction, new: NewVolume, origin: Json, volume: Json, backend: Backend) -> Order:
    disk = {"disk_id": volume["id"], "size_bytes": volume["size_gib"] * GIB}
    if new.image:
        base = image_cache.ensure(tx, backend, new.image, volume["size_gib"])
        return Clone(**disk, source_id=base["id"])
    if new.backup_id:
        return Restore(**disk, archive=archive_of(origin))
    return Clone(**disk, source_id=new.frozen_id or origin["disk_id"]) if origin else Create(**disk)


def archive_of(backup: Json) -> Archive:
    """Return where a backup lies."""
    return Archive(project_id=backup["archive_project_id"], id=backup["archive_id"])


def data_bytes(backup: Json) -> int:
    """Return how much restoring a backup writes, at most."""
    return int(backup["object_count"]) * CHUNK_BYTES


def extend(tx: Transaction, volume_id: str, size_gib: int, *, may_be_used: bool = True) -> None:
    """Let a volume grow.

    Raises:
        MissingError: there is none.
        InvalidError: it is busy, or as large already.
        TooLargeError: the project may have no more.
        NoHostError: its back end has no room.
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
    backends.check_room(tx, volume["host"], more * GIB)
    tx.change(volumes, volume_id, size_gib=size_gib)
    grow = Grow(disk_id=volume["disk_id"], size_bytes=size_gib * GIB)
    host = backends.worker(tx, volume["host"])
    tasks.give(tx, host, grow, volume_id, Purpose.EXTEND, size_gib=volume["size_gib"])
    metered.tell(tx, {**volume, "size_gib": size_gib})


def has_snapshots(tx: Transaction, volume_id: str) -> bool:
    """Return whether a volume has snapshots."""
    of_it = select(snapshots.c.id).where(snapshots.c.volume_id == volume_id)
    return tx.row(of_it) is not None


def delete(
    tx: Transaction, volume_id: str, *, is_forced: bool = False, keeps_disk: bool = False
) -> None:
    """Delete a volume; its back end removes the disk as soon as nobody needs that.

    Raises:
        MissingError: there is none.
        InvalidError: it is in use, has snapshots, or its back end is frozen.
    """
    volume = get(tx, volume_id)
    held = tx.where(attachments, volume_id=volume_id)
    is_held = any(one["is_guarded"] or not 0 < one["deadline_ms"] <= tx.now_ms for one in held)
    is_free = volume["status"] in ("available", *FAILED) and not is_held and not volume["group_id"]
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
    for one in held:
        close(tx, volume, one)
    if not keeps_disk:
        tasks.end_disk(tx, volume)
    tx.remove(transfers, *(one["id"] for one in tx.where(transfers, volume_id=volume_id)))
    tx.remove(volumes, volume_id)
    metered.tell(tx, volume, is_gone=True)


def close(tx: Transaction, volume: Json, attachment: Json) -> None:
    """End the export of an attachment, if it has one; until it is gone nobody gets the disk."""
    tasks.withdraw(tx, attachment["id"])
    if attachment["is_served"]:
        order = Close(disk_id=volume["disk_id"], export_id=attachment["id"])
        tasks.give(tx, backends.worker(tx, backend_on(attachment["host"], volume)), order)


def backend_on(host: str, volume: Json) -> str:
    """Return the name of the back end that would serve a volume on a host."""
    return f"{host}@{volume['host'].partition('@')[2]}"
