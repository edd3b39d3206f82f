"""The host aggregates API."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any

from pydantic import Field

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, caller_of, enclosed
from compute.api.bodies import EMPTY_IS_NULL, Body, Id, Key, Name, Text
from compute.api.calls import action, format_time, payload, route
from compute.api.proxies.forwarder import forward
from compute.facade import Compute
from compute.model.rows import AggregateRow
from compute.service.hosts import aggregates


class AggregateChanges(Body):
    """The name of an aggregate, and the zone of its hosts."""

    name: Name = ""
    availability_zone: Annotated[Name | None, EMPTY_IS_NULL] = None


class NewAggregate(AggregateChanges):
    """A new aggregate."""

    name: Name


class Member(Body):
    """The host to add to or remove from an aggregate."""

    host: Name


class Labels(Body):
    """Metadata to set on an aggregate; null deletes a key."""

    metadata: dict[Key, Text | None]


class CachedImage(Body):
    """An image to cache on the hosts of an aggregate."""

    id: Id


def _summary(call: Call[Any], row: AggregateRow) -> Json:
    return {
        "id": row["number"],
        "name": row["name"],
        "availability_zone": row["metadata"].get(aggregates.ZONE),
        "created_at": format_time(row["created_ms"]),
        "updated_at": format_time(row["updated_ms"]),
        "deleted": False,
        "deleted_at": None,
        **call.since(41, uuid=row["id"]),
    }


def _show(call: Call[Any], row: AggregateRow) -> Json:
    return {**_summary(call, row), "hosts": row["hosts"], "metadata": row["metadata"]}


async def _change(
    compute: Compute, call: Call[Any], change: Callable[..., AggregateRow], *arguments: object
) -> ResponseBody:
    row = await compute.write(caller_of(call), change, call.path["aggregate_id"], *arguments)
    return {"aggregate": _show(call, row)}


async def list_aggregates(compute: Compute, call: Call[None]) -> ResponseBody:
    """List aggregates."""
    rows = await compute.read(caller_of(call), aggregates.list_aggregates)
    return {"aggregates": [_show(call, row) for row in rows]}


async def create_aggregate(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Create an aggregate."""
    body = payload(call)
    row = await compute.write(caller_of(call), aggregates.create, body.name, body.availability_zone)
    return {"aggregate": _summary(call, row)}


async def get_aggregate(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Show an aggregate."""
    row = await compute.read(caller_of(call), aggregates.get, call.path["aggregate_id"])
    return {"aggregate": _show(call, row)}


async def update_aggregate(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Change an aggregate's name or availability zone."""
    zone = payload(call).model_dump(exclude_unset=True, exclude={"name"})
    return await _change(compute, call, aggregates.change, zone, payload(call).name)


async def delete_aggregate(compute: Compute, call: Call[None]) -> None:
    """Delete an aggregate that has no hosts."""
    await compute.write(caller_of(call), aggregates.remove, call.path["aggregate_id"])


async def add_host(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Add a host to an aggregate."""
    return await _change(compute, call, aggregates.add_host, payload(call).host)


async def remove_host(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Remove a host from an aggregate."""
    return await _change(compute, call, aggregates.remove_host, payload(call).host)


async def set_labels(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Set or remove keys of an aggregate's metadata."""
    return await _change(compute, call, aggregates.change, payload(call).metadata)


async def cache_images(compute: Compute, call: Call[Any]) -> None:
    """Cache images on the hosts of an aggregate, so that servers boot from them faster."""
    row = await compute.read(caller_of(call), aggregates.get, call.path["aggregate_id"])
    hosts: list[str | None] = [*row["hosts"]] or [None]
    for image in payload(call):
        for host in hosts:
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
