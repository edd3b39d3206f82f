"""Serves the console pages and WebSockets for the iframe on a server's page.

They are authenticated by the session, so that no console token appears in a page, URL or log. The
token is still requested from Nova, which authorizes the access.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import trio
from starlette.datastructures import URL, QueryParams
from starlette.responses import Response

from atoll.failures import ConflictError, Failure
from atoll.web import HttpError
from atoll.world import Stream
from dashboard.csrf import check_origin
from dashboard.page_context import PageContext, optional
from dashboard.routing import route

if TYPE_CHECKING:
    from compute.facade import ConsoleService

CHECK_INTERVAL_S: Final = 5.0
TYPES: Final = {"serial": "serial", "vnc": "novnc"}
"""Nova's console type for each protocol."""
_FILE: Final = ("{first}", "{second}", "{third}", "{fourth}", "{fifth}", "{sixth}")


def _consoles(context: PageContext) -> ConsoleService:
    if context.dashboard.consoles is None:
        raise HttpError(404, "The console service is not enabled in this cloud.")
    return context.dashboard.consoles


async def open_console(context: PageContext) -> Response:
    """Show the `serial` or `vnc` console of `server`, or connect to it as a WebSocket."""
    page = _consoles(context).send(f"{context.path['protocol']}.html")
    if context.request.headers.get("upgrade", "").lower() != "websocket":
        page.headers["content-security-policy"] += "; frame-ancestors 'self'"
        return page
    check_origin(context.request)  # browsers let any site open a WebSocket
    return _consoles(context).upgrade(context.request, partial(_connect, context))


async def _connect(context: PageContext, user: Stream) -> None:
    """Connect a WebSocket to a server's console. A `Failure`'s message is shown to the user."""
    protocol = context.path["protocol"]
    path = "compute", "servers", context.query.get("server", ""), "remote-consoles"
    body = {"remote_console": {"protocol": protocol, "type": TYPES[protocol]}}
    try:
        url = (await context.call("POST", *path, body=body))["remote_console"]["url"]
    except HttpError as error:
        raise ConflictError(str(error)) from error
    token = QueryParams(URL(url).query)["token"]
    failure: Failure | None = ConflictError("Your session has ended. Sign in again.")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_end_with_session, context, nursery.cancel_scope)
        try:
            await _consoles(context).connect(token, protocol, user)
            failure = None
        except Failure as error:  # the nursery would wrap it in a group
            failure = error
        nursery.cancel_scope.cancel()
    if failure:
        raise failure


async def _end_with_session(context: PageContext, console: trio.CancelScope) -> None:
    """Close a console once the session's token has expired or is revoked, as by signing out."""
    with suppress(HttpError):
        while True:
            await trio.sleep(CHECK_INTERVAL_S)
            await optional(context.get("identity", "auth", "projects"))
    console.cancel()


async def get_console_file(context: PageContext) -> Response:
    """Return a script or a style sheet of the consoles."""
    return _consoles(context).send("/".join(context.path.values()))


ROUTES = (
    route("GET", "/console/{protocol}", open_console),
    *(
        route("GET", "/".join(("/console/static", *_FILE[: depth + 1])), get_console_file)
        for depth in range(len(_FILE))
    ),
)
