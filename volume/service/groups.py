"""Groups: volumes on one back end that are snapshotted, cloned and deleted together.

Where clones share blocks, a group's snapshot or clone shows one moment. Elsewhere each volume is
copied by itself.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from atoll.failures import InvalidError
from volume import model
from volume.errors import StateError, UnfitTypeError
from volume.model import group_snapshots, groups
from volume.scheduler import CONSISTENT, Request, mismatch
from volume.service import backends, orders, snapshots, types, usage, volumes
from volume.service.volumes import NewVolume, require
from volume.service.work import Ref, Work
from volume.wanted import CloneTogether, End

CONSISTENCY_TYPE = "default_cgsnapshot_type"
"""As in Cinder, consistency groups are the groups of this type."""


def get(work: Work, group_id: str) -> Ref:
    """Return a group that the caller sees; raises MissingError if there is none."""
    return work.get(groups, group_id, "Group")


def get_snapshot(work: Work, snapshot_id: str) -> Ref:
    """Return a group's snapshot that the caller sees; raises MissingError if there is none."""
    return work.get(group_snapshots, snapshot_id, "GroupSnapshot")


def consistency_type(work: Work) -> str:
    """Return the id of the type of consistency groups; nothing before the first one is made."""
    return next((one["id"] for one in work.where(model.group_types, name=CONSISTENCY_TYPE)), "")


def create_consistent(work: Work, volume_types: Sequence[str], zone: str, **names: Any) -> Ref:
    """Make an empty consistency group; raises as `create`."""
    if not consistency_type(work):
        work.create(model.group_types, name=CONSISTENCY_TYPE, extra_specs={CONSISTENT: "<is> True"})
    return create(work, CONSISTENCY_TYPE, volume_types, zone, **names)


def members(work: Work, group_id: str) -> list[Ref]:
    """Return the volumes of a group."""
    return work.where(model.volumes, group_id=group_id)


def create(
    work: Work, group_type: str, volume_types: Sequence[str], zone: str, **names: Any
) -> Ref:
    """Make an empty group.

    Raises:
        MissingError: there is no such type.
        InvalidError: no back end fits all of the types.
        TooLargeError: the project may have no more.
    """
    kind = types.OF_GROUPS.named(work, group_type)
    allowed = [types.named(work, one) for one in volume_types]
    usage.check(work, groups=1)
    specs = {key: value for one in (kind, *allowed) for key, value in one["extra_specs"].items()}
    try:
        backend = backends.place(work, Request(specs=specs, zone=zone))
    except UnfitTypeError as error:
        raise InvalidError(str(error)) from error
    if any(mismatch(backend, one["extra_specs"]) for one in allowed):
        raise InvalidError("The volume types of a group must fit the same back end.")
    return work.create(
        groups,
        status="available",
        type_id=kind["id"],
        volume_types=[one["id"] for one in allowed],
        host=backend.name,
        zone=backend.zone,
        **names,
    )


def clone(work: Work, source_id: str, snapshot_id: str, **names: Any) -> Ref:
    """Begin to make a group of another one, or of a snapshot; raises as `volumes.create`."""
    id_ = work.new_id()
    if snapshot_id:
        taken = require("group snapshot", get_snapshot(work, snapshot_id), "be cloned", "available")
        source = get(work, taken["group_id"])
        parts = work.where(model.snapshots, group_snapshot_id=snapshot_id)
    else:
        source = require("group", get(work, source_id), "be cloned", "available")
        parts = members(work, source_id)
    if not parts:
        raise StateError("group", "The source is empty. No group will be created.")
    usage.check(work, groups=1)
    same = {name: source[name] for name in ("type_id", "volume_types", "host", "zone")}
    origin = {"source_id": source_id, "snapshot_id": snapshot_id}
    group = work.create(groups, id=id_, status="creating", **origin, **same, **names)
    if snapshot_id:
        for one in parts:
            volumes.create(work, NewVolume(snapshot_id=one["id"], group_id=id_))
        return group
    with _frozen(work, parts, id_) as frozen:
        for volume_id, disk_id in frozen.items():
            volumes.create(work, NewVolume(source_id=volume_id, frozen_id=disk_id, group_id=id_))
    return group


@contextmanager
def _frozen(work: Work, parts: Sequence[Ref], subject_id: str) -> Iterator[dict[str, str]]:
    """Yield the disk to clone for each volume: all of one moment, if their back end can do that.

    These are scratch disks, because an order that is repeated has to make all of them anew.
    """
    for one in parts:
        require("volume", one, "be cloned", "available", "in-use")
    host = backends.worker(work, parts[0]["host"])
    if not backends.get(work, host).shares_blocks:
        yield {one["id"]: one["disk_id"] for one in parts}
        return
    frozen = {one["id"]: work.new_id() for one in parts}
    sources = {frozen[one["id"]]: one["disk_id"] for one in parts}
    orders.give(work, host, CloneTogether(sources=sources), subject_id)
    yield frozen
    for disk_id in sources:
        orders.give(work, host, End(disk_id=disk_id))


def change(
    work: Work, group_id: str, added: Collection[str], removed: Collection[str], **names: Any
) -> None:
    """Rename a group, and let volumes join and leave it.

    Raises:
        MissingError: there is no such group or volume.
        InvalidError: a volume cannot.
    """
    group = require("group", get(work, group_id), "be updated", "available")
    pool = backends.get(work, group["host"]).pool
    for id_ in removed:
        if volumes.get(work, id_)["group_id"] != group_id or id_ in added:
            raise StateError("volume", f"Cannot remove volume {id_} from group {group_id}.")
        work.change(model.volumes, id_, group_id="")
    for id_ in added:
        volume = require("volume", volumes.get(work, id_), "join a group", "available", "in-use")
        for is_so, reason in (
            (volume["group_id"] not in ("", group_id), "it is in another group"),
            (volume["project_id"] != group["project_id"], "it belongs to another project"),
            (volume["type_id"] not in group["volume_types"], "the group does not have its type"),
            (backends.get(work, volume["host"]).pool != pool, "it is on another back end"),
        ):
            if is_so:
                raise StateError("volume", f"Cannot add volume {id_} to the group: {reason}.")
        work.change(model.volumes, id_, group_id=group_id)
    work.change(groups, group_id, **names)


def delete(work: Work, group_id: str, *, with_volumes: bool) -> None:
    """Delete a group.

    Raises:
        MissingError: there is none.
        StateError: it has snapshots, or volumes that are to stay or cannot go.
    """
    get(work, group_id)
    if work.where(group_snapshots, group_id=group_id):
        raise StateError("group", "Group has existing snapshots.")
    for volume in members(work, group_id):
        if not with_volumes:
            raise StateError("group", "It still contains volumes. Delete it by force.")
        work.change(model.volumes, volume["id"], group_id="")
        volumes.delete(work, volume["id"])
    work.remove(groups, group_id)


def snapshot(work: Work, group_id: str, **names: Any) -> Ref:
    """Begin to make a snapshot of each volume of a group; raises as `snapshots.create`."""
    group = require("group", get(work, group_id), "take a snapshot", "available")
    if not (parts := members(work, group_id)):
        raise StateError("group", "Group is empty. No group snapshot will be created.")
    told = {"group_id": group_id, "type_id": group["type_id"], "project_id": group["project_id"]}
    made = work.create(group_snapshots, status="creating", **told, **names)
    with _frozen(work, parts, made["id"]) as frozen:
        for volume_id, disk_id in frozen.items():
            part = snapshots.create(work, volume_id, is_forced=True, frozen_id=disk_id, **names)
            work.change(model.snapshots, part["id"], group_snapshot_id=made["id"])
    return made


def delete_snapshot(work: Work, snapshot_id: str) -> None:
    """Delete a group's snapshot with its parts; raises as `snapshots.delete`."""
    require("group snapshot", get_snapshot(work, snapshot_id), "be deleted", "available", "error")
    for part in work.where(model.snapshots, group_snapshot_id=snapshot_id):
        snapshots.delete(work, part["id"], is_forced=True)
    work.remove(group_snapshots, snapshot_id)


def settle(work: Work) -> None:
    """End the state "creating" of groups and their snapshots once no part has it."""
    for table, parts, key in (
        (groups, model.volumes, "group_id"),
        (group_snapshots, model.snapshots, "group_snapshot_id"),
    ):
        for row in work.where(table, status="creating", deadline_ms=0):
            states = {one["status"] for one in work.where(parts, **{key: row["id"]})}
            if "creating" not in states:
                work.change(table, row["id"], status="error" if "error" in states else "available")
