"""Host aggregates."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any

from pydantic import Field

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, caller_of, enclosed
from compute.api.bodies import EMPTY_IS_NULL, Body, Id, Key, Name, Text
from compute.api.calls import action, asked, moment, route
from compute.api.proxies.forwarder import forward
from compute.facade import Compute
from compute.service.hosts import aggregates


class AggregateChanges(Body):
    """The name of an aggregate, and the zone of its hosts."""

    name: Name = ""
    availability_zone: Annotated[Name | None, EMPTY_IS_NULL] = None


class NewAggregate(AggregateChanges):
    """A new aggregate."""

    name: Name


class Member(Body):
    """A host."""

    host: Name


class Labels(Body):
    """Metadata of an aggregate; null removes a key."""

    metadata: dict[Key, Text | None]


class CachedImage(Body):
    """An image."""

    id: Id


def _summary(call: Call[Any], row: Json) -> Json:
    return {
        "id": row["number"],
        "name": row["name"],
        "availability_zone": row["metadata"].get(aggregates.ZONE),
        "created_at": moment(row["created_ms"]),
        "updated_at": moment(row["updated_ms"]),
        "deleted": False,
        "deleted_at": None,
        **call.since(41, uuid=row["id"]),
    }


def _show(call: Call[Any], row: Json) -> Json:
    return {**_summary(call, row), "hosts": row["hosts"], "metadata": row["metadata"]}


async def _change(
    compute: Compute, call: Call[Any], change: Callable[..., Json], *arguments: object
) -> ResponseBody:
    row = await compute.write(caller_of(call), change, call.path["aggregate_id"], *arguments)
    return {"aggregate": _show(call, row)}


async def list_aggregates(compute: Compute, call: Call[None]) -> ResponseBody:
    """List aggregates."""
    rows = await compute.read(caller_of(call), aggregates.list_aggregates)
    return {"aggregates": [_show(call, row) for row in rows]}


async def create_aggregate(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Create an aggregate."""
    told = asked(call)
    row = await compute.write(caller_of(call), aggregates.create, told.name, told.availability_zone)
    return {"aggregate": _summary(call, row)}


async def get_aggregate(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Show an aggregate."""
    row = await compute.read(caller_of(call), aggregates.get, call.path["aggregate_id"])
    return {"aggregate": _show(call, row)}


async def update_aggregate(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Rename an aggregate, or its zone."""
    zone = asked(call).model_dump(exclude_unset=True, exclude={"name"})
    return await _change(compute, call, aggregates.change, zone, asked(call).name)


async def delete_aggregate(compute: Compute, call: Call[None]) -> None:
    """Delete an aggregate that has no hosts."""
    await compute.write(caller_of(call), aggregates.remove, call.path["aggregate_id"])


async def add_host(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Put a host into an aggregate."""
    return await _change(compute, call, aggregates.add_host, asked(call).host)


async def remove_host(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Take a host out of an aggregate."""
    return await _change(compute, call, aggregates.remove_host, asked(call).host)


async def set_labels(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Set or remove keys of an aggregate's metadata."""
    return await _change(compute, call, aggregates.change, asked(call).metadata)


async def cache_images(compute: Compute, call: Call[Any]) -> None:
    """Have images ready to be cloned on the hosts of an aggregate."""
    row = await compute.read(caller_of(call), aggregates.get, call.path["aggregate_id"])
    for image in asked(call):
        for host in row["hosts"] or [None]:
            body = {"image_base": {"image_id": image.id, "host": host}}
            await forward(compute, call, "volume", "POST", "image-bases", body=body)


_ALL, _ONE, _CHANGE = "os-aggregates", "os-aggregates/{aggregate_id}", "update_aggregates"
_CACHE = enclosed("cache", Annotated[list[CachedImage], Field(min_length=1, max_length=100)])
ROUTES = (
    route("GET", _ALL, list_aggregates, "list_aggregates"),
    route("POST", _ALL, create_aggregate, _CHANGE, body=enclosed("aggregate", NewAggregate)),
    route("GET", _ONE, get_aggregate, "list_aggregates"),
    route("PUT", _ONE, update_aggregate, _CHANGE, body=enclosed("aggregate", AggregateChanges)),
    route("DELETE", _ONE, delete_aggregate, _CHANGE),
    action("add_host", add_host, _CHANGE, Member, 200, of=_ONE),
    action("remove_host", remove_host, _CHANGE, Member, 200, of=_ONE),
    action("set_metadata", set_labels, _CHANGE, Labels, 200, of=_ONE),
    route("POST", f"{_ONE}/images", cache_images, _CHANGE, 202, body=_CACHE, since=81),
)
