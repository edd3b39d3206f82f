"""What all operations share: who asks, in which microversion, and handlers of one transaction."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import wraps
from typing import Any

from pydantic import BaseModel
from sqlalchemy import Table
from starlette.responses import Response

from atoll import web
from atoll.booleans import LENIENT
from atoll.failures import InvalidError
from atoll.sql.transaction import Caller
from atoll.web import Call, HttpError, Microversion, QueryStyle, ResponseBody, Route, enclosed
from atoll.web.links import Links, resource_links
from atoll.web.route import FIRST
from volume.facade import Volumes
from volume.service.transaction import Transaction

VERSION = "/v3"
OF_PROJECT = f"{VERSION}/{{project_id}}"
QUERY_STYLE = QueryStyle(
    booleans=LENIENT,
    empty_flag=False,
    invalid_flag="Value '{value}' for '{name}' is not a boolean.",
    invalid_number="{name} param must be an integer from 0 on.",
)

Handler = Callable[[Volumes, Call[Any]], Awaitable[ResponseBody | Response]]
Function = Callable[[Transaction, Call[Any]], ResponseBody | Response]


def caller_of(call: Call[Any]) -> Caller:
    """Return for whom a request is done, if they may do it to what is theirs.

    Raises:
        ForbiddenError: they may not.
        HttpError: their token is for another project than the address.
    """
    if call.project_in_path() != call.caller.project_id:
        raise HttpError(400, "Malformed request url")
    return web.caller_of(call)


async def with_quotas(state: Volumes, caller: Caller) -> Caller:
    """Return a caller whose quotas are held."""
    return replace(caller, quotas=await state.quotas(caller.project_id))


def transaction(function: Function) -> Handler:
    """Make a handler of a function of one transaction, which only reads if the method is GET."""

    @wraps(function)
    async def handle(state: Volumes, call: Call[Any]) -> ResponseBody | Response:
        run = state.read if call.is_read else state.write
        return await run(caller_of(call), function, call)

    return handle


def charged(table: Table | None = None, key: str = "") -> Callable[[Function], Handler]:
    """Make a handler of a transaction that quotas apply to: the caller's, or an owner's.

    Args:
        table: of the thing whose project is charged when an administrator acts on it.
        key: the name of its id in the path or the body.
    """

    def decorate(function: Function) -> Handler:
        @wraps(function)
        async def handle(state: Volumes, call: Call[Any]) -> ResponseBody | Response:
            caller = caller_of(call)
            if caller.is_admin and table is not None:
                id_ = call.path.get(key) or getattr(told(call), key)
                if thing := await state.read(caller, Transaction.find, table, id_):
                    caller = replace(caller, project_id=thing["project_id"])
            return await state.write(await with_quotas(state, caller), function, call)

        return handle

    return decorate


def operation(
    name: str,
    handler: Handler,
    may: str,
    body: type[BaseModel] | None = None,
    status: int = 200,
    since: int = 0,
) -> Route[Volumes, Any]:
    """Return the route "METHOD path", below the project's unless the path begins with a slash."""
    method, path = name.split()
    path = path if path.startswith("/") else f"{OF_PROJECT}/{path}"
    first = Microversion(3, since) if since else FIRST
    return Route(method, path, handler, f"volume:{may}", body=body, status=status, since=first)


def action(
    path: str, name: str, handler: Handler, may: str, body: Any, status: int = 202, since: int = 0
) -> Route[Volumes, Any]:
    """Return the route of an action of the thing at a path."""
    route = operation(f"POST {path}/action", handler, may, enclosed(name, body), status, since)
    return replace(route, action=name)


def told(call: Call[Any]) -> Any:
    """Return the one member of a request's body."""
    (name,) = type(call.body).model_fields
    return getattr(call.body, name)


def needs(call: Call[Any], minor: int, /, **attributes: object) -> None:
    """Refuse attributes that are set although the request is older than they are."""
    for name, value in attributes.items():
        if value and not call.at_least(minor):
            raise InvalidError(f"Invalid input received: {name} needs microversion 3.{minor}.")


def sees_all(tx: Transaction, call: Call[Any]) -> bool:
    """Return whether an administrator asks for what all projects have."""
    return call.query.flag("all_tenants") and tx.caller.is_admin


def links(call: Call[Any], path: str) -> Links:
    """Return the addresses of something: of this version of the API, and for good."""
    return resource_links(call.url(""), VERSION, f"{call.path['project_id']}/{path}")
