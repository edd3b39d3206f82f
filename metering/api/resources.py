"""Resources: list, search, create, show, change, delete."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from pydantic import BaseModel, ConfigDict
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.json_input import parse_json
from atoll.json_types import Json
from atoll.listing import Listing, Page
from atoll.web import Call, ResponseBody, Route
from atoll.web.app import read_body
from metering.api.calls import anybody_of, caller_of, json, maker_of, page_of, paged
from metering.facade import Metering
from metering.service import resources, search, types
from metering.service.transaction import Transaction, creator_of, resource_id_of

PATH = "/v1/resource/{resource_type}"
ONE = f"{PATH}/{{resource_id}}"
SEARCH = "/v1/search/resource/{resource_type}"
SEARCH_BYTES_MAX = 64 * 1024
DELETED_MAX = 10_000
"""Resources that one request may delete."""
_SORTED = ("revision_start", "id", "type", "project_id", "user_id", "started_at", "ended_at")
LISTING = Listing(also=("details", "history", "filter"), sort=(*_SORTED, "original_resource_id"))


class ResourceBody(BaseModel):
    """Attributes of a resource, and its metrics; `metering.service.resources` judges them."""

    model_config = ConfigDict(extra="allow")


async def list_kinds(metering: Metering, call: Call[None]) -> ResponseBody:
    """List where the resources of each type are."""
    found = await metering.read(anybody_of(call), types.find)
    return {one["name"]: call.url(f"/v1/resource/{one['name']}") for one in found}


async def list_resources(metering: Metering, call: Call[None]) -> Response:
    """List resources of a type; `generic` is all."""
    return await _find(metering, call, call.query.get("filter"))


async def search_resources(metering: Metering, call: Call[None]) -> Response:
    """List resources that match an expression."""
    return await _find(metering, call, await expression_of(call))


async def _find(metering: Metering, call: Call[None], expression: object) -> Response:
    caller, type_ = caller_of(call), call.path["resource_type"]
    page = page_of(call, LISTING)
    if page.marker:
        page = replace(page, marker=resource_id_of(page.marker, creator_of(caller)))

    shown_type = "" if call.query.flag("details") else type_

    def run(transaction: Transaction) -> tuple[list[Json], str]:
        wanted = search.condition(transaction, expression)
        rows = resources.find(transaction, type_, page, wanted)
        entries = [dict(row) for row in rows.entries]
        if call.query.flag("history"):
            found = [one for row in entries for one in resources.history(transaction, row)]
        else:
            found = resources.show(transaction, entries, shown_type)
        return found, rows.next_marker

    return paged(call, *await metering.read(caller, run))


async def expression_of(call: Call[None]) -> object:
    """Return the expression of a search: in the query in words, or in the body as JSON."""
    if words := call.query.get("filter"):
        return words
    return parse_json(await read_body(call.request, SEARCH_BYTES_MAX) or b"{}", "The search")


async def create_resource(metering: Metering, call: Call[ResourceBody]) -> Response:
    """Create a resource, maybe with metrics."""
    caller, type_ = await maker_of(metering, call), call.path["resource_type"]

    def run(transaction: Transaction) -> Json:
        made = resources.create(transaction, type_, call.body.model_dump())
        return resources.show(transaction, [made], type_)[0]

    made = await metering.write(caller, run)
    return json(made, 201, {"location": call.url(f"/v1/resource/{type_}/{made['id']}")})


async def get_resource(metering: Metering, call: Call[None]) -> ResponseBody:
    """Show a resource."""
    type_ = call.path["resource_type"]

    def run(transaction: Transaction) -> Json:
        return resources.show(transaction, [_get(transaction, call)], type_)[0]

    return await metering.read(caller_of(call), run)


async def update_resource(metering: Metering, call: Call[ResourceBody]) -> ResponseBody:
    """Change a resource; what it was is kept in its history."""
    type_ = call.path["resource_type"]

    def run(transaction: Transaction) -> Json:
        told = call.body.model_dump()
        changed = resources.change(transaction, _get(transaction, call), told)
        return resources.show(transaction, [changed], type_)[0]

    return await metering.write(await maker_of(metering, call), run)


async def delete_resource(metering: Metering, call: Call[None]) -> ResponseBody:
    """Delete a resource with its metrics."""

    def run(transaction: Transaction) -> None:
        resources.remove(transaction, _get(transaction, call))

    await metering.write(caller_of(call), run)
    return None


async def delete_resources(metering: Metering, call: Call[None]) -> ResponseBody:
    """Delete the resources that match an expression, which must be given."""
    caller, type_ = caller_of(call), call.path["resource_type"]
    expression = await expression_of(call)
    if not expression:
        raise InvalidError("This deletes what matches a search, and there is none.")

    def run(transaction: Transaction) -> int:
        wanted = search.condition(transaction, expression)
        page = Page(sort=(("id", False),), limit=DELETED_MAX)
        rows = resources.find(transaction, type_, page, wanted)
        return resources.delete_many(transaction, [dict(row) for row in rows.entries])

    return {"deleted": await metering.write(caller, run)}


async def get_history(metering: Metering, call: Call[None]) -> Response:
    """List what a resource was, oldest first, and what it is."""

    def run(transaction: Transaction) -> list[Json]:
        return resources.history(transaction, _get(transaction, call))

    return json(await metering.read(caller_of(call), run))


def _get(transaction: Transaction, call: Call[Any]) -> Json:
    path = call.path
    return resources.get(transaction, path["resource_type"], path["resource_id"])


# Those with a type in their path are for all projects, and do something with the caller's own.
_LIST, _CREATE = "metering:list_resources", "metering:create_resources"
_GET, _CHANGE = "metering:get_resource", "metering:change_resources"
ROUTES = (
    Route("GET", "/v1/resource", list_kinds, _LIST),
    Route("GET", PATH, list_resources, _LIST),
    Route("POST", SEARCH, search_resources, _LIST, is_change=False),
    Route("POST", PATH, create_resource, _CREATE, body=ResourceBody, status=201),
    Route("DELETE", PATH, delete_resources, _CREATE),
    Route("GET", ONE, get_resource, _GET),
    Route("PATCH", ONE, update_resource, _CHANGE, body=ResourceBody),
    Route("DELETE", ONE, delete_resource, _CHANGE, status=204),
    Route("GET", f"{ONE}/history", get_history, _GET),
)
