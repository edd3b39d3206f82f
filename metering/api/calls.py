"""What all operations need of a request: who asks, which page, and how a page is told."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pydantic_core import to_json
from starlette.responses import Response

from atoll.failures import ForbiddenError
from atoll.listing import Listing, Page
from atoll.policy.caller import ADMIN
from atoll.sql.transaction import Caller
from atoll.web import Call, QueryStyle
from metering.facade import Metering

QUERY_STYLE = QueryStyle(booleans={"true": True}, unknown_flag=False)


def caller_of(call: Call[Any], quotas: Mapping[str, int] | None = None) -> Caller:
    """Return for whom an operation is done; what they see, each function judges by its owner.

    Raises:
        ForbiddenError: the token is not for a project. Its empty project id would match everything
            that the cloud itself counts.
    """
    caller = anybody_of(call, quotas)
    if not (caller.project_id or caller.is_admin or call.caller.is_system):
        raise ForbiddenError("This needs a token for a project.")
    return caller


def anybody_of(call: Call[Any], quotas: Mapping[str, int] | None = None) -> Caller:
    """Return the caller of an operation on what all projects share."""
    caller = call.caller
    call.allow(project=caller.project_id)
    return Caller(
        user_id=caller.user_id,
        project_id=caller.project_id,
        is_admin=ADMIN in caller.roles,
        quotas=quotas or {},
    )


async def maker_of(metering: Metering, call: Call[Any]) -> Caller:
    """Return for whom something is made, with their project's quotas."""
    caller = caller_of(call)
    return caller_of(call, await metering.quotas(caller.project_id))


def page_of(call: Call[Any], listing: Listing) -> Page:
    """Return the requested page.

    Gnocchi and Aodh sort by `sort=name:asc`, which may be repeated, and may say where nulls go.
    """
    keys = [value.partition("-nulls")[0] for value in call.query.getlist("sort")]
    return listing.read([*call.query.multi_items(), *([("sort", ",".join(keys))] if keys else [])])


def json(value: object, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    """Return a response: Gnocchi's are often lists, which `atoll.web` has no type for."""
    return Response(to_json(value, inf_nan_mode="null"), status, headers, "application/json")


def paged(call: Call[Any], shown: Sequence[object], next_marker: str) -> Response:
    """Return a page of a listing, with a link to the next one."""
    url = call.next_url(next_marker)
    return json(shown, headers={"link": f'<{url}>; rel="next"'} if url else {})
