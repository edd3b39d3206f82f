"""Groups: volumes on one back end that are snapshotted, cloned and deleted together.

If the back end's clones share blocks, a group's snapshot or clone captures all volumes at the same
instant. Otherwise each volume is copied separately.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from atoll.failures import InvalidError
from volume import model
from volume.errors import StateError, UnmatchedTypeError
from volume.model import GroupRow, GroupSnapshotRow, VolumeRow, group_snapshots, groups
from volume.protocol import CloneTogether, Delete
from volume.service import backends, snapshots, tasks, types, usage, volumes
from volume.service.scheduler import CONSISTENT, Request, mismatch
from volume.service.transaction import Transaction
from volume.service.volumes import NewVolume, require

CONSISTENCY_TYPE = "default_cgsnapshot_type"
"""As in Cinder, consistency groups are the groups of this type."""


def get(tx: Transaction, group_id: str) -> GroupRow:
    """Return a group that the caller can see; raises NotFoundError."""
    return tx.get(groups, group_id, "Group")


def get_snapshot(tx: Transaction, snapshot_id: str) -> GroupSnapshotRow:
    """Return a group snapshot that the caller can see; raises NotFoundError."""
    return tx.get(group_snapshots, snapshot_id, "GroupSnapshot")


def consistency_type(tx: Transaction) -> str:
    """Return the id of the group type of consistency groups; empty until the first is created."""
    return next((one["id"] for one in tx.where(model.group_types, name=CONSISTENCY_TYPE)), "")


def create_consistent(
    tx: Transaction, volume_types: Sequence[str], zone: str, **names: Any
) -> GroupRow:
    """Create an empty consistency group; raises as `create`."""
    if not consistency_type(tx):
        tx.create(model.group_types, name=CONSISTENCY_TYPE, extra_specs={CONSISTENT: "<is> True"})
    return create(tx, CONSISTENCY_TYPE, volume_types, zone, **names)


def members(tx: Transaction, group_id: str) -> list[VolumeRow]:
    """Return the volumes of a group."""
    return tx.where(model.volumes, group_id=group_id)


def create(
    tx: Transaction, group_type: str, volume_types: Sequence[str], zone: str, **names: Any
) -> GroupRow:
    """Create an empty group.

    Raises:
        InvalidError: no back end matches all of the types.
        TooLargeError: the project would exceed its quota.
    """
    type_row = types.OF_GROUPS.named(tx, group_type)
    allowed = [types.named(tx, one) for one in volume_types]
    usage.check(tx, groups=1)
    specs = {
        key: value for one in (type_row, *allowed) for key, value in one["extra_specs"].items()
    }
    try:
        backend = backends.schedule(tx, Request(specs=specs, zone=zone))
    except UnmatchedTypeError as error:
        raise InvalidError(str(error)) from error
    if any(mismatch(backend, types.specs(one)) for one in allowed):
        raise InvalidError("The volume types of a group must fit the same back end.")
    return tx.create(
        groups,
        status="available",
        type_id=type_row["id"],
        volume_types=[one["id"] for one in allowed],
        host=backend.name,
        zone=backend.zone,
        **names,
    )


def clone(tx: Transaction, source_id: str, snapshot_id: str, **names: Any) -> GroupRow:
    """Start to create a group from a group or a group snapshot; raises as `volumes.create`."""
    id_ = tx.new_id()
    snapshot_rows = tx.where(model.snapshots, group_snapshot_id=snapshot_id) if snapshot_id else []
    if snapshot_id:
        origin = require("group snapshot", get_snapshot(tx, snapshot_id), "be cloned", "available")
        source, volume_rows = get(tx, origin["group_id"]), []
    else:
        source = require("group", get(tx, source_id), "be cloned", "available")
        volume_rows = members(tx, source_id)
    if not snapshot_rows and not volume_rows:
        raise StateError("group", "The source is empty. No group will be created.")
    usage.check(tx, groups=1)
    group = tx.create(
        groups,
        id=id_,
        status="creating",
        source_id=source_id,
        snapshot_id=snapshot_id,
        type_id=source["type_id"],
        volume_types=source["volume_types"],
        host=source["host"],
        zone=source["zone"],
        **names,
    )
    if snapshot_id:
        for row in snapshot_rows:
            volumes.create(tx, NewVolume(snapshot_id=row["id"], group_id=id_))
        return group
    with _frozen(tx, volume_rows, id_) as frozen:
        for volume_id, disk_id in frozen.items():
            volumes.create(tx, NewVolume(source_id=volume_id, frozen_id=disk_id, group_id=id_))
    return group


@contextmanager
def _frozen(
    tx: Transaction, parts: Sequence[VolumeRow], subject_id: str
) -> Iterator[dict[str, str]]:
    """Yield the disk to clone for each volume id: all from the same instant, if possible.

    Those disks are temporary clones, because a repeated task has to recreate all of them.
    """
    for one in parts:
        require("volume", one, "be cloned", "available", "in-use")
    host = backends.live_member(tx, parts[0]["host"])
    if not backends.get(tx, host).shares_blocks:
        yield {one["id"]: one["disk_id"] for one in parts}
        return
    frozen = {one["id"]: tx.new_id() for one in parts}
    sources = {frozen[one["id"]]: one["disk_id"] for one in parts}
    tasks.enqueue(tx, host, CloneTogether(sources=sources), subject_id)
    yield frozen
    for disk_id in sources:
        tasks.enqueue(tx, host, Delete(disk_id=disk_id))


def change(
    tx: Transaction, group_id: str, added: Collection[str], removed: Collection[str], **names: Any
) -> None:
    """Update a group's name and description, and add and remove volumes.

    Raises:
        InvalidError: a volume cannot be added or removed.
    """
    group = require("group", get(tx, group_id), "be updated", "available")
    pool = backends.get(tx, group["host"]).pool
    for id_ in removed:
        if volumes.get(tx, id_)["group_id"] != group_id or id_ in added:
            raise StateError("volume", f"Cannot remove volume {id_} from group {group_id}.")
        tx.change(model.volumes, id_, group_id="")
    for id_ in added:
        volume = require("volume", volumes.get(tx, id_), "join a group", "available", "in-use")
        for applies, reason in (
            (volume["group_id"] not in ("", group_id), "it is in another group"),
            (volume["project_id"] != group["project_id"], "it belongs to another project"),
            (volume["type_id"] not in group["volume_types"], "the group does not have its type"),
            (backends.get(tx, volume["host"]).pool != pool, "it is on another back end"),
        ):
            if applies:
                raise StateError("volume", f"Cannot add volume {id_} to the group: {reason}.")
        tx.change(model.volumes, id_, group_id=group_id)
    tx.change(groups, group_id, **names)


def delete(tx: Transaction, group_id: str, *, with_volumes: bool) -> None:
    """Delete a group.

    Raises:
        StateError: it has snapshots, or volumes that must be kept or cannot be deleted.
    """
    get(tx, group_id)
    if tx.where(group_snapshots, group_id=group_id):
        raise StateError("group", "Group has existing snapshots.")
    for volume in members(tx, group_id):
        if not with_volumes:
            raise StateError("group", "It still contains volumes. Delete it by force.")
        tx.change(model.volumes, volume["id"], group_id="")
        volumes.delete(tx, volume["id"])
    tx.remove(groups, group_id)


def snapshot(tx: Transaction, group_id: str, **names: Any) -> GroupSnapshotRow:
    """Start a snapshot of every volume in a group; raises as `snapshots.create`."""
    group = require("group", get(tx, group_id), "take a snapshot", "available")
    if not (parts := members(tx, group_id)):
        raise StateError("group", "Group is empty. No group snapshot will be created.")
    columns = {"group_id": group_id, "type_id": group["type_id"], "project_id": group["project_id"]}
    group_snapshot = tx.create(group_snapshots, status="creating", **columns, **names)
    with _frozen(tx, parts, group_snapshot["id"]) as frozen:
        for volume_id, disk_id in frozen.items():
            part = snapshots.create(tx, volume_id, is_forced=True, frozen_id=disk_id, **names)
            tx.change(model.snapshots, part["id"], group_snapshot_id=group_snapshot["id"])
    return group_snapshot


def delete_snapshot(tx: Transaction, snapshot_id: str) -> None:
    """Delete a group snapshot and its volume snapshots; raises as `snapshots.delete`."""
    require("group snapshot", get_snapshot(tx, snapshot_id), "be deleted", "available", "error")
    for part in tx.where(model.snapshots, group_snapshot_id=snapshot_id):
        snapshots.delete(tx, part["id"], is_forced=True)
    tx.remove(group_snapshots, snapshot_id)


def update_statuses(tx: Transaction) -> None:
    """Finish the creation of groups and group snapshots whose members are no longer "creating"."""
    for table, parts, key in (
        (groups, model.volumes, "group_id"),
        (group_snapshots, model.snapshots, "group_snapshot_id"),
    ):
        for row in tx.where(table, status="creating", deadline_ms=0):
            states = {one["status"] for one in tx.where(parts, **{key: row["id"]})}
            if "creating" not in states:
                tx.change(table, row["id"], status="error" if "error" in states else "available")
