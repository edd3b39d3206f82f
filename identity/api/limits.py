"""Limits and registered limits."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, attributes, enclosed
from identity.api.answers import Plain, collection, member, own_links, selection
from identity.api.bodies import (
    LimitChanges,
    NewLimit,
    NewRegisteredLimit,
    RegisteredLimitChanges,
)
from identity.api.views import listing
from identity.facade import Identity
from identity.service import limits, projects
from identity.service.tables import LIMITS, REGISTERED_LIMITS

_ALL, _REGISTERED = "/v3/limits", "/v3/registered_limits"
_REGISTERED_LIMITS = Plain(
    service="identity",
    name="registered_limit",
    plural="registered_limits",
    path=_REGISTERED,
    listing=listing("service_id", "region_id", "resource_name", sort=("resource_name", "id")),
    find=REGISTERED_LIMITS.list,
    get=REGISTERED_LIMITS.get,
    changes=RegisteredLimitChanges,
    change=limits.update_registered,
    delete=limits.delete_registered,
)
_FILTERS = ("service_id", "region_id", "resource_name", "project_id", "domain_id")


async def register(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create registered limits."""
    call.allow()
    created = await identity.write(limits.register, _bodies(call, "registered_limits"))
    return collection(call, "registered_limits", _REGISTERED, created)


async def list_limits(identity: Identity, call: Call[None]) -> ResponseBody:
    """List limits: all, or those of the caller's project or domain."""
    call.allow()
    caller, rows = call.caller, await identity.read(limits.list_all)
    if not caller.is_system and "admin" not in caller.roles:
        if caller.domain_id:
            rows = [limit for limit in rows if limit["domain_id"] == caller.domain_id]
        else:
            rows = [limit for limit in rows if limit["project_id"] == caller.project_id]
    return selection(call, "limits", _ALL, rows)


async def create_limits(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create limits of projects and domains."""
    call.allow()
    created = await identity.write(limits.create, _bodies(call, "limits"))
    return collection(call, "limits", _ALL, created)


async def show_model(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show the enforcement model of limits."""
    call.allow()
    text = "Limit enforcement and validation does not take project hierarchy into consideration."
    return {"model": {"name": "flat", "description": text}, "links": own_links(call)}


async def show_limit(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show a limit."""
    limit = await identity.read(limits.get, call.path["limit_id"])
    domain_id = limit["domain_id"]
    if limit["project_id"]:
        domain_id = (await identity.read(projects.get, limit["project_id"]))["domain_id"]
    call.allow(domain=domain_id or "", project=limit["project_id"] or "")
    return member(call, "limit", _ALL, limit)


async def update_limit(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Change a limit."""
    call.allow()
    ref = await identity.write(limits.update, call.path["limit_id"], attributes(call))
    return member(call, "limit", _ALL, ref)


async def delete_limit(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete a limit."""
    call.allow()
    await identity.write(LIMITS.delete, call.path["limit_id"])
    return None


def _bodies(call: Call[Any], name: str) -> list[Json]:
    return [one.model_dump(exclude_unset=True) for one in getattr(call.body, name)]


_ONE = _ALL + "/{limit_id}"
_MAY = "identity:"

ROUTES = (
    *_REGISTERED_LIMITS.routes(),
    Route(
        "POST",
        _REGISTERED,
        register,
        _MAY + "create_registered_limits",
        body=enclosed("registered_limits", list[NewRegisteredLimit]),
        status=201,
    ),
    Route("GET", _ALL, list_limits, _MAY + "list_limits", listing=listing(*_FILTERS, sort=("id",))),
    Route(
        "POST",
        _ALL,
        create_limits,
        _MAY + "create_limits",
        body=enclosed("limits", list[NewLimit]),
        status=201,
    ),
    Route("GET", _ALL + "/model", show_model, _MAY + "get_limit_model"),
    Route("GET", _ONE, show_limit, _MAY + "get_limit"),
    Route("PATCH", _ONE, update_limit, _MAY + "update_limit", body=enclosed("limit", LimitChanges)),
    Route("DELETE", _ONE, delete_limit, _MAY + "delete_limit", status=204),
)
