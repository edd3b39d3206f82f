"""What all of Nova's operations share: microversions, callers, queries, links and times."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import wraps
from typing import Annotated, Any, TypeAlias

from starlette.responses import Response

from atoll.booleans import parse_boolean
from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.policy import permits
from atoll.sql.transaction import Caller
from atoll.sql.typed_table import RowT
from atoll.times import TimeFormat, format_time_ms, parse_datetime
from atoll.web import Call, Listing, Microversion, Page, ResponseBody, Route, enclosed
from atoll.web.dialect import JSON
from compute.api.bodies import check_version
from compute.facade import Compute
from compute.service import servers

VERSION = "/v2.1"
SERVER = "servers/{server_id}"
_PAGING = ("limit", "marker", "sort_key", "sort_dir")
_EPOCH = datetime.fromtimestamp(0, UTC)

Handler: TypeAlias = Callable[[Compute, Call[Any]], Awaitable[ResponseBody | Response]]
NOTHING = dict[str, Any] | str | None
"""What clients send with an action that takes no arguments."""


class Query(Listing):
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
        check_version(call.body, call.version.minor)
        if made.listing and call.version.minor >= 75:
            Listing.read(made.listing, call.request.query_params.multi_items())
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


def since(call: Call[Any], minor: int, /, **members: object) -> Json:
    """Return members of an answer from a microversion on, and none before."""
    return members if call.version.minor >= minor else {}


def until(call: Call[Any], minor: int, /, **members: object) -> Json:
    """Return members of an answer up to a microversion, and none after."""
    return members if call.version.minor <= minor else {}


def caller_of(call: Call[Any]) -> Caller:
    """Return for whom a request is done, if they may do it to what is theirs."""
    call.allow(project=call.caller.project_id)
    return Caller(
        user_id=call.caller.user_id,
        project_id=call.caller.project_id,
        is_admin=permits(call.rule, call.caller, {}),
        request_id=call.request_id,
    )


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


def links(call: Call[Any], path: str) -> list[Json]:
    """Return the addresses of something: of this version of the API, and for good."""
    return links_below(call.url(""), path)


def links_below(root: str, path: str) -> list[Json]:
    """Return `links` for one of many things, given the URL of the service."""
    return [
        {"rel": "self", "href": f"{root}{VERSION}/{path}"},
        {"rel": "bookmark", "href": f"{root}/{path}"},
    ]


def next_links(
    call: Call[Any], name: str, rows: Sequence[Mapping[str, object]], key: str = "id"
) -> Json:
    """Return the way to the next page of a listing, if this one is full."""
    if len(rows) < call.page.limit:
        return {}
    return {
        f"{name}_links".lstrip("_"): [{"rel": "next", "href": call.next_url(str(rows[-1][key]))}]
    }


def page_of(call: Call[Any], rows: Sequence[RowT], key: str = "id") -> Sequence[RowT]:
    """Return the part of a short list that `marker`, `offset` and `limit` ask for."""
    start, marker, keys = number(call, "offset"), call.page.marker, [str(row[key]) for row in rows]
    if marker and marker not in keys:
        raise InvalidError(f"Marker {marker[:64]} could not be found.")
    return rows[keys.index(marker) + 1 if marker else start :][: call.page.limit]


def flag(call: Call[Any], name: str) -> bool:
    """Return a boolean query parameter. A name without a value is true."""
    text = call.request.query_params.get(name, "0").lower()
    if (value := parse_boolean(text, empty=True)) is None:
        raise InvalidError(f"Invalid {name} filter [{text[:50]}]")
    return value


def number(call: Call[Any], name: str) -> int:
    """Return a number of the query, or 0."""
    text = call.request.query_params.get(name, "0")
    if not text.isdecimal() or len(text) > 9:
        raise InvalidError(f"Invalid {name} filter [{text[:50]}]")
    return int(text)


def parse_ms(text: str) -> int:
    """Return a time of ISO 8601 in milliseconds since 1970; one without a zone is in UTC."""
    try:
        time = parse_datetime(text.strip()).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidError(f"Datetime is in invalid format: {text[:50]!r}") from error
    return max(0, (time - _EPOCH) // timedelta(milliseconds=1))


def changes_ms(call: Call[Any]) -> tuple[int, int]:
    """Return the period that `changes-since` and `changes-before` ask for."""
    query = call.request.query_params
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
