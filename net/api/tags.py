"""The tags of resources."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from atoll.failures import NotFoundError
from atoll.web import Call, ResponseBody, Route, caller_of
from net.api.bodies import TAGS_MAX, Body, Tags
from net.api.collection import accessed
from net.api.collections import QOS_POLICIES, TAGGED
from net.errors import InvalidInput, TagNotFound
from net.facade import Net
from net.service.resource import ResourceType, tags_of
from net.service.transaction import Transaction

_KINDS: dict[str, ResourceType[Any]] = {one.plural: one.kind for one in TAGGED}


class TagsBody(Body):
    """Tags for a resource."""

    tags: Tags


async def get_tags(net: Net, call: Call[None]) -> ResponseBody:
    """List the tags of a resource."""
    return {"tags": await net.read(caller_of(call), _tags, call)}


async def check_tag(net: Net, call: Call[None]) -> ResponseBody:
    """Check whether a resource has a tag."""
    _without(await net.read(caller_of(call), _tags, call), call.path["tag"])
    return None


async def set_tags(net: Net, call: Call[TagsBody]) -> ResponseBody:
    """Replace all tags of a resource."""
    return await _change(net, call, lambda _: call.body.tags)


async def add_tags(net: Net, call: Call[TagsBody]) -> ResponseBody:
    """Add tags to a resource."""
    return await _change(net, call, lambda old: old + call.body.tags)


async def add_tag(net: Net, call: Call[None]) -> ResponseBody:
    """Add one tag to a resource."""
    return await _change(net, call, lambda old: [*old, call.path["tag"]])


async def delete_tags(net: Net, call: Call[None]) -> ResponseBody:
    """Remove all tags from a resource."""
    await _change(net, call, lambda _: [])
    return None


async def delete_tag(net: Net, call: Call[None]) -> ResponseBody:
    """Remove one tag from a resource."""
    await _change(net, call, lambda old: _without(old, call.path["tag"]))
    return None


async def _change(
    net: Net, call: Call[Any], change: Callable[[list[str]], list[str]]
) -> ResponseBody:
    def run(tx: Transaction) -> ResponseBody:
        (kind, id_), tags = _resource(call), sorted(set(change(_tags(tx, call))))
        if len(tags) > TAGS_MAX or any(len(tag) > 255 for tag in tags):
            raise InvalidInput(f"a resource has at most {TAGS_MAX} tags of 255 characters")
        kind.change(tx, kind.get(tx, id_), {"tags": tags})
        return {"tags": tags}

    return await net.write(caller_of(call), run)


def _tags(tx: Transaction, call: Call[Any]) -> list[str]:
    id_ = accessed(tx, call, *_resource(call))["id"]
    return tags_of(tx, [id_])[id_]


def _without(tags: list[str], tag: str) -> list[str]:
    if tag not in tags:
        raise TagNotFound(tag[:255])
    return [one for one in tags if one != tag]


def _resource(call: Call[Any]) -> tuple[ResourceType[Any], str]:
    """Return the resource type and id that the path names."""
    plural = call.path.get("resource_type", QOS_POLICIES.plural).replace("-", "_")
    if plural not in _KINDS:
        raise NotFoundError("a resource with tags", plural[:50])
    return _KINDS[plural], call.path["resource_id"]


ROUTES: tuple[Route[Net, Any], ...] = tuple(
    route
    for path in (
        "/v2.0/{resource_type}/{resource_id}/tags",
        "/v2.0/qos/policies/{resource_id}/tags",
    )
    for route in (
        Route("GET", path, get_tags, "network:get_tags"),
        Route("PUT", path, set_tags, "network:update_tags", body=TagsBody),
        Route("POST", path, add_tags, "network:update_tags", body=TagsBody),
        Route("DELETE", path, delete_tags, "network:update_tags", status=204),
        Route("GET", f"{path}/{{tag}}", check_tag, "network:get_tags", status=204),
        Route("PUT", f"{path}/{{tag}}", add_tag, "network:update_tags", status=201),
        Route("DELETE", f"{path}/{{tag}}", delete_tag, "network:update_tags", status=204),
    )
)
