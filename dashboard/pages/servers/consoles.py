"""The console service's pages and WebSockets, for the frame on a server's page.

Here the session opens them, so that a console's token stands in no page, URL or log. The token is
still asked of Nova, which decides who may have one.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import trio
from starlette.datastructures import URL, QueryParams
from starlette.responses import Response

from atoll.failures import ConflictError, Failure, UnavailableError
from atoll.web import HttpError
from atoll.world import Stream
from dashboard.csrf import check_origin
from dashboard.page_context import PageContext, optional
from dashboard.routing import route

if TYPE_CHECKING:
    from compute.console.declaration import Consoles

CHECK_INTERVAL_S: Final = 5.0
TYPES: Final = {"serial": "serial", "vnc": "novnc"}
"""Protocol → Nova's type of console."""
_FILE: Final = ("{first}", "{second}", "{third}", "{fourth}", "{fifth}", "{sixth}")


def _consoles(visit: PageContext) -> Consoles:
    if visit.dashboard.consoles is None:
        raise HttpError(404, "The service console does not run in this cloud.")
    return visit.dashboard.consoles


async def open_console(visit: PageContext) -> Response:
    """Show the console `serial` or `vnc` of `server`; as a WebSocket, carry its bytes."""
    page = _consoles(visit).send(f"{visit.path['protocol']}.html")
    if visit.request.headers.get("upgrade", "").lower() != "websocket":
        page.headers["content-security-policy"] += "; frame-ancestors 'self'"
        return page
    from compute.console.websocket import Upgrade  # a cloud without servers does without

    check_origin(visit.request)  # browsers let any site open a WebSocket
    return Upgrade(visit.request, partial(_connect, visit))


async def _connect(visit: PageContext, user: Stream) -> None:
    """Have a user at a console; the text of a `Failure` is shown to them."""
    from compute.driver.interface import Console

    protocol, proxy = visit.path["protocol"], _consoles(visit).proxy
    path = "compute", "servers", visit.query.get("server", ""), "remote-consoles"
    body = {"remote_console": {"protocol": protocol, "type": TYPES[protocol]}}
    try:
        url = (await visit.ask("POST", *path, body=body))["remote_console"]["url"]
    except HttpError as error:
        raise ConflictError(str(error)) from error
    access = proxy.check(QueryParams(URL(url).query)["token"], Console(protocol))
    if access is None:
        raise UnavailableError("The console's token has ended already. Load the page again.")
    failure: Failure | None = ConflictError("Your session has ended. Sign in again.")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_end_with_session, visit, nursery.cancel_scope)
        try:
            await proxy.connect(access, user)
            failure = None
        except Failure as error:  # the nursery would wrap it in a group
            failure = error
        nursery.cancel_scope.cancel()
    if failure:
        raise failure


async def _end_with_session(visit: PageContext, console: trio.CancelScope) -> None:
    """Close a console once the session's token has expired or is revoked, as by signing out."""
    with suppress(HttpError):
        while True:
            await trio.sleep(CHECK_INTERVAL_S)
            await optional(visit.get("identity", "auth", "projects"))
    console.cancel()


async def get_console_file(visit: PageContext) -> Response:
    """Return a script or a style sheet of the consoles."""
    return _consoles(visit).send("/".join(visit.path.values()))


ROUTES = (
    route("GET", "/console/{protocol}", open_console),
    *(
        route("GET", "/".join(("/console/static", *_FILE[: depth + 1])), get_console_file)
        for depth in range(len(_FILE))
    ),
)
