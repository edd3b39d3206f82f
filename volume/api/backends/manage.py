"""Manage and unmanage: adopt disks as volumes or snapshots, or release them undeleted."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pydantic import AliasChoices, Field

from atoll.failures import InvalidError
from atoll.listing import Listing
from atoll.sql.transaction import Caller
from atoll.web import Call, ResponseBody, enclosed
from volume import protocol
from volume.api import snapshots as snapshot_api
from volume.api import volumes as volume_api
from volume.api.backends.services import AGENT_DEADLINE_S
from volume.api.bodies import Changes, Closed, Id, Nothing, OptionalText
from volume.api.calls import action, body_of, caller_of, operation, transaction, with_quotas
from volume.errors import NotFoundError
from volume.facade import Volumes
from volume.model import SnapshotRow
from volume.service import backends, manage, snapshots, types, volumes
from volume.service.scheduler import Backend
from volume.service.transaction import Transaction

_LISTING = Listing(also=("host", "cluster", "offset"), sort=("reference", "size"), descending=True)


class Reference(Closed):
    """A reference to an existing disk on a back end."""

    disk_id: protocol.Id = Field(validation_alias=AliasChoices("source-name", "source-id"))


class ManagedVolume(Changes):
    """A disk to adopt as a volume."""

    ref: Reference
    host: OptionalText = None
    cluster: OptionalText = None
    volume_type: OptionalText = None
    availability_zone: OptionalText = None
    bootable: bool | None = None


class ManagedSnapshot(Changes):
    """A disk to adopt as a snapshot."""

    ref: Reference
    volume_id: Id


async def _disks(
    state: Volumes, caller: Caller, name: str | None
) -> tuple[Backend, Mapping[str, int]]:
    """Return a back end, and the current sizes of its disks by id."""
    if not name:
        raise InvalidError("One and only one of cluster and host must be set.")
    backend = await state.read(caller, backends.get, name)
    address = protocol.address_of(backend.name)
    return backend, await state.bus.call(address, {"ask": "disks"}, deadline_s=AGENT_DEADLINE_S)


async def _is_encrypted(
    state: Volumes, backend: Backend, sizes: Mapping[str, int], ref: Reference
) -> bool:
    if ref.disk_id not in sizes or not state.can_encrypt():  # older agents lack the request
        return False
    address, request = (
        protocol.address_of(backend.name),
        {"ask": "encrypted", "disk_id": ref.disk_id},
    )
    return bool((await state.bus.call(address, request, deadline_s=AGENT_DEADLINE_S))["is_so"])


async def list_manageable(state: Volumes, call: Call[None]) -> ResponseBody:
    """List a back end's disks, and whether each can be adopted as a volume or snapshot."""
    caller, params = caller_of(call), call.query
    page = _LISTING.read(params.multi_items())
    _, sizes = await _disks(state, caller, params.get("host") or params.get("cluster"))
    owners, (key, descends) = await state.read(caller, manage.owners), page.sort[0]
    ids = sorted(sizes, key=lambda id_: (sizes[id_] if key == "size" else 0, id_), reverse=descends)
    marked = [at + 1 for at, id_ in enumerate(ids) if id_ in page.marker] if page.marker else [0]
    if not marked:
        raise NotFoundError("Marker", page.marker[:64])
    kind = "snapshots" if "manageable_snapshots" in call.request.scope["path"] else "volumes"
    view = [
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
    return {f"manageable-{kind}": view}


async def manage_volume(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Adopt a back end's disk as a volume."""
    params: ManagedVolume = body_of(call)
    caller = await with_quotas(state, caller_of(call))
    backend, sizes = await _disks(state, caller, params.host or params.cluster)
    if params.availability_zone not in (None, "", backend.zone):
        raise InvalidError(f"The back end {backend.name} is in the zone {backend.zone}.")
    is_encrypted = await _is_encrypted(state, backend, sizes, params.ref)

    def adopt(tx: Transaction) -> ResponseBody:
        disk = manage.unowned(tx, backend, sizes, params.ref.disk_id)
        columns = params.values() | {"is_bootable": bool(params.bootable)}
        volume_type = manage.type_for(tx, params.volume_type, is_encrypted=is_encrypted)
        row = manage.adopt_volume(tx, backend, disk, volume_type, **columns)
        return volume_api.show_changed(tx, call, row)

    return await state.write(caller, adopt)


async def manage_snapshot(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Adopt a disk of a volume's back end as a snapshot."""
    params: ManagedSnapshot = body_of(call)
    volume = await state.read(caller := caller_of(call), volumes.get, params.volume_id)
    caller = await with_quotas(state, replace(caller, project_id=volume["project_id"]))
    backend, sizes = await _disks(state, caller, volume["host"])
    is_encrypted = await _is_encrypted(state, backend, sizes, params.ref)

    def adopt(tx: Transaction) -> SnapshotRow:
        disk = manage.unowned(tx, backend, sizes, params.ref.disk_id)
        if is_encrypted != types.is_encrypted(tx, volume):
            raise InvalidError("The disk and the volume must both be encrypted, or neither.")
        return manage.adopt_snapshot(tx, params.volume_id, disk, **params.values())

    return {"snapshot": snapshot_api.show(call, await state.write(caller, adopt))}


@transaction
def unmanage_volume(tx: Transaction, call: Call[Any]) -> None:
    """Delete a volume's record, but keep its disk."""
    volumes.delete(tx, call.path["volume_id"], keeps_disk=True)


@transaction
def unmanage_snapshot(tx: Transaction, call: Call[Any]) -> None:
    """Delete a snapshot's record, but keep its disk."""
    snapshots.delete(tx, call.path["snapshot_id"], keeps_disk=True)


_PERMISSION = "manage_disks"
_VOLUME, _SNAPSHOT = enclosed("volume", ManagedVolume), enclosed("snapshot", ManagedSnapshot)
ROUTES = (
    operation("GET manageable_volumes", list_manageable, _PERMISSION, since=8),
    operation("GET manageable_volumes/detail", list_manageable, _PERMISSION, since=8),
    operation("POST manageable_volumes", manage_volume, _PERMISSION, _VOLUME, 202, since=8),
    operation("POST os-volume-manage", manage_volume, _PERMISSION, _VOLUME, 202),
    action(volume_api.ONE, "os-unmanage", unmanage_volume, _PERMISSION, Nothing),
    operation("GET manageable_snapshots", list_manageable, _PERMISSION, since=8),
    operation("GET manageable_snapshots/detail", list_manageable, _PERMISSION, since=8),
    operation("POST manageable_snapshots", manage_snapshot, _PERMISSION, _SNAPSHOT, 202, since=8),
    operation("POST os-snapshot-manage", manage_snapshot, _PERMISSION, _SNAPSHOT, 202),
    action(snapshot_api.ONE, "os-unmanage", unmanage_snapshot, _PERMISSION, Nothing),
)
