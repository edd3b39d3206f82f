"""Builds responses in Keystone's format: each resource under its name, with links."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from atoll.json_types import Json
from atoll.web import Call, QueryStyle, Resource, ResponseBody
from identity.driver.query import Truncated, select
from identity.service.records import AnyRecord
from identity.service.transaction import ID_SIZE_BYTES

QUERY_STYLE = QueryStyle(
    booleans={"0": False}, empty_flag=True, unknown_flag=True, joins_tags=False
)
"""In Keystone, a flag is set by any value but 0."""


class Plain(Resource):
    """A resource whose list, create, show, update and delete routes use Keystone's format."""

    __slots__ = ()

    def new_id(self, call: Call[Any]) -> str:
        """Return a new unique id, without dashes."""
        return call.random.randbytes(ID_SIZE_BYTES).hex()

    def show(self, call: Call[Any], ref: Json) -> ResponseBody:
        """Return the response for one resource."""
        return member(call, self.name, self.path, ref)

    def show_all(self, call: Call[Any], refs: Sequence[Json]) -> ResponseBody:
        """Return the response for a page of resources."""
        return collection(call, self.plural, self.path, refs)


def member(call: Call[Any], name: str, path: str, ref: AnyRecord) -> ResponseBody:
    """Return the response for one resource, such as a "project" below "/v3/projects"."""
    return {name: with_link(call, path, ref)}


def collection(call: Call[Any], name: str, path: str, refs: Sequence[AnyRecord]) -> ResponseBody:
    """Return the response for a page of resources, with a link to the next page if it is full."""
    base = call.url(path) + "/"
    views = [{**ref, "links": {"self": base + ref["id"]}} for ref in refs]
    body: dict[str, object] = {name: views, "links": own_links(call)}
    is_full = bool(refs) and len(refs) >= call.page.limit
    if is_full:
        body["links"] = own_links(call, call.next_url(refs[-1]["id"]))
    if is_full or isinstance(refs, Truncated):
        body["truncated"] = True
    return body


def selection(call: Call[Any], name: str, path: str, refs: Iterable[AnyRecord]) -> ResponseBody:
    """Like `collection`, but first apply the request's filters, order and paging in memory."""
    return collection(call, name, path, select(refs, call.page))


def with_link(call: Call[Any], path: str, ref: AnyRecord) -> Json:
    """Return a resource with the link to itself."""
    return {**ref, "links": {"self": f"{call.url(path)}/{ref['id']}"}}


def own_links(call: Call[Any], next_url: str | None = None) -> dict[str, str | None]:
    """Return the `links` object of the requested URL."""
    query = call.request.url.query
    here = call.own_url()
    return {"next": next_url, "self": f"{here}?{query}" if query else here, "previous": None}
