"""A WebSocket (RFC 6455) as a byte stream, on a connection taken over from the HTTP server."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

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
from atoll.world import Stream

PING_INTERVAL_S = 30.0
"""Reverse proxies close connections that are idle for a minute."""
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
        socket = _WebSocket(self._protocol, transport)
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


class _WebSocket:
    """A WebSocket as a `Stream`. Received text is encoded as UTF-8; only binary frames are sent."""

    def __init__(self, protocol: WSConnection, transport: Transport) -> None:
        self.close_event = events.CloseConnection(CloseReason.NORMAL_CLOSURE)
        self._protocol = protocol
        self._transport = transport
        self._sending = trio.Lock()

    async def send(self, data: Buffer, /) -> None:
        await self.send_event(events.BytesMessage(bytearray(data)))

    async def receive(self) -> bytes:
        while True:
            match next(self._protocol.events(), None):
                case events.Message(data=data) if data:
                    return data.encode() if isinstance(data, str) else bytes(data)
                case events.Ping() as ping:
                    await self.send_event(ping.response())
                case events.CloseConnection():
                    return b""
                case None:
                    if not (data := await self._transport.receive(_RECEIVE_SIZE_BYTES)):
                        return b""
                    self._protocol.receive_data(data)

    async def aclose(self) -> None:
        with trio.move_on_after(_CLOSE_DEADLINE_S):
            await self.send_event(self.close_event)

    async def keep_alive(self) -> None:
        with suppress(OSError):
            while True:
                await trio.sleep(PING_INTERVAL_S)
                await self.send_event(events.Ping())

    async def send_event(self, event: events.Event) -> None:
        async with self._sending:
            try:
                await self._transport.send([self._protocol.send(event)])
            except ProtocolError as error:
                raise ConnectionResetError("the WebSocket is closed") from error
