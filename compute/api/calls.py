"""What all of Nova's operations share: routes, queries, links and times."""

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
"""What clients send with an action that takes no arguments."""


class NovaListing(Listing):
    """A listing whose unknown parameters are refused only from 2.75 on, as in Nova."""

    def read(self, query: Iterable[tuple[str, str]]) -> Page:
        """Return the page that a query asks for."""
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
    """Return an operation below /v2.1. `since` and `until` are the minor parts of microversions."""

    @wraps(handler)
    async def handle(compute: Compute, call: Call[Any]) -> Response:
        if made.listing and call.at_least(75):
            Listing.read(made.listing, call.query.multi_items())
        result = await handler(compute, call)
        response = result if isinstance(result, Response) else answer(result, status)
        response.headers["x-compute-request-id"] = call.request_id
        return response

    spoken = {"since": since, "until": until}
    more |= {name: Microversion(2, minor) for name, minor in spoken.items() if minor}
    made: Route[Compute, Any] = Route(
        method,
        f"{VERSION}/{path}".rstrip("/"),
        handle,
        f"compute:{permission}",
        status=status,
        **more,
    )
    return made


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
    """Return an operation that the body of its request names."""
    whole = enclosed(name, Annotated[body, name])  # so the schema is called after the action
    return route(
        "POST", f"{of}/action", handler, permission, status, action=name, body=whole, **more
    )


def answer(body: ResponseBody, status: int, **headers: str) -> Response:
    """Return an answer. Nova has empty ones with any status."""
    response = Response(status_code=status) if body is None else JSON.write(body, status)
    response.headers.update(headers)
    return response


def asked(call: Call[Any]) -> Any:
    """Return what the only member of a body holds."""
    (inner,) = vars(call.body).values()
    return inner


def item_of(call: Call[Any], told: Json) -> Json:
    """Return the one item of a body, which the path names too."""
    if list(told) != [call.path["key"]]:
        raise InvalidError("Request body and URI mismatch")
    return told


async def with_quotas(compute: Compute, caller: Caller) -> Caller:
    """Return a caller whose quotas are held."""
    return replace(caller, quotas=await compute.quotas(caller.project_id))


async def server_of(compute: Compute, call: Call[Any]) -> Json:
    """Return the server that a path names."""
    return await compute.read(caller_of(call), servers.find, call.path["server_id"])


async def with_owners_quotas(compute: Compute, call: Call[Any]) -> Caller:
    """Return a caller who is held to the quotas of the project whose server the path names."""
    server = await server_of(compute, call)
    return replace(caller_of(call), quotas=await compute.quotas(server["project_id"]))


def links(call: Call[Any], path: str) -> Links:
    """Return the addresses of something: of this version of the API, and for good."""
    return resource_links(call.url(""), VERSION, path)


def page_of(call: Call[Any], rows: Sequence[RowT], key: str = "id") -> Sequence[RowT]:
    """Return the part of a short list that `marker`, `offset` and `limit` ask for."""
    start, marker = call.query.number("offset"), call.page.marker
    keys = [str(row[key]) for row in rows]
    if marker and marker not in keys:
        raise InvalidError(f"Marker {marker[:64]} could not be found.")
    return rows[keys.index(marker) + 1 if marker else start :][: call.page.limit]


def parse_ms(text: str) -> int:
    """Return a time of ISO 8601 in milliseconds since 1970; one without a zone is in UTC."""
    try:
        time = parse_datetime(text.strip()).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidError(f"Datetime is in invalid format: {text[:50]!r}") from error
    return max(0, (time - _EPOCH) // timedelta(milliseconds=1))


def changes_ms(call: Call[Any]) -> tuple[int, int]:
    """Return the period that `changes-since` and `changes-before` ask for."""
    query = call.query
    first_ms = parse_ms(query.get("changes-since", "1970-01-01"))
    last_ms = parse_ms(query.get("changes-before", "9999-12-31"))
    if first_ms > last_ms:
        raise InvalidError(
            "The value of changes-since must be less than or equal to changes-before."
        )
    return first_ms, last_ms


def moment(time_ms: int) -> str | None:
    """Return a time as most of Nova shows it: in UTC, without saying so."""
    return format_time_ms(time_ms, TimeFormat.MICROSECONDS_NO_ZONE) if time_ms else None
