"""Volumes: listed, made, shown, changed, deleted, and counted."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Annotated, Any
from uuid import NAMESPACE_DNS, uuid5

from pydantic import BeforeValidator, ConfigDict, Field
from sqlalchemy import select

from atoll.failures import ForbiddenError, InvalidError
from atoll.json_types import Json
from atoll.listing import Listing
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Changes, Closed, Id, Open, OptionalId, OptionalText, Size
from volume.api.calls import (
    caller_of,
    links,
    needs,
    operation,
    sees_all,
    told,
    transaction,
    with_quotas,
)
from volume.api.groups import consistency
from volume.api.listing import Lister, is_detailed
from volume.errors import MissingError
from volume.facade import Volumes
from volume.service import attachments, backends, snapshots, types, volumes
from volume.service.scheduler import pool_name
from volume.service.transaction import Transaction

_TABLE = model.volumes
LISTER = Lister(
    "volumes",
    _TABLE,
    (
        *("name", "description", "status", "availability_zone", "bootable", "size", "user_id"),
        *("group_id", "migration_status", "metadata", "glance_metadata"),
    ),
    also=("consumes_quota",),
)
_ONLY_SEEN = ("os-vol-", "volume_image_metadata")
"""Begins the names of what Cinder shows of a volume only when it is asked for it."""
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
    """Volumes that a new one must share a back end with, or must not; or a server to be near."""

    same_host: _Ids = Field(default=[])
    different_host: _Ids = Field(default=[])
    local_to_instance: OptionalId = None


class NewVolumeBody(Open):
    """A request for a volume."""

    volume: NewVolume
    hints: Hints | None = Field(default=None, alias="OS-SCH-HNT:scheduler_hints")


def show(tx: Transaction, call: Call[Any], rows: Sequence[Json]) -> list[Json]:
    """Return volumes as clients see them."""
    attached = defaultdict(list)
    for one in attachments.of_volumes(tx, *(row["id"] for row in rows)):
        if one["status"] == "attached":
            attached[one["volume_id"]].append(_attachment(one))
    kinds = {one["id"]: one for one in tx.where(model.types)}
    shown = [
        _volume(call, row, kinds[row["type_id"]]) | {"attachments": attached[row["id"]]}
        for row in rows
    ]
    consistent = consistency.among(tx, {row["group_id"] for row in rows} - {""})
    for row, volume in zip(rows, shown, strict=True):
        volume["consistencygroup_id"] = row["group_id"] if row["group_id"] in consistent else None
    if tx.caller.is_admin:
        clusters = {name: one.cluster for name, one in backends.known(tx).items()}
        for row, volume in zip(rows, shown, strict=True):
            volume |= _for_admins(call, row, clusters.get(row["host"]))
    return shown


def show_changed(tx: Transaction, call: Call[Any], row: Json) -> ResponseBody:
    """Return the answer to a change, which shows less of a volume than there is to see."""
    (shown,) = show(tx, call, [row])
    return {"volume": {name: shown[name] for name in shown if not name.startswith(_ONLY_SEEN)}}


def _brief(call: Call[Any], row: Json) -> Json:
    return {"id": row["id"], "name": row["name"], "links": links(call, f"volumes/{row['id']}")}


def _volume(call: Call[Any], row: Json, kind: Json) -> Json:
    same = ("description", "status", "created_at", "updated_at", "user_id")
    read_only = {} if row["is_read_only"] is None else {"readonly": str(row["is_read_only"])}
    return {
        **_brief(call, row),
        **{name: row[name] for name in same},
        "size": row["size_gib"],
        "availability_zone": row["zone"] or None,
        "metadata": row["metadata"] | read_only,
        "volume_type": kind["name"],
        "snapshot_id": row["snapshot_id"] or None,
        "source_volid": row["source_id"] or None,
        "bootable": str(row["is_bootable"]).lower(),
        "encrypted": False,
        "multiattach": types.is_multiattach(kind),
        "replication_status": None,
        "os-vol-tenant-attr:tenant_id": row["project_id"],
        **({"volume_image_metadata": row["image_metadata"]} if row["image_metadata"] else {}),
        **call.since(13, group_id=row["group_id"] or None),
        **call.since(48, shared_targets=False, service_uuid=uuid5(NAMESPACE_DNS, row["host"])),
        **call.since(63, volume_type_id=kind["id"]),
        **call.since(65, consumes_quota=True),
    }


def _for_admins(call: Call[Any], row: Json, cluster: str | None) -> Json:
    is_replaced = row["disk_id"] not in ("", row["id"])
    return {
        "migration_status": row["migration_status"] or None,
        "os-vol-host-attr:host": pool_name(row["host"]) if row["host"] else None,
        "os-vol-mig-status-attr:migstat": row["migration_status"] or None,
        "os-vol-mig-status-attr:name_id": row["disk_id"] if is_replaced else None,
        **call.since(21, provider_id=row["disk_id"] or None),
        **call.since(61, cluster_name=cluster or None),
    }


def _attachment(one: Json) -> Json:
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
        raise MissingError(volumes.KIND, "without an id")
    answer = LISTER.answer(tx, call, dict, ~_TABLE.c.is_hidden)
    rows = answer["volumes"]
    shown = show(tx, call, rows) if is_detailed(call) else [_brief(call, row) for row in rows]
    return answer | {"volumes": shown}


@transaction
def miss_volume(_work: Transaction, _call: Call[None]) -> ResponseBody:
    """Answer 404 to a client whose id of a volume is empty."""
    raise MissingError(volumes.KIND, "without an id")


@transaction
def summarize_volumes(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Count volumes, their size, and the values of their metadata."""
    Listing(also=("all_tenants",)).read(call.query.multi_items())
    seen = select(_TABLE.c.size_gib, _TABLE.c.metadata).where(~_TABLE.c.is_hidden)
    if not sees_all(tx, call):
        seen = seen.where(_TABLE.c.project_id == tx.caller.project_id)
    rows, values = tx.rows(seen), defaultdict(list)
    for key, value in sorted({pair for row in rows for pair in row["metadata"].items()}):
        values[key].append(value)
    totals = {"total_size": sum(row["size_gib"] for row in rows), "total_count": len(rows)}
    return {"volume-summary": totals | call.since(36, metadata=values)}


async def create_volume(state: Volumes, call: Call[NewVolumeBody]) -> ResponseBody:
    """Create a volume: empty, or from an image, a snapshot, a backup or another volume."""
    caller, asked = await with_quotas(state, caller_of(call)), call.body.volume
    image_id, hints = asked.image_ref or asked.image_id, call.body.hints or Hints()
    _check(call, asked)
    if image_id:
        call.require("image:get_image")
    image = await state.images.get(caller.project_id, image_id) if image_id else None
    root_id = image.root_snapshot_id() if image else ""
    new = volumes.NewVolume(
        size_gib=asked.size,
        type=asked.volume_type,
        zone=asked.availability_zone or "",
        snapshot_id=asked.snapshot_id or root_id,
        source_id=asked.source_volid or "",
        backup_id=asked.backup_id or "",
        image=None if root_id else image,
        group_id=asked.group_id or asked.consistencygroup_id or "",
        near=hints.same_host,
        far=hints.different_host,
        **asked.values(),
    )

    def create(tx: Transaction) -> ResponseBody:
        if asked.consistencygroup_id:
            consistency.get(tx, asked.consistencygroup_id)
        host = _host_of(tx, hints.local_to_instance) if hints.local_to_instance else ""
        return show_changed(tx, call, volumes.create(tx, replace(new, host=host)))

    return await state.write(caller, create)


def _check(call: Call[Any], asked: NewVolume) -> None:
    needs(call, 47, backup_id=asked.backup_id)
    unknown = [name for name, value in (asked.model_extra or {}).items() if value]
    if unknown and call.at_least(53):
        raise InvalidError(f"Additional properties are not allowed ({unknown[0][:50]!r}).")
    sources = (asked.image_ref or asked.image_id, asked.snapshot_id, asked.source_volid)
    if sum(map(bool, (*sources, asked.backup_id))) > 1:
        raise InvalidError("Invalid input received: a volume has one source at most.")
    if asked.multiattach:
        raise InvalidError("To let servers share a volume, give it a type with multiattach.")
    if asked.consistencygroup_id and asked.group_id:
        raise InvalidError("Invalid input received: a volume has one group at most.")


def _host_of(tx: Transaction, server_id: str) -> str:
    """Return where a server runs, which is where its disks are served."""
    for one in tx.where(model.attachments, server_id=server_id, is_served=True):
        # A client may name any server, which must not steer the volumes of other projects.
        owner = tx.get(model.volumes, one["volume_id"], "Volume")["project_id"]
        if one["is_guarded"] or owner == tx.caller.project_id:
            with suppress(MissingError):
                return str(attachments.get(tx, one["id"])["host"])
    raise MissingError("Instance", server_id)


@transaction
def get_volume(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a volume."""
    return {"volume": show(tx, call, [volumes.get(tx, call.path["volume_id"])])[0]}


@transaction
def update_volume(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Change the name, description or metadata of a volume."""
    volume_id, values = volumes.get(tx, call.path["volume_id"])["id"], told(call).values()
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
        for one in tx.where(model.snapshots, volume_id=volume_id):
            snapshots.delete(tx, one["id"], is_forced=is_forced)
    volumes.delete(tx, volume_id, is_forced=is_forced)


ONE = "volumes/{volume_id}"
ROUTES = (
    operation("GET volumes", list_volumes, "list_volumes"),
    operation("GET volumes/detail", list_volumes, "list_volumes"),
    operation("GET volumes/summary", summarize_volumes, "list_volumes", since=12),
    operation("POST volumes", create_volume, "create_volume", NewVolumeBody, 202),
    operation("PUT volumes", miss_volume, "update_volume"),
    operation("DELETE volumes", miss_volume, "delete_volume"),
    operation(f"GET {ONE}", get_volume, "get_volume"),
    operation(f"PUT {ONE}", update_volume, "update_volume", enclosed("volume", Changes)),
    operation(f"DELETE {ONE}", delete_volume, "delete_volume", status=202),
)
