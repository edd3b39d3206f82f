"""Disks that are adopted as volumes or snapshots, or forgotten without being deleted."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pydantic import AliasChoices, Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import Listing
from atoll.sql.transaction import Caller
from atoll.web import Call, ResponseBody, enclosed
from volume import protocol
from volume.api import snapshots as snapshot_api
from volume.api import volumes as volume_api
from volume.api.backends.services import ASK_DEADLINE_S
from volume.api.bodies import Changes, Closed, Id, Nothing, OptionalText
from volume.api.calls import action, caller_of, operation, told, transaction, with_quotas
from volume.errors import MissingError
from volume.facade import Volumes
from volume.service import backends, manage, snapshots, types, volumes
from volume.service.scheduler import Backend
from volume.service.transaction import Transaction

_LISTING = Listing(also=("host", "cluster", "offset"), sort=("reference", "size"))


class Reference(Closed):
    """A disk of a back end."""

    disk_id: protocol.Id = Field(validation_alias=AliasChoices("source-name", "source-id"))


class ManagedVolume(Changes):
    """A disk that becomes a volume."""

    ref: Reference
    host: OptionalText = None
    cluster: OptionalText = None
    volume_type: OptionalText = None
    availability_zone: OptionalText = None
    bootable: bool | None = None


class ManagedSnapshot(Changes):
    """A disk that becomes a snapshot."""

    ref: Reference
    volume_id: Id


async def _disks(
    state: Volumes, caller: Caller, name: str | None
) -> tuple[Backend, Mapping[str, int]]:
    """Return a back end, and the sizes of its disks as its agent finds them now."""
    if not name:
        raise InvalidError("One and only one of cluster and host must be set.")
    backend = await state.read(caller, backends.get, name)
    address = protocol.address_of(backend.name)
    return backend, await state.bus.call(address, {"ask": "disks"}, deadline_s=ASK_DEADLINE_S)


async def list_manageable(state: Volumes, call: Call[None]) -> ResponseBody:
    """List the disks of a back end; any that is free can become a volume or a snapshot."""
    caller, asked = caller_of(call), call.query
    page = _LISTING.read(asked.multi_items())
    _, sizes = await _disks(state, caller, asked.get("host") or asked.get("cluster"))
    owners, (key, descends) = await state.read(caller, manage.owners), page.sort[0]
    ids = sorted(sizes, key=lambda id_: (sizes[id_] if key == "size" else 0, id_), reverse=descends)
    marked = [at + 1 for at, id_ in enumerate(ids) if id_ in page.marker] if page.marker else [0]
    if not marked:
        raise MissingError("Marker", page.marker[:64])
    kind = "snapshots" if "manageable_snapshots" in call.request.scope["path"] else "volumes"
    shown = [
        {
            "reference": {"source-name": id_},
            "size": -(-sizes[id_] // protocol.GIB),
            "safe_to_manage": id_ not in owners,
            "reason_not_safe": "already managed" if id_ in owners else None,
            "cinder_id": owners.get(id_),
            "extra_info": None,
            **({"source_reference": None} if kind == "snapshots" else {}),
        }
        for id_ in ids[marked[0] + call.query.number("offset") :][: page.limit]
    ]
    return {f"manageable-{kind}": shown}


async def manage_volume(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Make a volume of a disk that a back end has."""
    asked: ManagedVolume = told(call)
    caller = await with_quotas(state, caller_of(call))
    backend, sizes = await _disks(state, caller, asked.host or asked.cluster)
    if asked.availability_zone not in (None, "", backend.zone):
        raise InvalidError(f"The back end {backend.name} is in the zone {backend.zone}.")

    def adopt(tx: Transaction) -> ResponseBody:
        disk = manage.unowned(tx, backend, sizes, asked.ref.disk_id)
        shown = asked.values() | {"is_bootable": bool(asked.bootable)}
        kind = types.named(tx, asked.volume_type)
        row = manage.adopt_volume(tx, backend, disk, kind, **shown)
        return volume_api.show_changed(tx, call, row)

    return await state.write(caller, adopt)


async def manage_snapshot(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Make a snapshot of a disk that a volume's back end has."""
    asked: ManagedSnapshot = told(call)
    volume = await state.read(caller := caller_of(call), volumes.get, asked.volume_id)
    caller = await with_quotas(state, replace(caller, project_id=volume["project_id"]))
    backend, sizes = await _disks(state, caller, volume["host"])

    def adopt(tx: Transaction) -> Json:
        disk = manage.unowned(tx, backend, sizes, asked.ref.disk_id)
        return manage.adopt_snapshot(tx, asked.volume_id, disk, **asked.values())

    return {"snapshot": snapshot_api.show(call, await state.write(caller, adopt))}


@transaction
def unmanage_volume(tx: Transaction, call: Call[Any]) -> None:
    """Forget a volume, and leave its disk."""
    volumes.delete(tx, call.path["volume_id"], keeps_disk=True)


@transaction
def unmanage_snapshot(tx: Transaction, call: Call[Any]) -> None:
    """Forget a snapshot, and leave its disk."""
    snapshots.delete(tx, call.path["snapshot_id"], keeps_disk=True)


_MAY = "manage_disks"
_VOLUME, _SNAPSHOT = enclosed("volume", ManagedVolume), enclosed("snapshot", ManagedSnapshot)
ROUTES = (
    operation("GET manageable_volumes", list_manageable, _MAY, since=8),
    operation("GET manageable_volumes/detail", list_manageable, _MAY, since=8),
    operation("POST manageable_volumes", manage_volume, _MAY, _VOLUME, 202, since=8),
    operation("POST os-volume-manage", manage_volume, _MAY, _VOLUME, 202),
    action(volume_api.ONE, "os-unmanage", unmanage_volume, _MAY, Nothing),
    operation("GET manageable_snapshots", list_manageable, _MAY, since=8),
    operation("GET manageable_snapshots/detail", list_manageable, _MAY, since=8),
    operation("POST manageable_snapshots", manage_snapshot, _MAY, _SNAPSHOT, 202, since=8),
    operation("POST os-snapshot-manage", manage_snapshot, _MAY, _SNAPSHOT, 202),
    action(snapshot_api.ONE, "os-unmanage", unmanage_snapshot, _MAY, Nothing),
)
