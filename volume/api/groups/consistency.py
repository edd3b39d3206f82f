"""The legacy API of consistency groups and their snapshots. They are groups of a special type."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import AliasChoices, BeforeValidator, Field
from sqlalchemy import select

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.sql.typed_table import RowT, TypedTable
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Closed, Id, Name, Named, OptionalId, OptionalText
from volume.api.calls import body_of, charged, operation, pick, transaction
from volume.api.groups.groups import SAME, GroupChanges, brief, change
from volume.api.listing import Lister, is_detailed
from volume.errors import NotFoundError
from volume.model import GroupRow, GroupSnapshotRow
from volume.service import groups
from volume.service.transaction import Transaction

_GROUPS, _SNAPSHOTS = model.groups, model.group_snapshots
_GROUP_LISTER = Lister("consistencygroups", _GROUPS, ("name", "status"))
_SNAPSHOT_LISTER = Lister("cgsnapshots", _SNAPSHOTS, ("name", "status", "consistencygroup_id"))


def _split(value: object) -> object:
    return value.split(",") if isinstance(value, str) else value


class NewConsistencyGroup(Named):
    """A new consistency group. Its types may be one comma-separated string."""

    volume_types: Annotated[
        list[Name], Field(min_length=1, max_length=100), BeforeValidator(_split)
    ]
    availability_zone: OptionalText = None


class ConsistencySource(Named):
    """The source of a cloned consistency group."""

    source_cgid: OptionalId = None
    cgsnapshot_id: OptionalId = None


class Force(Closed):
    """Whether a group's volumes are deleted with it."""

    force: bool = False


class ConsistencyDeletion(Closed):
    """The body of a deletion. openstacksdk spells its member with an underscore."""

    consistencygroup: Force = Field(
        default_factory=Force,
        validation_alias=AliasChoices("consistencygroup", "consistency_group"),
    )


class NewCgSnapshot(Named):
    """A new snapshot of a consistency group."""

    consistencygroup_id: Id


def get(tx: Transaction, id_: str) -> GroupRow:
    """Return a consistency group; raises NotFoundError."""
    return _get(tx, _GROUPS, id_, "ConsistencyGroup")


def _get_snapshot(tx: Transaction, id_: str) -> GroupSnapshotRow:
    return _get(tx, _SNAPSHOTS, id_, "CgSnapshot")


def _get(tx: Transaction, table: TypedTable[RowT], id_: str, kind: str) -> RowT:
    row = tx.get(table, id_, kind)
    if row["type_id"] != groups.consistency_type(tx):
        raise NotFoundError(kind, id_)
    return row


def among(tx: Transaction, group_ids: set[str]) -> set[str]:
    """Return those of the given group ids that are consistency groups."""
    if not group_ids:
        return set()
    of_type = select(_GROUPS.c.id).filter_by(type_id=groups.consistency_type(tx))
    return set(tx.connection.scalars(of_type.where(_GROUPS.c.id.in_(group_ids))))


def _show(row: GroupRow) -> Json:
    return pick(row, *SAME, "volume_types") | {
        "availability_zone": row["zone"],
        "source_cgid": row["source_id"] or None,
        "cgsnapshot_id": row["snapshot_id"] or None,
    }


def _show_snapshot(row: GroupSnapshotRow) -> Json:
    return pick(row, *SAME) | {"consistencygroup_id": row["group_id"]}


@transaction
def list_groups(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List consistency groups."""
    only = _GROUPS.c.type_id == groups.consistency_type(tx)
    return _GROUP_LISTER.answer(tx, call, _show if is_detailed(call) else brief, only)


@charged()
def create_group(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create an empty consistency group."""
    params: NewConsistencyGroup = body_of(call)
    zone = params.availability_zone or ""
    row = groups.create_consistent(tx, params.volume_types, zone, **params.names())
    return {"consistencygroup": _show(row)}


@charged()
def clone_group(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create a consistency group from another one, or from a snapshot of one."""
    call.require("volume:create_volume")
    params: ConsistencySource = body_of(call)
    source_id, snapshot_id = params.source_cgid or "", params.cgsnapshot_id or ""
    if bool(source_id) == bool(snapshot_id):
        raise InvalidError("Either 'cgsnapshot_id' or 'source_cgid' must be provided.")
    if source_id:  # `groups.clone` would also accept groups of other types
        get(tx, source_id)
    else:
        _get_snapshot(tx, snapshot_id)
    return {"consistencygroup": _show(groups.clone(tx, source_id, snapshot_id, **params.names()))}


@transaction
def get_group(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a consistency group."""
    return {"consistencygroup": _show(get(tx, call.path["consistencygroup_id"]))}


@transaction
def update_group(tx: Transaction, call: Call[Any]) -> None:
    """Rename a consistency group, or add and remove volumes."""
    change(tx, get(tx, call.path["consistencygroup_id"])["id"], body_of(call))


@transaction
def delete_group(tx: Transaction, call: Call[Any]) -> None:
    """Delete a consistency group."""
    is_forced = call.request.method == "POST" and body_of(call).force
    groups.delete(tx, get(tx, call.path["consistencygroup_id"])["id"], with_volumes=is_forced)


@transaction
def list_snapshots(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the snapshots of consistency groups."""
    only = _SNAPSHOTS.c.type_id == groups.consistency_type(tx)
    return _SNAPSHOT_LISTER.answer(tx, call, _show_snapshot if is_detailed(call) else brief, only)


@charged(_GROUPS, "consistencygroup_id")
def create_snapshot(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create a snapshot of all volumes of a consistency group, at the same instant."""
    call.require("volume:create_snapshot")
    group = get(tx, body_of(call).consistencygroup_id)
    return {"cgsnapshot": _show_snapshot(groups.snapshot(tx, group["id"], **body_of(call).names()))}


@transaction
def get_snapshot(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a snapshot of a consistency group."""
    return {"cgsnapshot": _show_snapshot(_get_snapshot(tx, call.path["cgsnapshot_id"]))}


@transaction
def delete_snapshot(tx: Transaction, call: Call[None]) -> None:
    """Delete a snapshot of a consistency group."""
    groups.delete_snapshot(tx, _get_snapshot(tx, call.path["cgsnapshot_id"])["id"])


_ONE, _SNAPSHOT = "consistencygroups/{consistencygroup_id}", "cgsnapshots/{cgsnapshot_id}"
_PERMISSION = "update_group"
_NEW = enclosed("consistencygroup", NewConsistencyGroup)
_SOURCE = enclosed("consistencygroup-from-src", ConsistencySource)
_NEW_SNAPSHOT = enclosed("cgsnapshot", NewCgSnapshot)
ROUTES = (
    operation("GET consistencygroups", list_groups, "get_group"),
    operation("GET consistencygroups/detail", list_groups, "get_group"),
    operation("POST consistencygroups", create_group, _PERMISSION, _NEW, 202),
    operation("POST consistencygroups/create_from_src", clone_group, _PERMISSION, _SOURCE, 202),
    operation(f"GET {_ONE}", get_group, "get_group"),
    operation(
        f"PUT {_ONE}", update_group, _PERMISSION, enclosed("consistencygroup", GroupChanges), 202
    ),
    operation(f"POST {_ONE}/delete", delete_group, _PERMISSION, ConsistencyDeletion, 202),
    operation(f"DELETE {_ONE}", delete_group, _PERMISSION, status=202),
    operation("GET cgsnapshots", list_snapshots, "get_group"),
    operation("GET cgsnapshots/detail", list_snapshots, "get_group"),
    operation("POST cgsnapshots", create_snapshot, _PERMISSION, _NEW_SNAPSHOT, 202),
    operation(f"GET {_SNAPSHOT}", get_snapshot, "get_group"),
    operation(f"DELETE {_SNAPSHOT}", delete_snapshot, _PERMISSION, status=202),
)
