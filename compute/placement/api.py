"""Placement's operations that read: https://docs.openstack.org/api-ref/placement/."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from email.utils import formatdate
from functools import wraps
from typing import Any, Final, NoReturn

from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM
from atoll.web import (
    Call,
    HttpError,
    Listing,
    Microversion,
    Microversions,
    ResponseBody,
    Route,
    version_document,
)
from atoll.web.dialect import JSON
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.placement import providers
from compute.placement.filters import parse_filter
from compute.placement.providers import RESOURCE_CLASSES, TRAITS, Inventory, Provider
from compute.service.hosts.hosts import HOSTS
from compute.service.servers import SERVERS

MICROVERSIONS: Final = Microversions("placement", Microversion(1, 0), Microversion(1, 22))
READ_ONLY: Final = (
    "This Placement API is a read-only view of the compute service's scheduler. Change hosts, "
    "aggregates and servers through the Compute API."
)
_GENERATION: Final = 0
"""Generations only serve to detect concurrent writes."""
_OF_PROVIDER: Final = {"resource_provider_generation": _GENERATION}
_LINKS: Final = {"inventories": 0, "usages": 0, "aggregates": 1, "traits": 6, "allocations": 11}


async def list_versions(_compute: Compute, call: Call[None]) -> ResponseBody:
    """List the versions of the API."""
    version = version_document("v1.0", call.url("/"), microversions=MICROVERSIONS)
    version["max_version"] = version.pop("version")
    return {"versions": [version]}


def _link(call: Call[Any], path: str, rel: str = "self") -> dict[str, str]:
    """Return a link without scheme and host, as Placement does."""
    return {"rel": rel, "href": f"{call.request.scope.get('root_path', '')}{path}"}


def _show_provider(call: Call[Any], provider: Provider) -> Json:
    path = f"/resource_providers/{provider.uuid}"
    parts = (name for name, minor in _LINKS.items() if call.at_least(minor))
    return {
        "uuid": provider.uuid,
        "name": provider.name,
        "generation": _GENERATION,
        "links": [_link(call, path), *(_link(call, f"{path}/{name}", name) for name in parts)],
        **call.since(14, parent_provider_uuid=None, root_provider_uuid=provider.uuid),
    }


def _show_inventory(inventory: Inventory) -> Json:
    return {
        "total": inventory.total,
        "reserved": inventory.reserved,
        "allocation_ratio": inventory.allocation_ratio,
        "min_unit": 1,
        "max_unit": inventory.capacity,
        "step_size": 1,
    }


async def _provider(compute: Compute, call: Call[None]) -> Provider:
    return await compute.read(SYSTEM, providers.get, call.path["uuid"])


async def list_providers(compute: Compute, call: Call[None]) -> ResponseBody:
    """List resource providers: one for each compute host."""
    selected = filter(
        parse_filter(call).matches, await compute.read(SYSTEM, providers.list_providers)
    )
    return {"resource_providers": [_show_provider(call, provider) for provider in selected]}


async def get_provider(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a resource provider."""
    return _show_provider(call, await _provider(compute, call))


async def list_inventories(compute: Compute, call: Call[None]) -> ResponseBody:
    """List a resource provider's inventories."""
    inventories = (await _provider(compute, call)).inventories
    views = {name: _show_inventory(inventory) for name, inventory in inventories.items()}
    return {"inventories": views, **_OF_PROVIDER}


async def get_inventory(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a resource provider's inventory of one resource class."""
    provider, name = await _provider(compute, call), call.path["name"]
    if name not in provider.inventories:
        raise NotFoundError(f"No inventory of class {name[:255]} for {provider.uuid}.")
    return {**_show_inventory(provider.inventories[name]), **_OF_PROVIDER}


async def list_provider_usages(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show how much of a resource provider's inventories is allocated."""
    inventories = (await _provider(compute, call)).inventories
    usages = {name: inventory.used for name, inventory in inventories.items()}
    return {"usages": usages, **_OF_PROVIDER}


async def list_provider_aggregates(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the UUIDs of a resource provider's host aggregates."""
    provider = await _provider(compute, call)
    return {"aggregates": sorted(provider.aggregates), **call.since(19, **_OF_PROVIDER)}


async def list_provider_traits(compute: Compute, call: Call[None]) -> ResponseBody:
    """List a resource provider's traits."""
    return {"traits": sorted((await _provider(compute, call)).traits), **_OF_PROVIDER}


async def list_provider_allocations(compute: Compute, call: Call[None]) -> ResponseBody:
    """List a resource provider's allocations, by server."""
    provider = await _provider(compute, call)
    rows = await compute.read(SYSTEM, providers.list_allocations, HOSTS.c.id == provider.uuid)
    views = {row.server_id: {"resources": row.resources} for row in rows}
    return {"allocations": views, **_OF_PROVIDER}


async def list_allocations(compute: Compute, call: Call[None]) -> ResponseBody:
    """List a server's allocations, by resource provider."""
    of_server = SERVERS.c.id == call.path["consumer_uuid"]
    rows = await compute.read(SYSTEM, providers.list_allocations, of_server)
    views = {
        row.provider_uuid: {"generation": _GENERATION, "resources": row.resources} for row in rows
    }
    owner = call.since(12, project_id=rows[0].project_id, user_id=rows[0].user_id) if rows else {}
    return {"allocations": views, **owner}


async def set_allocations(_compute: Compute, _call: Call[None]) -> NoReturn:
    """Refuse to change allocations."""
    raise HttpError(405, READ_ONLY, {"allow": ""})


async def list_usages(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the sums of a project's allocations."""
    call.allow(project=call.query.get("project_id", call.caller.project_id))
    owner = _required(call, "project_id"), call.query.get("user_id")
    return {"usages": await compute.read(SYSTEM, providers.usages_of, *owner)}


async def list_candidates(compute: Compute, call: Call[None]) -> ResponseBody:
    """List the resource providers that have capacity for an allocation."""
    _required(call, "resources")
    conditions, limit = parse_filter(call), call.query.number("limit")
    if "limit" in call.query and not limit:
        raise InvalidError("Invalid value '0' for limit: use a positive integer.")
    every = await compute.read(SYSTEM, providers.list_providers)
    selected = list(filter(conditions.matches, every))[: limit or None]
    amounts = {"resources": conditions.resources}

    def request(uuid: str) -> object:
        if call.at_least(12):
            return {uuid: amounts}
        return [{"resource_provider": {"uuid": uuid}, **amounts}]

    def summary(provider: Provider) -> Json:
        resources = {
            name: {"capacity": inventory.capacity, "used": inventory.used}
            for name, inventory in provider.inventories.items()
            if name in conditions.resources
        }
        return {"resources": resources, **call.since(17, traits=sorted(provider.traits))}

    return {
        "allocation_requests": [{"allocations": request(provider.uuid)} for provider in selected],
        "provider_summaries": {provider.uuid: summary(provider) for provider in selected},
    }


def _required(call: Call[None], name: str) -> str:
    if not call.query.get(name):
        raise InvalidError(f"Invalid query string parameters: {name!r} is required.")
    return call.query[name]


def _show_class(call: Call[None], name: str) -> Json:
    return {"name": name, "links": [_link(call, f"/resource_classes/{name}")]}


async def list_classes(_compute: Compute, call: Call[None]) -> ResponseBody:
    """List resource classes."""
    return {"resource_classes": [_show_class(call, name) for name in RESOURCE_CLASSES]}


async def get_class(_compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a resource class."""
    if (name := call.path["name"]) not in RESOURCE_CLASSES:
        raise NotFoundError(f"No such resource class: {name[:255]}.")
    return _show_class(call, name)


async def list_traits(compute: Compute, call: Call[None]) -> ResponseBody:
    """List traits."""
    operator, _, value = call.query.get("name", "startswith:").partition(":")
    if operator not in ("in", "startswith"):
        raise InvalidError("Invalid name filter: use name=in:A,B or name=startswith:A.")
    names = [
        name
        for name in TRAITS
        if (name in value.split(",") if operator == "in" else name.startswith(value))
    ]
    if "associated" in call.query:
        is_associated = call.query.flag("associated")
        every = await compute.read(SYSTEM, providers.list_providers)
        in_use = {trait for provider in every for trait in provider.traits}
        names = [name for name in names if (name in in_use) == is_associated]
    return {"traits": names}


async def get_trait(_compute: Compute, call: Call[None]) -> None:
    """Check that a trait exists."""
    if (name := call.path["name"]) not in TRAITS:
        raise NotFoundError(f"No such trait: {name[:255]}.")


def _get(
    path: str,
    handler: Callable[[Compute, Call[None]], Awaitable[ResponseBody]],
    permission: str,
    since: int = 0,
    params: Mapping[str, int] | None = None,
    status: int = 200,
) -> Route[Compute, None]:
    """Return a route. `params` has the first microversion of each query parameter."""

    @wraps(handler)
    async def handle(compute: Compute, call: Call[None]) -> Response:
        for name, minor in (params or {}).items():
            if name in call.query and not call.at_least(minor):
                raise InvalidError(f"The parameter {name} needs microversion 1.{minor}.")
        response = JSON.write(await handler(compute, call), status)
        if call.at_least(15):  # as Placement does for results that it computes
            now = formatdate(compute.now_s(), usegmt=True)
            response.headers.update({"cache-control": "no-cache", "last-modified": now})
        return response

    return Route(
        "GET",
        path,
        handle,
        f"placement:{permission}",
        status=status,
        since=Microversion(1, since),
        listing=Listing(also=tuple(params), is_paged=False) if params else None,
    )


_ONE: Final = "/resource_providers/{uuid}"
_OF_PROVIDERS = {
    "name": 0,
    "uuid": 0,
    "member_of": 3,
    "resources": 4,
    "in_tree": 14,
    "required": 18,
}
_OF_CANDIDATES = {"resources": 10, "limit": 16, "required": 17, "member_of": 21}
ROUTES: Final = (
    _get("/", list_versions, "list_versions"),
    _get("/resource_providers", list_providers, "list_providers", 0, _OF_PROVIDERS),
    _get(_ONE, get_provider, "list_providers"),
    _get(f"{_ONE}/inventories", list_inventories, "list_providers"),
    _get(f"{_ONE}/inventories/{{name}}", get_inventory, "list_providers"),
    _get(f"{_ONE}/usages", list_provider_usages, "list_providers"),
    _get(f"{_ONE}/aggregates", list_provider_aggregates, "list_providers", 1),
    _get(f"{_ONE}/traits", list_provider_traits, "list_providers", 6),
    _get(f"{_ONE}/allocations", list_provider_allocations, "list_allocations"),
    _get("/allocations/{consumer_uuid}", list_allocations, "list_allocations"),
    Route(
        "POST",
        "/allocations",
        set_allocations,
        "placement:list_allocations",
        since=Microversion(1, 13),
        is_change=False,  # it is always refused
    ),
    _get("/allocation_candidates", list_candidates, "list_providers", 10, _OF_CANDIDATES),
    _get("/usages", list_usages, "list_usages", 9, {"project_id": 9, "user_id": 9}),
    _get("/resource_classes", list_classes, "list_providers", 2),
    _get("/resource_classes/{name}", get_class, "list_providers", 2),
    _get("/traits", list_traits, "list_providers", 6, {"name": 6, "associated": 6}),
    _get("/traits/{name}", get_trait, "list_providers", 6, status=204),
)
