"""The snapshots API."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field
from sqlalchemy import ColumnElement, select

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Changes, Closed, Nothing, OptionalId
from volume.api.calls import action, body_of, charged, operation, pick, transaction
from volume.api.listing import Lister, disk_conditions, is_detailed
from volume.errors import StateError
from volume.model import SnapshotRow
from volume.service import reconcile, snapshots
from volume.service.transaction import Transaction

_TABLE = model.snapshots


def _by_zone(_tx: Transaction, call: Call[Any]) -> ColumnElement[bool]:
    is_there = model.volumes.c.zone == call.query.get("availability_zone")
    return _TABLE.c.volume_id.in_(select(model.volumes.c.id).where(is_there))


LISTER = Lister(
    "snapshots",
    _TABLE,
    ("name", "status", "volume_id", "size", "metadata", "availability_zone", "consumes_quota"),
    admin_filters=(
        *("host", "cluster_name", "provider_id", "description", "user_id", "group_snapshot_id"),
    ),
    conditions={**disk_conditions(_TABLE.c.host), "availability_zone": _by_zone},
)
_EXTENDED = "os-extended-snapshot-attributes"


class NewSnapshot(Changes):
    """A new snapshot."""

    volume_id: OptionalId
    force: bool | None = None


class SnapshotStatus(Closed):
    """The status that an administrator sets."""

    status: Literal["creating", "available", "deleting", "error", "error_deleting"]


class Progress(SnapshotStatus):
    """The status and progress that a client reports for a snapshot that it creates itself."""

    progress: Annotated[str, Field(pattern=r"^(100|[0-9]{1,2})%$")] | None = None


def show(call: Call[Any], row: SnapshotRow, *, is_detailed: bool = False) -> Json:
    """Return the API's view of a snapshot; `is_detailed` adds the extended attributes."""
    same = ("id", "name", "description", "status", "volume_id", "created_at", "updated_at")
    view = pick(row, *same, "metadata") | {"size": row["size_gib"]}
    if not is_detailed:
        return view
    is_complete = row["status"] == "available"
    return view | {
        f"{_EXTENDED}:progress": "100%" if is_complete else row["progress"] or "0%",
        f"{_EXTENDED}:project_id": row["project_id"],
        **call.since(14, group_snapshot_id=row["group_snapshot_id"] or None),
        **call.since(41, user_id=row["user_id"]),
        **call.since(65, consumes_quota=True),
    }


@transaction
def list_snapshots(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List snapshots."""
    return LISTER.answer(tx, call, lambda row: show(call, row, is_detailed=is_detailed(call)))


@charged(model.volumes, "volume_id")
def create_snapshot(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create a snapshot. Before microversion 3.66, a volume that is in use needs `force`."""
    params: NewSnapshot = body_of(call)
    is_forced = call.at_least(66) if params.force is None else params.force
    row = snapshots.create(tx, str(params.volume_id), is_forced=is_forced, **params.values())
    return {"snapshot": show(call, row)}


@transaction
def get_snapshot(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a snapshot."""
    return {"snapshot": show(call, snapshots.get(tx, call.path["snapshot_id"]), is_detailed=True)}


@transaction
def update_snapshot(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Change the name, description or metadata of a snapshot."""
    id_ = snapshots.get(tx, call.path["snapshot_id"])["id"]
    tx.change(_TABLE, id_, **body_of(call).values())
    return {"snapshot": show(call, snapshots.get(tx, id_))}


@transaction
def delete_snapshot(tx: Transaction, call: Call[None]) -> None:
    """Delete a snapshot."""
    snapshots.delete(tx, call.path["snapshot_id"])


@transaction
def force_delete(tx: Transaction, call: Call[Any]) -> None:
    """Delete a snapshot in any status."""
    snapshots.delete(tx, call.path["snapshot_id"], is_forced=True)


@transaction
def reset_status(tx: Transaction, call: Call[Any]) -> None:
    """Reset the status of a snapshot."""
    reconcile.reset(tx, _TABLE, snapshots.get(tx, call.path["snapshot_id"]), body_of(call).status)


@transaction
def update_status(tx: Transaction, call: Call[Any]) -> None:
    """Update the progress of a snapshot whose status was reset to `creating` or `deleting`."""
    row = snapshots.get(tx, call.path["snapshot_id"])
    if not row["deadline_ms"]:
        raise StateError("snapshot", f"Only the back end can change the status {row['status']}.")
    reconcile.reset(tx, _TABLE, row, body_of(call).status)
    tx.change(_TABLE, row["id"], progress=body_of(call).progress or "")


ONE, _NEW = "snapshots/{snapshot_id}", enclosed("snapshot", NewSnapshot)
ROUTES = (
    operation("GET snapshots", list_snapshots, "list_snapshots"),
    operation("GET snapshots/detail", list_snapshots, "list_snapshots"),
    operation("POST snapshots", create_snapshot, "create_snapshot", _NEW, 202),
    operation(f"GET {ONE}", get_snapshot, "get_snapshot"),
    operation(f"PUT {ONE}", update_snapshot, "update_snapshot", enclosed("snapshot", Changes)),
    operation(f"DELETE {ONE}", delete_snapshot, "delete_snapshot", status=202),
    action(ONE, "os-force_delete", force_delete, "force_delete", Nothing),
    action(ONE, "os-reset_status", reset_status, "reset_status", SnapshotStatus),
    action(ONE, "os-update_snapshot_status", update_status, "update_snapshot", Progress),
)
