"""The API of metadata definitions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Final
from urllib.parse import quote

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import ALL, where
from atoll.web import Call, ResponseBody, Route
from image.api.calls import caller_of, page_links
from image.api.definitions import Association, Body, Namespace, Object, Property, Tag, Tags
from image.api.listing import read_page
from image.facade import Images
from image.service import metadefs
from image.service.metadefs import OBJECTS, PROPERTIES, TAGS, TYPES, definition
from image.service.transaction import Transaction

_ALL: Final = "/v2/metadefs/namespaces"
_ONE: Final = f"{_ALL}/{{namespace}}"
_SCHEMAS: Final = "/v2/schemas/metadefs"
_READ, _CHANGE = "image:get_metadef", "image:change_metadef"
_TIMES: Final = ("created_at", "updated_at")


def _without(entry: Json, *names: str) -> Json:
    return {name: value for name, value in entry.items() if name not in names}


def _prefix(namespace: Json, call: Call[Any]) -> str:
    """Return the key prefix for the resource type that the query names."""
    resource_type = call.query.get("resource_type")
    return "".join(
        one.get("prefix", "") for one in namespace[TYPES] if one["name"] == resource_type
    )


def _summary(namespace: Json) -> Json:
    path = f"{_ALL}/{quote(namespace['id'], safe=':')}"
    links = {"namespace": namespace["id"], "self": path, "schema": f"{_SCHEMAS}/namespace"}
    return _without(namespace, "id", PROPERTIES, OBJECTS, TAGS) | links


def _show(namespace: Json, prefix: str = "") -> Json:
    keys = {prefix + one["name"]: _without(one, "name", *_TIMES) for one in namespace[PROPERTIES]}
    objects = [
        one
        | {PROPERTIES: {prefix + name: key for name, key in one[PROPERTIES].items()}}
        | {"required": [prefix + name for name in one.get("required", ())]}
        for one in namespace[OBJECTS]
    ]
    return _summary(namespace) | {PROPERTIES: keys, OBJECTS: objects, TAGS: namespace[TAGS]}


async def _get(images: Images, call: Call[Any]) -> Json:
    return await images.read(caller_of(call), metadefs.get, call.path["namespace"])


async def list_namespaces(images: Images, call: Call[None]) -> ResponseBody:
    """List the namespaces of metadata definitions."""
    query = call.query
    page = read_page(query, "namespace")
    whole = replace(page, limit=ALL.limit)
    if "visibility" in query:
        whole = where(whole, visibility=query["visibility"])
    matches = await images.read(caller_of(call), metadefs.find, whole)
    if types := set(filter(None, query.get("resource_types", "").split(","))):
        matches = [one for one in matches if types & {kind["name"] for kind in one[TYPES]}]
    matches = matches[: page.limit]
    links = page_links(call, _ALL, matches, page.limit)
    return {"namespaces": list(map(_summary, matches)), "schema": f"{_SCHEMAS}/namespaces", **links}


async def create_namespace(images: Images, call: Call[Namespace]) -> ResponseBody:
    """Create a namespace."""
    body = call.body.stored()
    return _show(await images.write(caller_of(call), metadefs.create, body))


async def get_namespace(images: Images, call: Call[None]) -> ResponseBody:
    """Show a namespace with its definitions."""
    namespace = await _get(images, call)
    return _show(namespace, _prefix(namespace, call))


async def update_namespace(images: Images, call: Call[Namespace]) -> ResponseBody:
    """Replace the attributes of a namespace."""
    caller, name, body = caller_of(call), call.path["namespace"], call.body.stored()
    return _show(await images.write(caller, metadefs.change, name, body))


async def delete_namespace(images: Images, call: Call[None]) -> None:
    """Delete a namespace."""
    await images.write(caller_of(call), metadefs.remove, call.path["namespace"])


async def list_resource_types(images: Images, call: Call[None]) -> ResponseBody:
    """List the resource types that namespaces apply to."""
    matches = await images.read(caller_of(call), metadefs.find, ALL)
    types = {one["name"]: one for namespace in matches for one in namespace[TYPES]}
    views = [{key: types[name][key] for key in ("name", *_TIMES)} for name in sorted(types)]
    return {"resource_types": views}


@dataclass(frozen=True, slots=True)
class _Definitions:
    """The handlers for one kind of definition: properties, objects, tags or resource types."""

    name: str
    path: str
    body: type[Body]

    def routes(self) -> Iterator[Route[Images, Any]]:
        every, one = f"{_ONE}/{self.path}", f"{_ONE}/{self.path}/{{name}}"
        yield Route("GET", every, self.find, _READ)
        if self.name == TAGS:
            yield Route("POST", every, self.create_tags, _CHANGE, body=Tags, status=201)
            yield Route("POST", one, self.create_tag, _CHANGE, status=201)
        else:
            yield Route("POST", every, self.create, _CHANGE, body=self.body, status=201)
        if self.name != TYPES:
            yield Route("GET", one, self.get, _READ)
            yield Route("PUT", one, self.update, _CHANGE, body=self.body)
            yield Route("DELETE", every, self.clear, _CHANGE, status=204)
        yield Route("DELETE", one, self.delete, _CHANGE, status=204)

    async def find(self, images: Images, call: Call[None]) -> ResponseBody:
        """List a namespace's definitions of this kind."""
        namespace = await _get(images, call)
        if self.name == PROPERTIES:
            return {PROPERTIES: {one["name"]: self._show(one) for one in namespace[PROPERTIES]}}
        page, matches = read_page(call.query, "name"), namespace[self.name]
        for key, descends in reversed(page.sort):
            matches = sorted(matches, key=lambda one: one[key], reverse=descends)
        if page.marker:
            matches = matches[matches.index(definition(namespace, self.name, page.marker)) + 1 :]
        return {self.name: matches[: page.limit] if "limit" in call.query else matches}

    async def get(self, images: Images, call: Call[None]) -> ResponseBody:
        """Show a definition."""
        namespace = await _get(images, call)
        name = call.path["name"].removeprefix(_prefix(namespace, call))
        return self._show(definition(namespace, self.name, name))

    async def create(self, images: Images, call: Call[Any]) -> ResponseBody:
        """Add a definition."""
        new = call.body.stored()
        return (await self._set(images, call, lambda old: [*old[self.name], new]))[-1]

    async def create_tag(self, images: Images, call: Call[None]) -> ResponseBody:
        """Add a tag."""
        try:
            tag = Tag(name=call.path["name"]).stored()
        except ValueError as error:
            raise InvalidError("The name of the tag is too long.") from error
        return (await self._set(images, call, lambda old: [*old[TAGS], tag]))[-1]

    async def create_tags(self, images: Images, call: Call[Tags]) -> ResponseBody:
        """Replace all tags; with `X-Openstack-Append: true`, add some."""
        appends = call.request.headers.get("x-openstack-append", "").lower() == "true"
        new = call.body.stored()[TAGS]
        await self._set(images, call, lambda old: old[TAGS] + new if appends else new)
        return {TAGS: new}

    async def update(self, images: Images, call: Call[Any]) -> ResponseBody:
        """Replace a definition, including its name."""

        def change(namespace: Json) -> list[Json]:
            since = definition(namespace, self.name, call.path["name"])["created_at"]
            return [*self._others(namespace, call), call.body.stored() | {"created_at": since}]

        return (await self._set(images, call, change))[-1]

    async def delete(self, images: Images, call: Call[None]) -> None:
        """Delete a definition."""
        await self._set(images, call, lambda old: self._others(old, call))

    async def clear(self, images: Images, call: Call[None]) -> None:
        """Delete all of a namespace's definitions of this kind."""
        await self._set(images, call, lambda _old: [])

    def _others(self, namespace: Json, call: Call[Any]) -> list[Json]:
        named = definition(namespace, self.name, call.path["name"])
        return [one for one in namespace[self.name] if one is not named]

    def _show(self, entry: Json) -> Json:
        return _without(entry, *_TIMES) if self.name == PROPERTIES else entry

    async def _set(
        self, images: Images, call: Call[Any], change: Callable[[Json], list[Json]]
    ) -> list[Json]:
        deletes = call.request.method == "DELETE"

        def run(tx: Transaction) -> list[Json]:
            old = metadefs.get_own(tx, call.path["namespace"], deletes=deletes)
            return metadefs.define(tx, old, self.name, change(old))

        return [self._show(one) for one in await images.write(caller_of(call), run)]


ROUTES = (
    Route("GET", _ALL, list_namespaces, _READ),
    Route("POST", _ALL, create_namespace, _CHANGE, body=Namespace, status=201),
    Route("GET", _ONE, get_namespace, _READ),
    Route("PUT", _ONE, update_namespace, _CHANGE, body=Namespace),
    Route("DELETE", _ONE, delete_namespace, _CHANGE, status=204),
    Route("GET", "/v2/metadefs/resource_types", list_resource_types, _READ),
    *_Definitions(PROPERTIES, PROPERTIES, Property).routes(),
    *_Definitions(OBJECTS, OBJECTS, Object).routes(),
    *_Definitions(TAGS, TAGS, Tag).routes(),
    *_Definitions(TYPES, "resource_types", Association).routes(),
)
