"""Groups: volumes on one back end that are snapshotted, cloned and deleted together.

Where clones share blocks, a group's snapshot or clone shows one moment. Elsewhere each volume is
copied by itself.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from atoll.failures import InvalidError
from atoll.json_types import Json
from volume import model
from volume.errors import StateError, UnfitTypeError
from volume.model import group_snapshots, groups
from volume.protocol import CloneTogether, End
from volume.service import backends, snapshots, tasks, types, usage, volumes
from volume.service.scheduler import CONSISTENT, Request, mismatch
from volume.service.transaction import Transaction
from volume.service.volumes import NewVolume, require

CONSISTENCY_TYPE = "default_cgsnapshot_type"
"""As in Cinder, consistency groups are the groups of this type."""


def get(tx: Transaction, group_id: str) -> Json:
    """Return a group that the caller sees; raises MissingError if there is none."""
    return tx.get(groups, group_id, "Group")


def get_snapshot(tx: Transaction, snapshot_id: str) -> Json:
    """Return a group's snapshot that the caller sees; raises MissingError if there is none."""
    return tx.get(group_snapshots, snapshot_id, "GroupSnapshot")


def consistency_type(tx: Transaction) -> str:
    """Return the id of the type of consistency groups; nothing before the first one is made."""
    return next((one["id"] for one in tx.where(model.group_types, name=CONSISTENCY_TYPE)), "")


def create_consistent(
    tx: Transaction, volume_types: Sequence[str], zone: str, **names: Any
) -> Json:
    """Make an empty consistency group; raises as `create`."""
    if not consistency_type(tx):
        tx.create(model.group_types, name=CONSISTENCY_TYPE, extra_specs={CONSISTENT: "<is> True"})
    return create(tx, CONSISTENCY_TYPE, volume_types, zone, **names)


def members(tx: Transaction, group_id: str) -> list[Json]:
    """Return the volumes of a group."""
    return tx.where(model.volumes, group_id=group_id)


def create(
    tx: Transaction, group_type: str, volume_types: Sequence[str], zone: str, **names: Any
) -> Json:
    """Make an empty group.

    Raises:
        MissingError: there is no such type.
        InvalidError: no back end fits all of the types.
        TooLargeError: the project may have no more.
    """
    kind = types.OF_GROUPS.named(tx, group_type)
    allowed = [types.named(tx, one) for one in volume_types]
    usage.check(tx, groups=1)
    specs = {key: value for one in (kind, *allowed) for key, value in one["extra_specs"].items()}
    try:
        backend = backends.place(tx, Request(specs=specs, zone=zone))
    except UnfitTypeError as error:
        raise InvalidError(str(error)) from error
    if any(mismatch(backend, one["extra_specs"]) for one in allowed):
        raise InvalidError("The volume types of a group must fit the same back end.")
    return tx.create(
        groups,
        status="available",
        type_id=kind["id"],
        volume_types=[one["id"] for one in allowed],
        host=backend.name,
        zone=backend.zone,
        **names,
    )


def clone(tx: Transaction, source_id: str, snapshot_id: str, **names: Any) -> Json:
    """Begin to make a group of another one, or of a snapshot; raises as `volumes.create`."""
    id_ = tx.new_id()
    if snapshot_id:
        taken = require("group snapshot", get_snapshot(tx, snapshot_id), "be cloned", "available")
        source = get(tx, taken["group_id"])
        parts = tx.where(model.snapshots, group_snapshot_id=snapshot_id)
    else:
        source = require("group", get(tx, source_id), "be cloned", "available")
        parts = members(tx, source_id)
    if not parts:
        raise StateError("group", "The source is empty. No group will be created.")
    usage.check(tx, groups=1)
    same = {name: source[name] for name in ("type_id", "volume_types", "host", "zone")}
    origin = {"source_id": source_id, "snapshot_id": snapshot_id}
    group = tx.create(groups, id=id_, status="creating", **origin, **same, **names)
    if snapshot_id:
        for one in parts:
            volumes.create(tx, NewVolume(snapshot_id=one["id"], group_id=id_))
        return group
    with _frozen(tx, parts, id_) as frozen:
        for volume_id, disk_id in frozen.items():
            volumes.create(tx, NewVolume(source_id=volume_id, frozen_id=disk_id, group_id=id_))
    return group


@contextmanager
def _frozen(tx: Transaction, parts: Sequence[Json], subject_id: str) -> Iterator[dict[str, str]]:
    """Yield the disk to clone for each volume: all of one moment, if their back end can do that.

    These are scratch disks, because an order that is repeated has to make all of them anew.
    """
    for one in parts:
        require("volume", one, "be cloned", "available", "in-use")
    host = backends.worker(tx, parts[0]["host"])
    if not backends.get(tx, host).shares_blocks:
        yield {one["id"]: one["disk_id"] for one in parts}
        return
    frozen = {one["id"]: tx.new_id() for one in parts}
    sources = {frozen[one["id"]]: one["disk_id"] for one in parts}
    tasks.give(tx, host, CloneTogether(sources=sources), subject_id)
    yield frozen
    for disk_id in sources:
        tasks.give(tx, host, End(disk_id=disk_id))


def change(
    tx: Transaction, group_id: str, added: Collection[str], removed: Collection[str], **names: Any
) -> None:
    """Rename a group, and let volumes join and leave it.

    Raises:
        MissingError: there is no such group or volume.
        InvalidError: a volume cannot.
    """
    group = require("group", get(tx, group_id), "be updated", "available")
    pool = backends.get(tx, group["host"]).pool
    for id_ in removed:
        if volumes.get(tx, id_)["group_id"] != group_id or id_ in added:
            raise StateError("volume", f"Cannot remove volume {id_} from group {group_id}.")
        tx.change(model.volumes, id_, group_id="")
    for id_ in added:
        volume = require("volume", volumes.get(tx, id_), "join a group", "available", "in-use")
        for is_so, reason in (
            (volume["group_id"] not in ("", group_id), "it is in another group"),
            (volume["project_id"] != group["project_id"], "it belongs to another project"),
            (volume["type_id"] not in group["volume_types"], "the group does not have its type"),
            (backends.get(tx, volume["host"]).pool != pool, "it is on another back end"),
        ):
            if is_so:
                raise StateError("volume", f"Cannot add volume {id_} to the group: {reason}.")
        tx.change(model.volumes, id_, group_id=group_id)
    tx.change(groups, group_id, **names)


def delete(tx: Transaction, group_id: str, *, with_volumes: bool) -> None:
    """Delete a group.

    Raises:
        MissingError: there is none.
        StateError: it has snapshots, or volumes that are to stay or cannot go.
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


def snapshot(tx: Transaction, group_id: str, **names: Any) -> Json:
    """Begin to make a snapshot of each volume of a group; raises as `snapshots.create`."""
    group = require("group", get(tx, group_id), "take a snapshot", "available")
    if not (parts := members(tx, group_id)):
        raise StateError("group", "Group is empty. No group snapshot will be created.")
    told = {"group_id": group_id, "type_id": group["type_id"], "project_id": group["project_id"]}
    made = tx.create(group_snapshots, status="creating", **told, **names)
    with _frozen(tx, parts, made["id"]) as frozen:
        for volume_id, disk_id in frozen.items():
            part = snapshots.create(tx, volume_id, is_forced=True, frozen_id=disk_id, **names)
            tx.change(model.snapshots, part["id"], group_snapshot_id=made["id"])
    return made


def delete_snapshot(tx: Transaction, snapshot_id: str) -> None:
    """Delete a group's snapshot with its parts; raises as `snapshots.delete`."""
    require("group snapshot", get_snapshot(tx, snapshot_id), "be deleted", "available", "error")
    for part in tx.where(model.snapshots, group_snapshot_id=snapshot_id):
        snapshots.delete(tx, part["id"], is_forced=True)
    tx.remove(group_snapshots, snapshot_id)


def settle(tx: Transaction) -> None:
    """End the state "creating" of groups and their snapshots once no part has it."""
    for table, parts, key in (
        (groups, model.volumes, "group_id"),
        (group_snapshots, model.snapshots, "group_snapshot_id"),
    ):
        for row in tx.where(table, status="creating", deadline_ms=0):
            states = {one["status"] for one in tx.where(parts, **{key: row["id"]})}
            if "creating" not in states:
                tx.change(table, row["id"], status="error" if "error" in states else "available")
