"""Groups of volumes, and their snapshots. No back end replicates."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any, Literal

from pydantic import Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Closed, Id, Name, Named, Nothing, OptionalId, OptionalText
from volume.api.calls import action, charged, operation, told, transaction
from volume.api.listing import Lister, is_detailed
from volume.errors import StateError
from volume.service import groups, reconcile
from volume.service.transaction import Transaction

LISTER = Lister("groups", model.groups, ("name", "status"), ("list_volume",))
SNAPSHOTS = Lister("group_snapshots", model.group_snapshots, ("name", "status", "group_id"))
SAME = ("id", "name", "description", "status", "created_at")


class NewGroup(Named):
    """A new group."""

    group_type: Name
    volume_types: Annotated[list[Name], Field(min_length=1, max_length=100)]
    availability_zone: OptionalText = None


class GroupSource(Named):
    """What a new group is a clone of."""

    source_group_id: OptionalId = None
    group_snapshot_id: OptionalId = None


class GroupChanges(Named):
    """Changes of a group; ids are separated by commas."""

    add_volumes: str | None = None
    remove_volumes: str | None = None


class GroupDeletion(Closed):
    """Whether a group's volumes are deleted with it."""

    with_volumes: bool = Field(default=False, alias="delete-volumes")


class GroupStatus(Closed):
    """A state that an administrator gives."""

    status: Literal["creating", "available", "in-use", "deleting", "error", "error_deleting"]


class NewGroupSnapshot(Named):
    """A new snapshot of a group."""

    group_id: Id


def brief(row: Json) -> Json:
    """Return a group or its snapshot as short listings have it."""
    return {"id": row["id"], "name": row["name"]}


def _show(tx: Transaction, call: Call[Any], row: Json) -> Json:
    shown = {
        **{name: row[name] for name in (*SAME, "volume_types")},
        "availability_zone": row["zone"],
        "group_type": row["type_id"],
        **call.since(14, group_snapshot_id=row["snapshot_id"] or None),
        **call.since(14, source_group_id=row["source_id"] or None),
        **call.since(38, replication_status="disabled"),
        **call.since(58, project_id=row["project_id"]),
    }
    if call.at_least(25) and call.query.flag("list_volume"):
        shown["volumes"] = [one["id"] for one in groups.members(tx, row["id"])]
    return shown


def _show_snapshot(call: Call[Any], row: Json) -> Json:
    shown = {name: row[name] for name in (*SAME, "group_id")} | {"group_type_id": row["type_id"]}
    return shown | call.since(58, project_id=row["project_id"])


@transaction
def list_groups(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List groups."""
    return LISTER.answer(tx, call, partial(_show, tx, call) if is_detailed(call) else brief)


@charged()
def create_group(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create an empty group."""
    asked: NewGroup = told(call)
    zone = asked.availability_zone or ""
    row = groups.create(tx, asked.group_type, asked.volume_types, zone, **asked.names())
    return {"group": brief(row)}


@charged()
def clone_group(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create a group from another one, or from a group's snapshot."""
    call.require("volume:create_volume")
    asked: GroupSource = told(call)
    source_id, snapshot_id = asked.source_group_id or "", asked.group_snapshot_id or ""
    if bool(source_id) == bool(snapshot_id):
        raise InvalidError("Either 'group_snapshot_id' or 'source_group_id' must be provided.")
    return {"group": brief(groups.clone(tx, source_id, snapshot_id, **asked.names()))}


@transaction
def get_group(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a group."""
    return {"group": _show(tx, call, groups.get(tx, call.path["group_id"]))}


@transaction
def update_group(tx: Transaction, call: Call[Any]) -> None:
    """Rename a group, or add and remove volumes."""
    change(tx, call.path["group_id"], told(call))


def change(tx: Transaction, group_id: str, asked: GroupChanges) -> None:
    """Do what a request asks; raises as `groups.change`."""
    if not asked.model_dump(exclude_none=True):
        raise InvalidError("Name, description, add_volumes and remove_volumes are all empty.")
    joining, leaving = (
        set((ids or "").replace(",", " ").split())
        for ids in (asked.add_volumes, asked.remove_volumes)
    )
    names = {name: value for name, value in asked.names().items() if value is not None}
    groups.change(tx, group_id, joining, leaving, **names)


@transaction
def delete_group(tx: Transaction, call: Call[Any]) -> None:
    """Delete a group."""
    groups.delete(tx, call.path["group_id"], with_volumes=told(call).with_volumes)


@transaction
def reset_group(tx: Transaction, call: Call[Any]) -> None:
    """Set the state of a group by hand."""
    reconcile.reset(tx, model.groups, groups.get(tx, call.path["group_id"]), told(call).status)


@transaction
def refuse_replication(tx: Transaction, call: Call[Any]) -> None:
    """Refuse, as for any group whose type is not replicated."""
    group = groups.get(tx, call.path["group_id"])
    raise StateError("group type", f"Group {group['id']} does not support replication.")


@transaction
def list_snapshots(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the snapshots of groups."""
    show = partial(_show_snapshot, call) if is_detailed(call) else brief
    return SNAPSHOTS.answer(tx, call, show)


@charged(model.groups, "group_id")
def create_snapshot(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create a snapshot of each volume of a group."""
    call.require("volume:create_snapshot")
    row = groups.snapshot(tx, told(call).group_id, **told(call).names())
    return {"group_snapshot": brief(row) | {"group_type_id": row["type_id"]}}


@transaction
def get_snapshot(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a snapshot of a group."""
    row = groups.get_snapshot(tx, call.path["group_snapshot_id"])
    return {"group_snapshot": _show_snapshot(call, row)}


@transaction
def delete_snapshot(tx: Transaction, call: Call[None]) -> None:
    """Delete a snapshot of a group."""
    groups.delete_snapshot(tx, call.path["group_snapshot_id"])


@transaction
def reset_snapshot(tx: Transaction, call: Call[Any]) -> None:
    """Set the state of a group's snapshot by hand."""
    row = groups.get_snapshot(tx, call.path["group_snapshot_id"])
    reconcile.reset(tx, model.group_snapshots, row, told(call).status)


_ONE, _SNAPSHOT, _MAY = "groups/{group_id}", "group_snapshots/{group_snapshot_id}", "update_group"
_REPLICATION = (
    "enable_replication",
    "disable_replication",
    "failover_replication",
    "list_replication_targets",
)
_NEW_SNAPSHOT = enclosed("group_snapshot", NewGroupSnapshot)
ROUTES = (
    operation("GET groups", list_groups, "get_group", since=13),
    operation("GET groups/detail", list_groups, "get_group", since=13),
    operation("POST groups", create_group, _MAY, enclosed("group", NewGroup), 202, since=13),
    action("groups", "create-from-src", clone_group, _MAY, GroupSource, since=14),
    operation(f"GET {_ONE}", get_group, "get_group", since=13),
    operation(f"PUT {_ONE}", update_group, _MAY, enclosed("group", GroupChanges), 202, since=13),
    action(_ONE, "delete", delete_group, _MAY, GroupDeletion, since=13),
    action(_ONE, "reset_status", reset_group, "reset_status", GroupStatus, since=20),
    *(action(_ONE, name, refuse_replication, _MAY, Nothing, since=38) for name in _REPLICATION),
    operation("GET group_snapshots", list_snapshots, "get_group", since=14),
    operation("GET group_snapshots/detail", list_snapshots, "get_group", since=14),
    operation("POST group_snapshots", create_snapshot, _MAY, _NEW_SNAPSHOT, 202, since=14),
    operation(f"GET {_SNAPSHOT}", get_snapshot, "get_group", since=14),
    operation(f"DELETE {_SNAPSHOT}", delete_snapshot, _MAY, status=202, since=14),
    action(_SNAPSHOT, "reset_status", reset_snapshot, "reset_status", GroupStatus, since=19),
)
