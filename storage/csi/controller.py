"""CSI's controller service. A volume's id is its name, and a snapshot's is VOLUME@SNAPSHOT."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from atoll.json_types import Json
from storage.csi.arguments import (
    NODE_PREFIX,
    name_for,
    read_access,
    read_parameters,
    require,
    size_within,
)
from storage.csi.errors import CsiError
from storage.csi.messages import Message
from storage.volume.client import VolumeClient
from storage.volume.errors import MissingError
from storage.volume.model import VolumeInfo

DEFAULT_BYTES: Final = 2**30
_CAPABILITIES: Final = range(1, 10)
"""From CREATE_DELETE_VOLUME to EXPAND_VOLUME."""
_PAGE_PREFIX: Final = "from:"


class Controller:
    """The service csi.v1.Controller. Its calls are idempotent because the API's are."""

    def __init__(self, client: VolumeClient) -> None:
        self._client = client

    async def controller_get_capabilities(self, _: Message) -> Json:
        """Return the optional calls that are supported."""
        return {"capabilities": [{"rpc": {"value": value}} for value in _CAPABILITIES]}

    async def create_volume(self, request: Message) -> Json:
        """Create an empty volume, or a clone of a volume or snapshot."""
        require(request, "name", "volume_capabilities")
        for capability in request.volume_capabilities:
            read_access(capability)
        is_encrypted = read_parameters(request, "encrypted").get("encrypted")
        if request.HasField("volume_content_source"):
            volume = await self._clone(request, encrypts=is_encrypted)
            return {"volume": _view(volume) | {"content_source": request.volume_content_source}}
        capacity = request.capacity_range
        default_bytes = min(DEFAULT_BYTES, capacity.limit_bytes or DEFAULT_BYTES)
        size_bytes = size_within(capacity, capacity.required_bytes or default_bytes)
        name = name_for(request.name)
        volume = await self._client.create(name, size_bytes, is_encrypted=is_encrypted)
        return {"volume": _view(volume)}

    async def _clone(self, request: Message, *, encrypts: bool | None) -> VolumeInfo:
        source, snapshot = request.volume_content_source, None
        if source.HasField("snapshot"):
            name, snapshot = _split(source.snapshot.id)
        else:
            name = name_for(source.volume.id)
        volume = await self._client.get(name)
        sizes = {"": volume.size_bytes} | {s.name: s.size_bytes for s in volume.snapshots}
        size_bytes = size_within(request.capacity_range, sizes.get(snapshot or "", 0))
        return await self._client.clone(
            name,
            name_for(request.name),
            snapshot=snapshot,
            size_bytes=size_bytes,
            encrypts=encrypts,
        )

    async def delete_volume(self, request: Message) -> None:
        """Delete a volume that has no attachments or snapshots."""
        require(request, "volume_id")
        with suppress(MissingError):
            await self._client.delete(name_for(request.volume_id))

    async def controller_publish_volume(self, request: Message) -> None:
        """Attach a volume. The node fetches the export's name itself, because it is a secret."""
        require(request, "volume_id", "node_id", "volume_capability")
        is_read_only = read_access(request.volume_capability).is_read_only or request.readonly
        volume, node = await self._client.get(name_for(request.volume_id)), request.node_id
        if not node.startswith(NODE_PREFIX):
            raise CsiError("NOT_FOUND", f"{node!r} is not the id of one of this driver's nodes")
        for other in volume.attachments:
            # A mounted file system must not change under a reader either.
            if other.name.startswith(NODE_PREFIX) and other.is_read_only != is_read_only:
                code = "ALREADY_EXISTS" if other.name == node else "FAILED_PRECONDITION"
                mode = "read-only" if other.is_read_only else "for writing"
                raise CsiError(code, f"{volume.name} is attached {mode} to {other.name}")
        await self._client.attach(volume.name, node, is_read_only=is_read_only, has_failover=True)

    async def controller_unpublish_volume(self, request: Message) -> None:
        """Detach a volume. This fences the node, which need not respond."""
        require(request, "volume_id")
        with suppress(MissingError):
            volume = await self._client.get(name_for(request.volume_id))
            nodes = [a.name for a in volume.attachments if a.name.startswith(NODE_PREFIX)]
            for node in nodes:
                if request.node_id in ("", node):
                    await self._client.detach(volume.name, node)

    async def validate_volume_capabilities(self, request: Message) -> Json:
        """Confirm capabilities, or explain why not."""
        require(request, "volume_id", "volume_capabilities")
        await self._client.get(name_for(request.volume_id))
        try:
            for capability in request.volume_capabilities:
                read_access(capability)
        except CsiError as error:
            return {"message": str(error)}
        return {"confirmed": {"volume_capabilities": list(request.volume_capabilities)}}

    async def controller_expand_volume(self, request: Message) -> Json:
        """Extend a volume, which may be in use."""
        require(request, "volume_id", "capacity_range")
        volume = await self._client.get(name_for(request.volume_id))
        size_bytes = size_within(request.capacity_range, volume.size_bytes)
        await self._client.resize(volume.name, size_bytes)
        return {"capacity_bytes": size_bytes, "node_expansion_required": True}

    async def list_volumes(self, request: Message) -> Json:
        """Return a page of the pool's volumes."""
        return _page(request, "volume", {v.name: _view(v) for v in await self._client.volumes()})

    async def get_capacity(self, _: Message) -> Json:
        """Return the free space, or the rest of the quota if that is less."""
        capacity = await self._client.room()
        free_bytes = capacity.free_bytes
        if capacity.quota_bytes:
            free_bytes = min(free_bytes, capacity.quota_bytes - capacity.provisioned_bytes)
        return {"available_capacity": max(0, free_bytes)}

    async def create_snapshot(self, request: Message) -> Json:
        """Create a snapshot. CSI requires its name to be unique among all volumes."""
        require(request, "name", "source_volume_id")
        read_parameters(request)
        source, name = name_for(request.source_volume_id), name_for(request.name)
        for other in await self._client.volumes():
            if other.name != source and any(s.name == name for s in other.snapshots):
                raise CsiError("ALREADY_EXISTS", f"{name} is a snapshot of {other.name} already")
        volume = await self._client.snapshot(source, name)
        return {"snapshot": _snapshot_views([volume])[f"{source}@{name}"]}

    async def delete_snapshot(self, request: Message) -> None:
        """Delete a snapshot."""
        require(request, "snapshot_id")
        with suppress(MissingError):
            await self._client.delete(*_split(request.snapshot_id))

    async def list_snapshots(self, request: Message) -> Json:
        """Return a page of snapshots."""
        volumes = await self._client.volumes()
        views = _snapshot_views(v for v in volumes if request.source_volume_id in ("", v.name))
        matches = {id_: view for id_, view in views.items() if request.snapshot_id in ("", id_)}
        return _page(request, "snapshot", matches)


def _split(snapshot_id: str) -> tuple[str, str]:
    volume, _, snapshot = snapshot_id.partition("@")
    return name_for(volume), name_for(snapshot)


def _view(volume: VolumeInfo) -> Json:
    return {"volume_id": volume.name, "capacity_bytes": volume.size_bytes}


def _snapshot_views(volumes: Iterable[VolumeInfo]) -> dict[str, Json]:
    return {
        f"{volume.name}@{snapshot.name}": {
            "snapshot_id": f"{volume.name}@{snapshot.name}",
            "source_volume_id": volume.name,
            "size_bytes": snapshot.size_bytes,
            "creation_time": {"seconds": snapshot.made_s},
            "ready_to_use": True,
        }
        for volume in volumes
        for snapshot in volume.snapshots
    }


def _page(request: Message, kind: str, views: Mapping[str, Json]) -> Json:
    token = request.starting_token
    if token and not token.startswith(_PAGE_PREFIX):
        raise CsiError("ABORTED", f"{token!r} is not the token of a page; start again")
    if request.max_entries < 0:
        raise CsiError("INVALID_ARGUMENT", "max_entries cannot be negative")
    ids = sorted(id_ for id_ in views if id_ >= token.removeprefix(_PAGE_PREFIX))
    count = request.max_entries or len(ids)
    return {
        "entries": [{kind: views[id_]} for id_ in ids[:count]],
        "next_token": _PAGE_PREFIX + ids[count] if count < len(ids) else "",
    }
