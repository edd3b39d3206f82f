"""The console service. Each console URL serves both a web page and a WebSocket."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio
from starlette.requests import Request
from starlette.responses import Response

from atoll.config import ServerSettings
from atoll.crypto.certificates import Certificates
from atoll.crypto.node_tls import NodesSettings
from atoll.failures import NotFoundError, UnavailableError
from atoll.http import tls_context
from atoll.web import Call, Route, Service, ServiceContext
from atoll.web.errors import plain_body
from atoll.world import Disk, Stream, read_file
from compute.console.proxy import Proxy
from compute.console.viewers import serve_viewer
from compute.driver.interface import Console
from compute.driver.streams import serve_streams
from compute.facade import Compute, ConsoleService
from compute.preflight import LIBRARIES
from compute.settings import ComputeSettings

OWN = Path(__file__).with_name("static")
_DEPTH_MAX = 6
_FILE_SIZE_BYTES_MAX = 4 * 2**20
_MEDIA_TYPES = {".html": "text/html", ".js": "text/javascript", ".css": "text/css"}
_HEADERS = {
    "content-security-policy": (
        "default-src 'self'; img-src 'self' data:; style-src 'self' 'unsafe-inline'"
    ),
    "referrer-policy": "no-referrer",  # the token is in the URL
    "x-content-type-options": "nosniff",
}


@dataclass(frozen=True, slots=True)
class Consoles(ConsoleService):
    """The state of the console service.

    Attributes:
        files: the static files that browsers may fetch, by their paths below /static.
    """

    proxy: Proxy
    disk: Disk
    files: Mapping[str, Path]

    @property
    def has_libraries(self) -> bool:
        """Whether noVNC and xterm.js are installed."""
        return "xterm.js" in self.files

    def send(self, name: str) -> Response:
        """Return a static file as a response; raises `NotFoundError`."""
        if (path := self.files.get(name)) is None:
            raise NotFoundError("file", name)
        content = read_file(self.disk, path, _FILE_SIZE_BYTES_MAX)
        return Response(content, media_type=_MEDIA_TYPES[path.suffix], headers=_HEADERS)

    def upgrade(self, request: Request, use: Callable[[Stream], Awaitable[None]]) -> Response:
        """Accept a WebSocket handshake; `use` then runs with the connection's byte stream."""
        from compute.console.websocket import Upgrade  # imported late: few processes need it

        return Upgrade(request, use)

    async def connect(self, token: str, protocol: str, user: Stream) -> None:
        """Relay between a stream and the console that a token grants access to."""
        access = self.proxy.check(token, Console(protocol))
        if access is None:
            raise UnavailableError("The console token has expired. Reload the page.")
        await self.proxy.connect(access, user)


async def get_screen(consoles: Consoles, call: Call[None]) -> Response:
    """Show the VNC console page for `token`; as a WebSocket, carry the RFB protocol."""
    return _open(consoles, call, Console.VNC)


async def get_serial(consoles: Consoles, call: Call[None]) -> Response:
    """Show the serial console page for `token`; as a WebSocket, carry the serial line."""
    return _open(consoles, call, Console.SERIAL)


async def get_file(consoles: Consoles, call: Call[None]) -> Response:
    """Return a script or style sheet of the console pages."""
    return consoles.send("/".join(call.path.values()))


def _open(consoles: Consoles, call: Call[None], console: Console) -> Response:
    if call.request.headers.get("upgrade", "").lower() != "websocket":
        if not consoles.has_libraries:
            raise UnavailableError("noVNC and xterm.js are missing: run atoll setup, and restart.")
        return consoles.send(f"{console}.html")
    access = consoles.proxy.check(call.request.query_params.get("token", ""), console)
    if access is None:  # no body: Nova's clients would read it as console output
        return Response(status_code=403, headers={"connection": "close"})
    return consoles.upgrade(call.request, partial(consoles.proxy.connect, access))


@asynccontextmanager
async def open_consoles(context: ServiceContext) -> AsyncIterator[Consoles]:
    """Start the console service, and the VNC listener if `compute.vnc_listen` is set."""
    config, world = context.config, context.world
    to_hosts = config[NodesSettings].client(world.clock)
    proxy = Proxy(context.service(Compute), world, to_hosts, context.stopping)
    files = {
        str(path.relative_to(folder)): path
        for folder in (LIBRARIES, OWN)
        for path in folder.rglob("*")
        if path.suffix in _MEDIA_TYPES
    }
    async with trio.open_nursery() as nursery:
        if address := config[ComputeSettings].vnc_listen:
            server, tls = config[ServerSettings], None
            if server.tls_certificate and server.tls_key:
                pair = server.tls_certificate, server.tls_key
                tls = Certificates(partial(tls_context, *pair), pair, world.clock)
            await nursery.start(serve_streams, world, address, partial(serve_viewer, proxy, tls))
        yield Consoles(proxy, world.disk, files)
        nursery.cancel_scope.cancel()


_OPEN = "console:open"
_STATIC = [
    "/static" + "".join(f"/{{part{number}}}" for number in range(depth + 1))
    for depth in range(_DEPTH_MAX)
]
SERVICE = Service(
    kind="console",
    open=open_consoles,
    routes=(
        Route("GET", "/vnc", get_screen, _OPEN),
        Route("GET", "/serial", get_serial, _OPEN),
        *(Route("GET", path, get_file, _OPEN) for path in _STATIC),
    ),
    permissions={_OPEN: "public"},
    error_body=plain_body,
)
