"""Wraps resources for clients: each under its name, with links to itself."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from atoll.json_types import Json
from atoll.web import Call, QueryStyle, Resource, ResponseBody
from identity.driver.query import Cut, select
from identity.service.transaction import ID_SIZE_BYTES

QUERY_STYLE = QueryStyle(
    booleans={"0": False}, empty_flag=True, unknown_flag=True, joins_tags=False
)
"""In Keystone, a flag is set by any value but 0."""


class Plain(Resource):
    """A resource with the usual operations, in Keystone's format."""

    __slots__ = ()

    def new_id(self, call: Call[Any]) -> str:
        """Return an id that nothing has."""
        return call.random.randbytes(ID_SIZE_BYTES).hex()

    def show(self, call: Call[Any], ref: Json) -> ResponseBody:
        """Return the answer that is one resource."""
        return member(call, self.name, self.path, ref)

    def show_all(self, call: Call[Any], refs: Sequence[Json]) -> ResponseBody:
        """Return the answer that is a page of resources."""
        return collection(call, self.plural, self.path, refs)


def member(call: Call[Any], name: str, path: str, ref: Json) -> ResponseBody:
    """Return one resource.

    Args:
        call: the request.
        name: such as "project".
        path: of its collection, such as "/v3/projects".
        ref: the resource.
    """
    return {name: with_link(call, path, ref)}


def collection(call: Call[Any], name: str, path: str, refs: Sequence[Json]) -> ResponseBody:
    """Return a page of resources, and the way to the next one where there may be one.

    Args:
        call: the request.
        name: such as "projects".
        path: of the collection, such as "/v3/projects".
        refs: the resources.
    """
    base = call.url(path) + "/"
    shown = [{**ref, "links": {"self": base + ref["id"]}} for ref in refs]
    answer: dict[str, object] = {name: shown, "links": own_links(call)}
    is_full = bool(refs) and len(refs) >= call.page.limit
    if is_full:
        answer["links"] = own_links(call, call.next_url(refs[-1]["id"]))
    if is_full or isinstance(refs, Cut):
        answer["truncated"] = True
    return answer


def selection(call: Call[Any], name: str, path: str, refs: Iterable[Json]) -> ResponseBody:
    """Return the page that is asked for of resources that are all at hand; see `collection`."""
    return collection(call, name, path, select(refs, call.page))


def with_link(call: Call[Any], path: str, ref: Json) -> Json:
    """Return a resource with the link to itself."""
    return {**ref, "links": {"self": f"{call.url(path)}/{ref['id']}"}}


def own_links(call: Call[Any], next_url: str | None = None) -> dict[str, str | None]:
    """Return the links of what was asked for."""
    query = call.request.url.query
    here = call.own_url()
    return {"next": next_url, "self": f"{here}?{query}" if query else here, "previous": None}
