"""The volumes API: list, summarize, create, show, update and delete."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Any
from uuid import NAMESPACE_DNS, uuid5

from pydantic import BeforeValidator, ConfigDict, Field
from sqlalchemy import ColumnElement, false, select

from atoll.failures import ForbiddenError, InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Changes, Closed, Id, Open, OptionalId, OptionalText, Size
from volume.api.calls import (
    body_of,
    caller_of,
    links,
    needs,
    operation,
    pick,
    transaction,
    with_quotas,
)
from volume.api.groups import consistency
from volume.api.listing import Lister, disk_conditions, is_detailed
from volume.errors import NotFoundError
from volume.facade import Volumes
from volume.model import AttachmentRow, VolumeRow, VolumeTypeRow
from volume.service import attachments, backends, snapshots, types, volumes
from volume.service.scheduler import pool_name
from volume.service.transaction import Transaction

_TABLE = model.volumes


def _by_attach_status(_tx: Transaction, call: Call[Any]) -> ColumnElement[bool]:
    table = model.attachments
    is_attached = _TABLE.c.id.in_(select(table.c.volume_id).where(table.c.status == "attached"))
    conditions = {"attached": is_attached, "detached": ~is_attached}
    return conditions.get(call.query.get("attach_status", ""), false())


def _by_multiattach(tx: Transaction, call: Call[Any]) -> ColumnElement[bool]:
    requested, rows = call.query.flag("multiattach"), tx.where(model.types)
    return _TABLE.c.type_id.in_(
        [row["id"] for row in rows if types.is_multiattach(row) == requested]
    )


LISTER = Lister(
    "volumes",
    _TABLE,
    (
        *("name", "description", "status", "availability_zone", "bootable", "size", "user_id"),
        *("group_id", "migration_status", "metadata", "glance_metadata", "consumes_quota"),
        *("created_at", "updated_at"),
    ),
    admin_filters=(
        *("host", "cluster_name", "provider_id", "volume_type_id", "snapshot_id", "source_volid"),
        *("attach_status", "multiattach"),
    ),
    conditions={
        **disk_conditions(_TABLE.c.host),
        "attach_status": _by_attach_status,
        "multiattach": _by_multiattach,
    },
)
_SHOW_ONLY = ("os-vol-", "volume_image_metadata")
"""Prefixes of the attributes that Cinder omits in responses to create and update."""
_Ids = Annotated[list[Id], BeforeValidator(lambda one: [one] if isinstance(one, str) else one)]


class NewVolume(Changes):
    """A new volume."""

    model_config = ConfigDict(extra="allow")

    size: Size | None = None
    availability_zone: OptionalText = None
    volume_type: OptionalText = None
    snapshot_id: OptionalId = None
    source_volid: OptionalId = None
    backup_id: OptionalId = None
    image_ref: OptionalId = Field(default=None, alias="imageRef")
    image_id: OptionalId = None
    multiattach: bool | None = None
    consistencygroup_id: OptionalId = None
    group_id: OptionalId = None


class Hints(Closed):
    """Scheduler hints: volumes whose back end to share or avoid, or a server whose host to use."""

    same_host: _Ids = Field(default=[])
    different_host: _Ids = Field(default=[])
    local_to_instance: OptionalId = None


class NewVolumeBody(Open):
    """A request for a volume."""

    volume: NewVolume
    hints: Hints | None = Field(default=None, alias="OS-SCH-HNT:scheduler_hints")


def show(tx: Transaction, call: Call[Any], rows: Sequence[VolumeRow]) -> list[Json]:
    """Return the API's views of volumes."""
    attached = defaultdict(list)
    for one in attachments.of_volumes(tx, *(row["id"] for row in rows)):
        if one["status"] == "attached":
            attached[one["volume_id"]].append(_attachment(one))
    volume_types = {one["id"]: one for one in tx.where(model.types)}
    views = [
        _volume(call, row, volume_types[row["type_id"] or ""])
        | {"attachments": attached[row["id"]]}
        for row in rows
    ]
    consistent = consistency.among(tx, {row["group_id"] for row in rows} - {""})
    for row, volume in zip(rows, views, strict=True):
        volume["consistencygroup_id"] = row["group_id"] if row["group_id"] in consistent else None
    if tx.caller.is_admin:
        clusters = {name: one.cluster for name, one in backends.by_name(tx).items()}
        for row, volume in zip(rows, views, strict=True):
            volume |= _for_admins(call, row, clusters.get(row["host"]))
    return views


def show_changed(tx: Transaction, call: Call[Any], row: VolumeRow) -> ResponseBody:
    """Return the response to a create or update, which omits some attributes."""
    (view,) = show(tx, call, [row])
    return {"volume": {name: view[name] for name in view if not name.startswith(_SHOW_ONLY)}}


def _brief(call: Call[Any], row: VolumeRow) -> Json:
    return {"id": row["id"], "name": row["name"], "links": links(call, f"volumes/{row['id']}")}


def _volume(call: Call[Any], row: VolumeRow, kind: VolumeTypeRow) -> Json:
    same = ("description", "status", "created_at", "updated_at", "user_id")
    read_only = {} if row["is_read_only"] is None else {"readonly": str(row["is_read_only"])}
    return {
        **_brief(call, row),
        **pick(row, *same),
        "size": row["size_gib"],
        "availability_zone": row["zone"] or None,
        "metadata": row["metadata"] | read_only,
        "volume_type": kind["name"],
        "snapshot_id": row["snapshot_id"] or None,
        "source_volid": row["source_id"] or None,
        "bootable": str(row["is_bootable"]).lower(),
        "encrypted": bool(kind["encryption"]),
        "multiattach": types.is_multiattach(kind),
        "replication_status": None,
        "os-vol-tenant-attr:tenant_id": row["project_id"],
        **({"volume_image_metadata": row["image_metadata"]} if row["image_metadata"] else {}),
        **call.since(13, group_id=row["group_id"] or None),
        **call.since(48, shared_targets=False, service_uuid=uuid5(NAMESPACE_DNS, row["host"])),
        **call.since(63, volume_type_id=kind["id"]),
        **call.since(65, consumes_quota=True),
    }


def _for_admins(call: Call[Any], row: VolumeRow, cluster: str | None) -> Json:
    is_replaced = row["disk_id"] not in ("", row["id"])
    return {
        "migration_status": row["migration_status"] or None,
        "os-vol-host-attr:host": pool_name(row["host"]) if row["host"] else None,
        "os-vol-mig-status-attr:migstat": row["migration_status"] or None,
        "os-vol-mig-status-attr:name_id": row["disk_id"] if is_replaced else None,
        **call.since(21, provider_id=row["disk_id"] or None),
        **call.since(61, cluster_name=cluster or None),
    }


def _attachment(one: AttachmentRow) -> Json:
    return {
        "id": one["volume_id"],
        "attachment_id": one["id"],
        "volume_id": one["volume_id"],
        "server_id": one["server_id"] or None,
        "host_name": one["host"] or None,
        "device": one["device"] or None,
        "attached_at": one["attached_at"],
    }


@transaction
def list_volumes(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List volumes."""
    if call.request.scope["path"].endswith("/volumes/"):  # a client's id was empty
        raise NotFoundError(volumes.KIND, "without an id")
    answer = LISTER.answer(tx, call, lambda row: row, ~_TABLE.c.is_hidden)
    rows = answer["volumes"]
    view = show(tx, call, rows) if is_detailed(call) else [_brief(call, row) for row in rows]
    return answer | {"volumes": view}


@transaction
def reject_empty_id(_tx: Transaction, _call: Call[None]) -> ResponseBody:
    """Answer 404 to a request with an empty volume id."""
    raise NotFoundError(volumes.KIND, "without an id")


@transaction
def summarize_volumes(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show the number of volumes, their total size, and their metadata values."""
    visible = LISTER.matching(tx, call).where(~_TABLE.c.is_hidden)
    query = visible.with_only_columns(_TABLE.c.size_gib, _TABLE.c.metadata)
    rows, values = tx.rows(query), defaultdict(list)
    for key, value in sorted({pair for row in rows for pair in row["metadata"].items()}):
        values[key].append(value)
    totals = {"total_size": sum(row["size_gib"] for row in rows), "total_count": len(rows)}
    return {"volume-summary": totals | call.since(36, metadata=values)}


async def create_volume(state: Volumes, call: Call[NewVolumeBody]) -> ResponseBody:
    """Create a volume: empty, or from an image, a snapshot, a backup or another volume."""
    caller, params = await with_quotas(state, caller_of(call)), call.body.volume
    image_id, hints = params.image_ref or params.image_id, call.body.hints or Hints()
    _check(call, params)
    if image_id:
        call.require("image:get_image")
    image = await state.images.get(caller.project_id, image_id) if image_id else None
    root_id = image.root_snapshot_id() if image else ""
    new = volumes.NewVolume(
        size_gib=params.size,
        type=params.volume_type,
        zone=params.availability_zone or "",
        snapshot_id=params.snapshot_id or root_id,
        source_id=params.source_volid or "",
        backup_id=params.backup_id or "",
        image=None if root_id else image,
        group_id=params.group_id or params.consistencygroup_id or "",
        near=hints.same_host,
        far=hints.different_host,
        **params.values(),
    )

    def create(tx: Transaction) -> ResponseBody:
        if params.consistencygroup_id:
            consistency.get(tx, params.consistencygroup_id)
        host = _host_of(tx, hints.local_to_instance) if hints.local_to_instance else ""
        return show_changed(tx, call, volumes.create(tx, replace(new, host=host)))

    return await state.write(caller, create)


def _check(call: Call[Any], params: NewVolume) -> None:
    needs(call, 47, backup_id=params.backup_id)
    unknown = [name for name, value in (params.model_extra or {}).items() if value]
    if unknown and call.at_least(53):
        raise InvalidError(f"Additional properties are not allowed ({unknown[0][:50]!r}).")
    sources = (params.image_ref or params.image_id, params.snapshot_id, params.source_volid)
    if sum(map(bool, (*sources, params.backup_id))) > 1:
        raise InvalidError("Invalid input received: a volume has one source at most.")
    if params.multiattach:
        raise InvalidError("To let servers share a volume, give it a type with multiattach.")
    if params.consistencygroup_id and params.group_id:
        raise InvalidError("Invalid input received: a volume has one group at most.")


def _host_of(tx: Transaction, server_id: str) -> str:
    """Return the host of a server, which is the host that exports its disks."""
    for attachment in tx.where(model.attachments, server_id=server_id, is_served=True):
        # A client may name any server in an attachment, so ignore those of other projects.
        (volume,) = tx.where(model.volumes, id=attachment["volume_id"])
        is_own = volume["project_id"] == tx.caller.project_id
        if is_own or (attachment["is_guarded"] and tx.can_see(volume)):
            return attachment["host"]
    raise NotFoundError("Instance", server_id)


@transaction
def get_volume(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a volume."""
    return {"volume": show(tx, call, [volumes.get(tx, call.path["volume_id"])])[0]}


@transaction
def update_volume(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Change the name, description or metadata of a volume."""
    volume_id, values = volumes.get(tx, call.path["volume_id"])["id"], body_of(call).values()
    if not values and call.at_least(53):
        raise InvalidError("Specify a name, a description or metadata.")
    tx.change(_TABLE, volume_id, **values)
    return show_changed(tx, call, volumes.get(tx, volume_id))


@transaction
def delete_volume(tx: Transaction, call: Call[None]) -> None:
    """Delete a volume, and with `cascade=true` its snapshots."""
    volume_id, is_forced = volumes.get(tx, call.path["volume_id"])["id"], call.query.flag("force")
    if is_forced and not tx.caller.is_admin:
        raise ForbiddenError("Only administrators may delete by force.")
    if call.query.flag("cascade"):
        for snapshot in tx.where(model.snapshots, volume_id=volume_id):
            snapshots.delete(tx, snapshot["id"], is_forced=is_forced)
    volumes.delete(tx, volume_id, is_forced=is_forced)


ONE = "volumes/{volume_id}"
ROUTES = (
    operation("GET volumes", list_volumes, "list_volumes"),
    operation("GET volumes/detail", list_volumes, "list_volumes"),
    operation("GET volumes/summary", summarize_volumes, "list_volumes", since=12),
    operation("POST volumes", create_volume, "create_volume", NewVolumeBody, 202),
    operation("PUT volumes", reject_empty_id, "update_volume"),
    operation("DELETE volumes", reject_empty_id, "delete_volume"),
    operation(f"GET {ONE}", get_volume, "get_volume"),
    operation(f"PUT {ONE}", update_volume, "update_volume", enclosed("volume", Changes)),
    operation(f"DELETE {ONE}", delete_volume, "delete_volume", status=202),
)
