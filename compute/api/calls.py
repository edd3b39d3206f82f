"""Helpers for all of Nova's operations: routes, query parameters, links and times."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import wraps
from typing import Annotated, Any, TypeAlias

from starlette.responses import Response

from atoll.booleans import LENIENT
from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import Caller
from atoll.sql.typed_table import RowT
from atoll.times import TimeFormat, format_time_ms, parse_datetime
from atoll.web import (
    Call,
    Listing,
    Microversion,
    Page,
    QueryStyle,
    ResponseBody,
    Route,
    caller_of,
    enclosed,
)
from atoll.web.dialect import JSON
from atoll.web.links import Links, resource_links
from compute.facade import Compute
from compute.model.rows import ServerRow
from compute.service import servers

VERSION = "/v2.1"
SERVER = "servers/{server_id}"
QUERY_STYLE = QueryStyle(
    booleans=LENIENT,
    empty_flag=True,
    invalid_flag="Invalid {name} filter [{value}]",
    invalid_number="Invalid {name} filter [{value}]",
    digits_max=9,
)
_PAGING = ("limit", "marker", "sort_key", "sort_dir")
_EPOCH = datetime.fromtimestamp(0, UTC)

Handler: TypeAlias = Callable[[Compute, Call[Any]], Awaitable[ResponseBody | Response]]
NOTHING = dict[str, Any] | str | None
"""The body of an action that takes no arguments; clients send any of these."""


class NovaListing(Listing):
    """A listing that rejects unknown parameters only from microversion 2.75, as Nova does."""

    def read(self, query: Iterable[tuple[str, str]]) -> Page:
        """Return the page that a query's paging parameters select."""
        return super().read(one for one in query if one[0] in _PAGING)


def route(
    method: str,
    path: str,
    handler: Handler,
    permission: str,
    status: int = 200,
    *,
    since: int = 0,
    until: int = 0,
    **more: Any,
) -> Route[Compute, Any]:
    """Return a route below /v2.1. `since` and `until` are minor microversion numbers."""

    @wraps(handler)
    async def handle(compute: Compute, call: Call[Any]) -> Response:
        if declared.listing and call.at_least(75):
            Listing.read(declared.listing, call.query.multi_items())
        result = await handler(compute, call)
        response = result if isinstance(result, Response) else respond(result, status)
        response.headers["x-compute-request-id"] = call.request_id
        return response

    spoken = {"since": since, "until": until}
    more |= {name: Microversion(2, minor) for name, minor in spoken.items() if minor}
    declared: Route[Compute, Any] = Route(
        method,
        f"{VERSION}/{path}".rstrip("/"),
        handle,
        f"compute:{permission}",
        status=status,
        **more,
    )
    return declared


def action(
    name: str,
    handler: Handler,
    permission: str,
    body: Any = NOTHING,
    status: int = 202,
    *,
    of: str = SERVER,
    **more: Any,
) -> Route[Compute, Any]:
    """Return the route of an action, which the request body's only key selects."""
    whole = enclosed(name, Annotated[body, name])  # names the schema after the action
    return route(
        "POST", f"{of}/action", handler, permission, status, action=name, body=whole, **more
    )


def respond(body: ResponseBody, status: int, **headers: str) -> Response:
    """Return a response. A body of None gives an empty response with any status, as in Nova."""
    response = Response(status_code=status) if body is None else JSON.write(body, status)
    response.headers.update(headers)
    return response


def payload(call: Call[Any]) -> Any:
    """Return the value of the request body's only key."""
    (inner,) = vars(call.body).values()
    return inner


def item_of(call: Call[Any], body: Json) -> Json:
    """Return a body of one key-value pair, after checking that the path names the same key."""
    if list(body) != [call.path["key"]]:
        raise InvalidError("Request body and URI mismatch")
    return body


async def with_quotas(compute: Compute, caller: Caller) -> Caller:
    """Return the caller with their project's quota limits loaded."""
    return replace(caller, quotas=await compute.quotas(caller.project_id))


async def server_of(compute: Compute, call: Call[Any]) -> ServerRow:
    """Return the server in the request's path."""
    return await compute.read(caller_of(call), servers.find, call.path["server_id"])


async def with_owners_quotas(compute: Compute, call: Call[Any]) -> Caller:
    """Return the caller with the quota limits of the project that owns the server in the path."""
    server = await server_of(compute, call)
    return replace(caller_of(call), quotas=await compute.quotas(server["project_id"]))


def links(call: Call[Any], path: str) -> Links:
    """Return a resource's `self` and `bookmark` links."""
    return resource_links(call.url(""), VERSION, path)


def page_of(call: Call[Any], rows: Sequence[RowT], key: str = "id") -> Sequence[RowT]:
    """Apply `marker`, `offset` and `limit` to a list in memory."""
    start, marker = call.query.number("offset"), call.page.marker
    keys = [str(row[key]) for row in rows]
    if marker and marker not in keys:
        raise InvalidError(f"Marker {marker[:64]} could not be found.")
    return rows[keys.index(marker) + 1 if marker else start :][: call.page.limit]


def parse_ms(text: str) -> int:
    """Parse an ISO 8601 time, by default in UTC, into milliseconds since 1970."""
    try:
        time = parse_datetime(text.strip()).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidError(f"Datetime is in invalid format: {text[:50]!r}") from error
    return max(0, (time - _EPOCH) // timedelta(milliseconds=1))


def changes_ms(call: Call[Any]) -> tuple[int, int]:
    """Return the range that the parameters `changes-since` and `changes-before` select."""
    query = call.query
    first_ms = parse_ms(query.get("changes-since", "1970-01-01"))
    last_ms = parse_ms(query.get("changes-before", "9999-12-31"))
    if first_ms > last_ms:
        raise InvalidError(
            "The value of changes-since must be less than or equal to changes-before."
        )
    return first_ms, last_ms


def format_time(time_ms: int) -> str | None:
    """Format a time as most Nova responses do: in UTC, without a zone. 0 becomes None."""
    return format_time_ms(time_ms, TimeFormat.MICROSECONDS_NO_ZONE) if time_ms else None
