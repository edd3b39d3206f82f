"""Consistency groups and their snapshots: the older API, for the groups of one type."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import AliasChoices, BeforeValidator, Field
from sqlalchemy import Table, select

from atoll.failures import InvalidError
from atoll.web import Call, Json, enclosed
from volume import model
from volume.api.bodies import Closed, Id, Name, Named, OptionalId, OptionalText
from volume.api.calls import charged, operation, told, transaction
from volume.api.groups.groups import SAME, GroupChanges, brief, change
from volume.api.listing import Lister, is_detailed
from volume.errors import MissingError
from volume.service import groups
from volume.service.work import Ref, Work

_GROUPS, _SNAPSHOTS = model.groups, model.group_snapshots
_KINDS = {_GROUPS: "ConsistencyGroup", _SNAPSHOTS: "CgSnapshot"}
_GROUP_LISTER = Lister("consistencygroups", _GROUPS, ("name", "status"))
_SNAPSHOT_LISTER = Lister("cgsnapshots", _SNAPSHOTS, ("name", "status", "consistencygroup_id"))


def _split(value: object) -> object:
    return value.split(",") if isinstance(value, str) else value


class NewConsistencyGroup(Named):
    """A new consistency group; its types may be one text with commas."""

    volume_types: Annotated[
        list[Name], Field(min_length=1, max_length=100), BeforeValidator(_split)
    ]
    availability_zone: OptionalText = None


class ConsistencySource(Named):
    """What a new consistency group is a clone of."""

    source_cgid: OptionalId = None
    cgsnapshot_id: OptionalId = None


class Force(Closed):
    """Whether a group's volumes are deleted with it."""

    force: bool = False


class ConsistencyDeletion(Closed):
    """A deletion; openstacksdk spells its member with an underscore."""

    consistencygroup: Force = Field(
        default_factory=Force,
        validation_alias=AliasChoices("consistencygroup", "consistency_group"),
    )


class NewCgSnapshot(Named):
    """A new snapshot of a consistency group."""

    consistencygroup_id: Id


def get(work: Work, id_: str, table: Table = _GROUPS) -> Ref:
    """Return a consistency group, or a snapshot of one; raises MissingError if there is none."""
    row = work.get(table, id_, _KINDS[table])
    if row["type_id"] != groups.consistency_type(work):
        raise MissingError(_KINDS[table], id_)
    return row


def among(work: Work, group_ids: set[str]) -> set[str]:
    """Return which of some groups are consistency groups."""
    if not group_ids:
        return set()
    of_type = select(_GROUPS.c.id).filter_by(type_id=groups.consistency_type(work))
    return set(work.connection.scalars(of_type.where(_GROUPS.c.id.in_(group_ids))))


def _show(row: Ref) -> Ref:
    return {name: row[name] for name in (*SAME, "volume_types")} | {
        "availability_zone": row["zone"],
        "source_cgid": row["source_id"] or None,
        "cgsnapshot_id": row["snapshot_id"] or None,
    }


def _show_snapshot(row: Ref) -> Ref:
    return {name: row[name] for name in SAME} | {"consistencygroup_id": row["group_id"]}


@transaction
def list_groups(work: Work, call: Call[None]) -> Json:
    """List consistency groups."""
    only = _GROUPS.c.type_id == groups.consistency_type(work)
    return _GROUP_LISTER.answer(work, call, _show if is_detailed(call) else brief, only)


@charged()
def create_group(work: Work, call: Call[Any]) -> Json:
    """Create an empty consistency group."""
    asked: NewConsistencyGroup = told(call)
    zone = asked.availability_zone or ""
    row = groups.create_consistent(work, asked.volume_types, zone, **asked.names())
    return {"consistencygroup": _show(row)}


@charged()
def clone_group(work: Work, call: Call[Any]) -> Json:
    """Create a consistency group from another one, or from a snapshot of one."""
    call.require("volume:create_volume")
    asked: ConsistencySource = told(call)
    source_id, snapshot_id = asked.source_cgid or "", asked.cgsnapshot_id or ""
    if bool(source_id) == bool(snapshot_id):
        raise InvalidError("Either 'cgsnapshot_id' or 'source_cgid' must be provided.")
    get(work, source_id or snapshot_id, _GROUPS if source_id else _SNAPSHOTS)
    return {"consistencygroup": _show(groups.clone(work, source_id, snapshot_id, **asked.names()))}


@transaction
def get_group(work: Work, call: Call[None]) -> Json:
    """Show a consistency group."""
    return {"consistencygroup": _show(get(work, call.path["consistencygroup_id"]))}


@transaction
def update_group(work: Work, call: Call[Any]) -> None:
    """Rename a consistency group, or add and remove volumes."""
    change(work, get(work, call.path["consistencygroup_id"])["id"], told(call))


@transaction
def delete_group(work: Work, call: Call[Any]) -> None:
    """Delete a consistency group."""
    is_forced = call.request.method == "POST" and told(call).force
    groups.delete(work, get(work, call.path["consistencygroup_id"])["id"], with_volumes=is_forced)


@transaction
def list_snapshots(work: Work, call: Call[None]) -> Json:
    """List the snapshots of consistency groups."""
    only = _SNAPSHOTS.c.type_id == groups.consistency_type(work)
    return _SNAPSHOT_LISTER.answer(work, call, _show_snapshot if is_detailed(call) else brief, only)


@charged(_GROUPS, "consistencygroup_id")
def create_snapshot(work: Work, call: Call[Any]) -> Json:
    """Create a snapshot of all volumes of a consistency group, at one moment."""
    call.require("volume:create_snapshot")
    group = get(work, told(call).consistencygroup_id)
    return {"cgsnapshot": _show_snapshot(groups.snapshot(work, group["id"], **told(call).names()))}


@transaction
def get_snapshot(work: Work, call: Call[None]) -> Json:
    """Show a snapshot of a consistency group."""
    return {"cgsnapshot": _show_snapshot(get(work, call.path["cgsnapshot_id"], _SNAPSHOTS))}


@transaction
def delete_snapshot(work: Work, call: Call[None]) -> None:
    """Delete a snapshot of a consistency group."""
    groups.delete_snapshot(work, get(work, call.path["cgsnapshot_id"], _SNAPSHOTS)["id"])


_ONE, _SNAPSHOT = "consistencygroups/{consistencygroup_id}", "cgsnapshots/{cgsnapshot_id}"
_MAY = "update_group"
_NEW = enclosed("consistencygroup", NewConsistencyGroup)
_SOURCE = enclosed("consistencygroup-from-src", ConsistencySource)
_NEW_SNAPSHOT = enclosed("cgsnapshot", NewCgSnapshot)
ROUTES = (
    operation("GET consistencygroups", list_groups, "get_group"),
    operation("GET consistencygroups/detail", list_groups, "get_group"),
    operation("POST consistencygroups", create_group, _MAY, _NEW, 202),
    operation("POST consistencygroups/create_from_src", clone_group, _MAY, _SOURCE, 202),
    operation(f"GET {_ONE}", get_group, "get_group"),
    operation(f"PUT {_ONE}", update_group, _MAY, enclosed("consistencygroup", GroupChanges), 202),
    operation(f"POST {_ONE}/delete", delete_group, _MAY, ConsistencyDeletion, 202),
    operation(f"DELETE {_ONE}", delete_group, _MAY, status=202),
    operation("GET cgsnapshots", list_snapshots, "get_group"),
    operation("GET cgsnapshots/detail", list_snapshots, "get_group"),
    operation("POST cgsnapshots", create_snapshot, _MAY, _NEW_SNAPSHOT, 202),
    operation(f"GET {_SNAPSHOT}", get_snapshot, "get_group"),
    operation(f"DELETE {_SNAPSHOT}", delete_snapshot, _MAY, status=202),
)
