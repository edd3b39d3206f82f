"""Operations on metadata definitions."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Final
from urllib.parse import quote

from sqlalchemy import Connection

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import ALL, where
from atoll.web import Call, ResponseBody, Route
from image.api.calls import asker_of, page_links
from image.api.definitions import Association, Body, Namespace, Object, Property, Tag, Tags
from image.api.listing import read_page
from image.facade import Images
from image.service import metadefs
from image.service.metadefs import OBJECTS, PROPERTIES, TAGS, TYPES, definition

_ALL: Final = "/v2/metadefs/namespaces"
_ONE: Final = f"{_ALL}/{{namespace}}"
_SCHEMAS: Final = "/v2/schemas/metadefs"
_READ, _CHANGE = "image:get_metadef", "image:change_metadef"
_TIMES: Final = ("created_at", "updated_at")


def _without(entry: Json, *names: str) -> Json:
    return {name: value for name, value in entry.items() if name not in names}


def _prefix(namespace: Json, call: Call[Any]) -> str:
    """Return what keys begin with for the type of resource that a query names."""
    asked = call.query.get("resource_type")
    return "".join(one.get("prefix", "") for one in namespace[TYPES] if one["name"] == asked)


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
    return await images.database.read(metadefs.get, asker_of(call), call.path["namespace"])


async def list_namespaces(images: Images, call: Call[None]) -> ResponseBody:
    """List the namespaces of metadata definitions."""
    query = call.query
    page = read_page(query, "namespace")
    whole = replace(page, limit=ALL.limit)
    if "visibility" in query:
        whole = where(whole, visibility=query["visibility"])
    found = await images.database.read(metadefs.find, asker_of(call), whole)
    if types := set(filter(None, query.get("resource_types", "").split(","))):
        found = [one for one in found if types & {kind["name"] for kind in one[TYPES]}]
    found = found[: page.limit]
    links = page_links(call, _ALL, found, page.limit)
    return {"namespaces": list(map(_summary, found)), "schema": f"{_SCHEMAS}/namespaces", **links}


async def create_namespace(images: Images, call: Call[Namespace]) -> ResponseBody:
    """Create a namespace."""
    told = call.body.kept()
    return _show(await images.database.write(metadefs.create, asker_of(call), told, images.now()))


async def get_namespace(images: Images, call: Call[None]) -> ResponseBody:
    """Show a namespace with its definitions."""
    found = await _get(images, call)
    return _show(found, _prefix(found, call))


async def update_namespace(images: Images, call: Call[Namespace]) -> ResponseBody:
    """Replace the attributes of a namespace."""
    asker, name, told = asker_of(call), call.path["namespace"], call.body.kept()
    return _show(await images.database.write(metadefs.change, asker, name, told, images.now()))


async def delete_namespace(images: Images, call: Call[None]) -> None:
    """Delete a namespace."""
    await images.database.write(metadefs.remove, asker_of(call), call.path["namespace"])


async def list_resource_types(images: Images, call: Call[None]) -> ResponseBody:
    """List the types of resources that namespaces are for."""
    found = await images.database.read(metadefs.find, asker_of(call), ALL)
    types = {one["name"]: one for namespace in found for one in namespace[TYPES]}
    shown = [{key: types[name][key] for key in ("name", *_TIMES)} for name in sorted(types)]
    return {"resource_types": shown}


@dataclass(frozen=True, slots=True)
class _Kind:
    """The operations on one kind of definition."""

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
        """List these definitions of a namespace."""
        namespace = await _get(images, call)
        if self.name == PROPERTIES:
            return {PROPERTIES: {one["name"]: self._show(one) for one in namespace[PROPERTIES]}}
        page, found = read_page(call.query, "name"), namespace[self.name]
        for key, descends in reversed(page.sort):
            found = sorted(found, key=lambda one: one[key], reverse=descends)
        if page.marker:
            found = found[found.index(definition(namespace, self.name, page.marker)) + 1 :]
        return {self.name: found[: page.limit] if "limit" in call.query else found}

    async def get(self, images: Images, call: Call[None]) -> ResponseBody:
        """Show a definition."""
        namespace = await _get(images, call)
        name = call.path["name"].removeprefix(_prefix(namespace, call))
        return self._show(definition(namespace, self.name, name))

    async def create(self, images: Images, call: Call[Any]) -> ResponseBody:
        """Add a definition."""
        return (await self._set(images, call, lambda old: [*old[self.name], call.body.kept()]))[-1]

    async def create_tag(self, images: Images, call: Call[None]) -> ResponseBody:
        """Add a tag."""
        try:
            tag = Tag(name=call.path["name"]).kept()
        except ValueError as error:
            raise InvalidError("The name of the tag is too long.") from error
        return (await self._set(images, call, lambda old: [*old[TAGS], tag]))[-1]

    async def create_tags(self, images: Images, call: Call[Tags]) -> ResponseBody:
        """Replace all tags; with `X-Openstack-Append: true`, add some."""
        appends = call.request.headers.get("x-openstack-append", "").lower() == "true"
        new = call.body.kept()[TAGS]
        await self._set(images, call, lambda old: old[TAGS] + new if appends else new)
        return {TAGS: new}

    async def update(self, images: Images, call: Call[Any]) -> ResponseBody:
        """Replace a definition, its name too."""

        def change(namespace: Json) -> list[Json]:
            since = definition(namespace, self.name, call.path["name"])["created_at"]
            return [*self._others(namespace, call), call.body.kept() | {"created_at": since}]

        return (await self._set(images, call, change))[-1]

    async def delete(self, images: Images, call: Call[None]) -> None:
        """Delete a definition."""
        await self._set(images, call, lambda old: self._others(old, call))

    async def clear(self, images: Images, call: Call[None]) -> None:
        """Delete all these definitions of a namespace."""
        await self._set(images, call, lambda _old: [])

    def _others(self, namespace: Json, call: Call[Any]) -> list[Json]:
        named = definition(namespace, self.name, call.path["name"])
        return [one for one in namespace[self.name] if one is not named]

    def _show(self, entry: Json) -> Json:
        return _without(entry, *_TIMES) if self.name == PROPERTIES else entry

    async def _set(
        self, images: Images, call: Call[Any], change: Callable[[Json], list[Json]]
    ) -> list[Json]:
        asker, deletes = asker_of(call), call.request.method == "DELETE"

        def run(connection: Connection) -> list[Json]:
            old = metadefs.get_own(connection, asker, call.path["namespace"], deletes=deletes)
            return metadefs.define(connection, old, self.name, change(old), images.now())

        return [self._show(one) for one in await images.database.write(run)]


ROUTES = (
    Route("GET", _ALL, list_namespaces, _READ),
    Route("POST", _ALL, create_namespace, _CHANGE, body=Namespace, status=201),
    Route("GET", _ONE, get_namespace, _READ),
    Route("PUT", _ONE, update_namespace, _CHANGE, body=Namespace),
    Route("DELETE", _ONE, delete_namespace, _CHANGE, status=204),
    Route("GET", "/v2/metadefs/resource_types", list_resource_types, _READ),
    *_Kind(PROPERTIES, PROPERTIES, Property).routes(),
    *_Kind(OBJECTS, OBJECTS, Object).routes(),
    *_Kind(TAGS, TAGS, Tag).routes(),
    *_Kind(TYPES, "resource_types", Association).routes(),
)
