"""Nova's proxy API for volumes and snapshots."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, enclosed
from compute.api.bodies import Body, Count, Id, Metadata, Text
from compute.api.calls import NovaListing, page_of, payload
from compute.api.proxies.forwarder import forward, proxy, refuse_empty_id, without_id
from compute.facade import Compute


class _Named(Body):
    display_name: Text | None = None
    display_description: Text | None = None


class NewVolume(_Named):
    """A new volume."""

    size: Count
    volume_type: Text | None = None
    metadata: Metadata | None = None
    snapshot_id: Id | None = None
    availability_zone: Text | None = None


class NewSnapshot(_Named):
    """A new snapshot."""

    volume_id: Id
    force: bool = False


def _basics(resource: Json) -> Json:
    return {
        **{name: resource[name] for name in ("id", "status", "size")},
        "createdAt": resource["created_at"],
        "displayName": resource["name"],
        "displayDescription": resource["description"],
    }


def _show_volume(volume: Json) -> Json:
    ids = dict.fromkeys(("id", "volumeId"), volume["id"])
    attachments = [
        {**ids, "serverId": one["server_id"], "device": one["device"]}
        for one in volume["attachments"]
    ]
    return _basics(volume) | {
        "availabilityZone": volume["availability_zone"],
        "volumeType": volume["volume_type"],
        "snapshotId": volume["snapshot_id"],
        "metadata": volume["metadata"],
        "attachments": attachments or [{}],
    }


def _show_snapshot(snapshot: Json) -> Json:
    return _basics(snapshot) | {"volumeId": snapshot["volume_id"]}


def _routes(
    name: str, new: type[Body], show: Callable[[Json], Json]
) -> Iterator[Route[Compute, Any]]:
    plural = f"{name}s"

    async def list_all(compute: Compute, call: Call[None]) -> ResponseBody:
        """List volumes or snapshots."""
        if call.request.url.path.endswith("/"):
            await refuse_empty_id(compute, call)
        response = await forward(compute, call, "volume", "GET", plural, "detail")
        return {plural: [show(one) for one in page_of(call, response[plural])]}

    async def create(compute: Compute, call: Call[Any]) -> ResponseBody:
        """Create a volume or snapshot."""
        fields = payload(call).model_dump(exclude_none=True)
        body = {name: {key.removeprefix("display_"): value for key, value in fields.items()}}
        return {
            name: show((await forward(compute, call, "volume", "POST", plural, body=body))[name])
        }

    async def get(compute: Compute, call: Call[None]) -> ResponseBody:
        """Show a volume or snapshot."""
        return {
            name: show(
                (await forward(compute, call, "volume", "GET", plural, *call.path.values()))[name]
            )
        }

    async def delete(compute: Compute, call: Call[None]) -> None:
        """Delete a volume or snapshot."""
        await forward(compute, call, "volume", "DELETE", plural, *call.path.values())

    path, listing = f"os-{plural}", NovaListing(also=("offset",))
    yield proxy("GET", path, list_all, listing=listing)
    yield proxy("GET", f"{path}/detail", list_all, listing=listing)
    yield proxy("POST", path, create, body=enclosed(name, new))
    yield proxy("GET", f"{path}/{{{name}_id}}", get)
    yield proxy("DELETE", f"{path}/{{{name}_id}}", delete, 202)
    yield without_id(path)


ROUTES = (
    *_routes("volume", NewVolume, _show_volume),
    *_routes("snapshot", NewSnapshot, _show_snapshot),
)
