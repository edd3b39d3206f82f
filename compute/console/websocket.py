"""A WebSocket (RFC 6455) as a byte stream, for the console service and for its clients."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from functools import partial
from urllib.parse import urlsplit

import trio
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send
from typing_extensions import Buffer
from wsproto import ConnectionType, WSConnection, events
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import ProtocolError

from atoll.failures import Failure, InvalidError
from atoll.http.transport import Transport
from atoll.world import Network, Stream
from atoll.world.tls import secure

PING_INTERVAL_S = 30.0
"""Reverse proxies close connections that are idle for a minute."""
HANDSHAKE_DEADLINE_S = 30.0
_PORTS = {"ws": 80, "wss": 443}
_CLOSE_DEADLINE_S = 1.0
_RECEIVE_SIZE_BYTES = 64 * 1024
_SUBPROTOCOL = "binary"  # as websockify names it


class Upgrade(Response):
    """A response that upgrades its connection to a WebSocket."""

    def __init__(self, request: Request, use: Callable[[Stream], Awaitable[None]]) -> None:
        """Accept a WebSocket handshake.

        Args:
            use: runs the session. If it raises a `Failure`, that becomes the close reason.

        Raises:
            InvalidError: the request is not a valid handshake.
        """
        super().__init__(status_code=101)
        self._use = use
        self._protocol = WSConnection(ConnectionType.SERVER)
        try:
            self._protocol.initiate_upgrade_connection(list(request.headers.raw), "/")
        except (ProtocolError, UnicodeError) as error:
            raise InvalidError(f"Invalid WebSocket handshake: {error}.") from error
        handshake = next(one for one in self._protocol.events() if isinstance(one, events.Request))
        chosen = _SUBPROTOCOL if _SUBPROTOCOL in handshake.subprotocols else None
        self._accept = events.AcceptConnection(subprotocol=chosen)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Take over the connection until either side closes it."""
        await send({"type": "atoll.upgrade", "speak": self._speak})

    async def _speak(self, transport: Transport) -> None:
        socket = WebSocket(
            self._protocol,
            lambda data: transport.send([data]),
            partial(transport.receive, _RECEIVE_SIZE_BYTES),
        )
        with suppress(OSError):  # the client disconnected
            await socket.send_event(self._accept)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(socket.keep_alive)
                try:
                    await self._use(socket)
                except Failure as failure:
                    socket.close_event = events.CloseConnection(
                        CloseReason.INTERNAL_ERROR, str(failure)
                    )
                nursery.cancel_scope.cancel()
            await socket.aclose()


@asynccontextmanager
async def open_websocket(
    network: Network, url: str, tls: ssl.SSLContext
) -> AsyncIterator[WebSocket]:
    """Connect to a ws or wss URL, and yield the WebSocket.

    Raises:
        OSError: the server is unreachable, or refuses the handshake.
    """
    parts, protocol = urlsplit(url), WSConnection(ConnectionType.CLIENT)
    address = parts.netloc if parts.port else f"{parts.netloc}:{_PORTS[parts.scheme]}"
    async with AsyncExitStack() as stack:
        with trio.move_on_after(HANDSHAKE_DEADLINE_S) as deadline:
            stream = await stack.enter_async_context(aclosing(await network.connect(address)))
            if parts.scheme == "wss":
                stream = await secure(stream, tls, hostname=parts.hostname or "")
            socket = WebSocket(protocol, stream.send, stream.receive)
            await socket.send_event(events.Request(parts.netloc, f"{parts.path}?{parts.query}"))
            try:
                while (event := next(protocol.events(), None)) is None:
                    if not (data := await stream.receive()):
                        raise ConnectionResetError("the server closed the connection")
                    protocol.receive_data(data)
            except ProtocolError as error:
                raise ConnectionRefusedError(f"the handshake is invalid: {error}") from error
        if deadline.cancelled_caught:
            raise TimeoutError(f"no handshake within {HANDSHAKE_DEADLINE_S:g} s")
        if isinstance(event, events.RejectConnection):
            raise ConnectionRefusedError(f"the server responded with status {event.status_code}")
        yield socket
        with suppress(OSError):
            await socket.aclose()


class WebSocket:
    """A WebSocket as a `Stream`. Received text is encoded as UTF-8; only binary frames are sent.

    Attributes:
        close_event: what `aclose` sends.
        peer_reason: the reason that the other side gave for closing, if any.
    """

    def __init__(
        self,
        protocol: WSConnection,
        send: Callable[[bytes], Awaitable[None]],
        receive: Callable[[], Awaitable[bytes]],
    ) -> None:
        self.peer_reason = ""
        self.close_event = events.CloseConnection(CloseReason.NORMAL_CLOSURE)
        self._protocol = protocol
        self._send = send
        self._receive = receive
        self._sending = trio.Lock()

    async def send(self, data: Buffer, /) -> None:
        """Send one binary message."""
        await self.send_event(events.BytesMessage(bytearray(data)))

    async def receive(self) -> bytes:
        """Return the next data, or b"" once the WebSocket is closed."""
        while True:
            match next(self._protocol.events(), None):
                case events.Message(data=data) if data:
                    return data.encode() if isinstance(data, str) else bytes(data)
                case events.Ping() as ping:
                    await self.send_event(ping.response())
                case events.CloseConnection(reason=reason):
                    self.peer_reason = reason or ""
                    return b""
                case None:
                    if not (data := await self._receive()):
                        return b""
                    self._protocol.receive_data(data)

    async def aclose(self) -> None:
        """Send the close frame."""
        with trio.move_on_after(_CLOSE_DEADLINE_S):
            await self.send_event(self.close_event)

    async def keep_alive(self) -> None:
        """Send pings until the connection breaks."""
        with suppress(OSError):
            while True:
                await trio.sleep(PING_INTERVAL_S)
                await self.send_event(events.Ping())

    async def send_event(self, event: events.Event) -> None:
        """Send any event; raises OSError."""
        async with self._sending:
            try:
                await self._send(self._protocol.send(event))
            except ProtocolError as error:
                raise ConnectionResetError("the WebSocket is closed") from error
