"""Helpers for all handlers: the caller, transactions, routes and microversions."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import wraps
from typing import Any

from pydantic import BaseModel
from sqlalchemy import Table
from starlette.responses import Response

from atoll import web
from atoll.booleans import LENIENT
from atoll.failures import InvalidError
from atoll.json_types import Json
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
    """Authorize a request for the caller's own project, and return the caller.

    Raises:
        ForbiddenError: the policy denies the operation.
        HttpError: the token is scoped to another project than the one in the URL.
    """
    if call.project_in_path() != call.caller.project_id:
        raise HttpError(400, "Malformed request url")
    return web.caller_of(call)


async def with_quotas(state: Volumes, caller: Caller) -> Caller:
    """Return the caller with its project's quotas, so that transactions enforce them."""
    return replace(caller, quotas=await state.quotas(caller.project_id))


def transaction(function: Function) -> Handler:
    """Turn a function into a handler that runs it in one transaction, read-only for GET."""

    @wraps(function)
    async def handle(state: Volumes, call: Call[Any]) -> ResponseBody | Response:
        run = state.read if call.is_read else state.write
        return await run(caller_of(call), function, call)

    return handle


async def payer(state: Volumes, call: Call[Any], table: Table | None, key: str) -> Caller:
    """Return the caller with its own quotas, or with the project and quotas of a resource's owner.

    Args:
        table: if an administrator acts on a row of it, that row's project is charged.
        key: the name of the row's id in the path or the body.
    """
    caller = caller_of(call)
    if caller.is_admin and table is not None:
        id_ = call.path.get(key) or getattr(body_of(call), key)
        if resource := await state.read(caller, Transaction.find, table, id_):
            caller = replace(caller, project_id=resource["project_id"])
    return await with_quotas(state, caller)


def charged(table: Table | None = None, key: str = "") -> Callable[[Function], Handler]:
    """Like `transaction`, but enforce the quotas of the `payer`."""

    def decorate(function: Function) -> Handler:
        @wraps(function)
        async def handle(state: Volumes, call: Call[Any]) -> ResponseBody | Response:
            return await state.write(await payer(state, call, table, key), function, call)

        return handle

    return decorate


def operation(
    name: str,
    handler: Handler,
    permission: str,
    body: type[BaseModel] | None = None,
    status: int = 200,
    since: int = 0,
    *,
    id_: str = "",
) -> Route[Volumes, Any]:
    """Return the route "METHOD path". A path without a leading slash is below the project's.

    The project can be omitted. Microversion 3.67 announces that, but all versions allow it.
    """
    method, path = name.split()
    alias = "" if path.startswith("/") else f"{VERSION}/{path}"
    path = f"{OF_PROJECT}/{path}" if alias else path
    first = Microversion(3, since) if since else FIRST
    permission = f"volume:{permission}"
    return Route(
        method,
        path,
        handler,
        permission,
        alias=alias,
        body=body,
        status=status,
        since=first,
        operation_id=id_,
    )


def action(
    path: str,
    name: str,
    handler: Handler,
    permission: str,
    body: Any,
    status: int = 202,
    since: int = 0,
) -> Route[Volumes, Any]:
    """Return the route of an action on the resource at a path."""
    route = operation(
        f"POST {path}/action", handler, permission, enclosed(name, body), status, since
    )
    return replace(route, action=name)


def body_of(call: Call[Any]) -> Any:
    """Return the only member of a request's body, such as the object under "volume"."""
    (name,) = type(call.body).model_fields
    return getattr(call.body, name)


def needs(call: Call[Any], minor: int, /, **attributes: object) -> None:
    """Raise InvalidError if an attribute is set and the microversion is below 3.`minor`."""
    for name, value in attributes.items():
        if value and not call.at_least(minor):
            raise InvalidError(f"Invalid input received: {name} needs microversion 3.{minor}.")


def sees_all(tx: Transaction, call: Call[Any]) -> bool:
    """Return whether an administrator requests `all_tenants`."""
    return call.query.flag("all_tenants") and tx.caller.is_admin


def pick(row: Mapping[str, object], *names: str) -> Json:
    """Return the columns of a row that the API shows under the same names."""
    return {name: row[name] for name in names}


def links(call: Call[Any], path: str) -> Links:
    """Return the "self" and "bookmark" links of a resource."""
    prefix = f"{call.path['project_id']}/" if "project_id" in call.path else ""
    return resource_links(call.url(""), VERSION, prefix + path)
