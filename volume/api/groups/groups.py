"""The API of volume groups and group snapshots. Replication is not supported."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any, Literal

from pydantic import Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Closed, Id, Name, Named, Nothing, OptionalId, OptionalText
from volume.api.calls import action, body_of, charged, operation, pick, transaction
from volume.api.listing import Lister, is_detailed
from volume.errors import StateError
from volume.model import GroupRow, GroupSnapshotRow, OwnedRow
from volume.service import groups, reconcile
from volume.service.transaction import Transaction

_FOR_ADMINS = ("description", "user_id", "group_type_id")
LISTER = Lister(
    "groups",
    model.groups,
    ("name", "status"),
    also=("list_volume",),
    admin_filters=(*_FOR_ADMINS, "availability_zone"),
)
SNAPSHOTS = Lister(
    "group_snapshots",
    model.group_snapshots,
    ("name", "status", "group_id"),
    admin_filters=_FOR_ADMINS,
)
SAME = ("id", "name", "description", "status", "created_at")


class NewGroup(Named):
    """A new group."""

    group_type: Name
    volume_types: Annotated[list[Name], Field(min_length=1, max_length=100)]
    availability_zone: OptionalText = None


class GroupSource(Named):
    """The source of a cloned group."""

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
    """The status that an administrator sets."""

    status: Literal["creating", "available", "in-use", "deleting", "error", "error_deleting"]


class NewGroupSnapshot(Named):
    """A new snapshot of a group."""

    group_id: Id


def brief(row: OwnedRow) -> Json:
    """Return the view of a group or group snapshot in a listing without details."""
    return {"id": row["id"], "name": row["name"]}


def _show(tx: Transaction, call: Call[Any], row: GroupRow) -> Json:
    view = {
        **pick(row, *SAME, "volume_types"),
        "availability_zone": row["zone"],
        "group_type": row["type_id"],
        **call.since(14, group_snapshot_id=row["snapshot_id"] or None),
        **call.since(14, source_group_id=row["source_id"] or None),
        **call.since(38, replication_status="disabled"),
        **call.since(58, project_id=row["project_id"]),
    }
    if call.at_least(25) and call.query.flag("list_volume"):
        view["volumes"] = [one["id"] for one in groups.members(tx, row["id"])]
    return view


def _show_snapshot(call: Call[Any], row: GroupSnapshotRow) -> Json:
    view = pick(row, *SAME, "group_id") | {"group_type_id": row["type_id"]}
    return view | call.since(58, project_id=row["project_id"])


@transaction
def list_groups(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List groups."""
    return LISTER.answer(tx, call, partial(_show, tx, call) if is_detailed(call) else brief)


@charged()
def create_group(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create an empty group."""
    params: NewGroup = body_of(call)
    zone = params.availability_zone or ""
    row = groups.create(tx, params.group_type, params.volume_types, zone, **params.names())
    return {"group": brief(row)}


@charged()
def clone_group(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create a group from another one, or from a group's snapshot."""
    call.require("volume:create_volume")
    params: GroupSource = body_of(call)
    source_id, snapshot_id = params.source_group_id or "", params.group_snapshot_id or ""
    if bool(source_id) == bool(snapshot_id):
        raise InvalidError("Either 'group_snapshot_id' or 'source_group_id' must be provided.")
    return {"group": brief(groups.clone(tx, source_id, snapshot_id, **params.names()))}


@transaction
def get_group(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a group."""
    return {"group": _show(tx, call, groups.get(tx, call.path["group_id"]))}


@transaction
def update_group(tx: Transaction, call: Call[Any]) -> None:
    """Rename a group, or add and remove volumes."""
    change(tx, call.path["group_id"], body_of(call))


def change(tx: Transaction, group_id: str, params: GroupChanges) -> None:
    """Apply the changes in a request to a group; raises as `groups.change`."""
    if not params.model_dump(exclude_none=True):
        raise InvalidError("Name, description, add_volumes and remove_volumes are all empty.")
    joining, leaving = (
        set((ids or "").replace(",", " ").split())
        for ids in (params.add_volumes, params.remove_volumes)
    )
    names = {name: value for name, value in params.names().items() if value is not None}
    groups.change(tx, group_id, joining, leaving, **names)


@transaction
def delete_group(tx: Transaction, call: Call[Any]) -> None:
    """Delete a group."""
    groups.delete(tx, call.path["group_id"], with_volumes=body_of(call).with_volumes)


@transaction
def reset_group(tx: Transaction, call: Call[Any]) -> None:
    """Reset the status of a group."""
    reconcile.reset(tx, model.groups, groups.get(tx, call.path["group_id"]), body_of(call).status)


@transaction
def refuse_replication(tx: Transaction, call: Call[Any]) -> None:
    """Reject a replication action, because no group type is replicated."""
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
    row = groups.snapshot(tx, body_of(call).group_id, **body_of(call).names())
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
    """Reset the status of a group snapshot."""
    row = groups.get_snapshot(tx, call.path["group_snapshot_id"])
    reconcile.reset(tx, model.group_snapshots, row, body_of(call).status)


_ONE, _SNAPSHOT = "groups/{group_id}", "group_snapshots/{group_snapshot_id}"
_PERMISSION = "update_group"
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
    operation("POST groups", create_group, _PERMISSION, enclosed("group", NewGroup), 202, since=13),
    action("groups", "create-from-src", clone_group, _PERMISSION, GroupSource, since=14),
    operation(f"GET {_ONE}", get_group, "get_group", since=13),
    operation(
        f"PUT {_ONE}", update_group, _PERMISSION, enclosed("group", GroupChanges), 202, since=13
    ),
    action(_ONE, "delete", delete_group, _PERMISSION, GroupDeletion, since=13),
    action(_ONE, "reset_status", reset_group, "reset_status", GroupStatus, since=20),
    *(
        action(_ONE, name, refuse_replication, _PERMISSION, Nothing, since=38)
        for name in _REPLICATION
    ),
    operation("GET group_snapshots", list_snapshots, "get_group", since=14),
    operation("GET group_snapshots/detail", list_snapshots, "get_group", since=14),
    operation("POST group_snapshots", create_snapshot, _PERMISSION, _NEW_SNAPSHOT, 202, since=14),
    operation(f"GET {_SNAPSHOT}", get_snapshot, "get_group", since=14),
    operation(f"DELETE {_SNAPSHOT}", delete_snapshot, _PERMISSION, status=202, since=14),
    action(_SNAPSHOT, "reset_status", reset_snapshot, "reset_status", GroupStatus, since=19),
)
