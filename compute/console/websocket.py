"""A WebSocket (RFC 6455) as a stream of bytes, on a connection that the HTTP server hands over."""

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
"""Proxies end connections that are silent for a minute."""
_CLOSE_DEADLINE_S = 1.0
_RECEIVE_SIZE_BYTES = 64 * 1024
_SUBPROTOCOL = "binary"  # as websockify names it


class Upgrade(Response):
    """The response that makes a WebSocket of its connection."""

    def __init__(self, request: Request, use: Callable[[Stream], Awaitable[None]]) -> None:
        """Agree to a request.

        Args:
            request: for a WebSocket.
            use: gets it. A `Failure` that it raises is the reason with which it is closed.

        Raises:
            InvalidError: the request is no handshake.
        """
        super().__init__(status_code=101)
        self._use = use
        self._protocol = WSConnection(ConnectionType.SERVER)
        try:
            self._protocol.initiate_upgrade_connection(list(request.headers.raw), "/")
        except (ProtocolError, UnicodeError) as error:
            raise InvalidError(f"This is no handshake of a WebSocket: {error}.") from error
        asked = next(one for one in self._protocol.events() if isinstance(one, events.Request))
        chosen = _SUBPROTOCOL if _SUBPROTOCOL in asked.subprotocols else None
        self._accept = events.AcceptConnection(subprotocol=chosen)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Speak until either side has done."""
        await send({"type": "atoll.upgrade", "speak": self._speak})

    async def _speak(self, transport: Transport) -> None:
        socket = _WebSocket(self._protocol, transport)
        with suppress(OSError):  # the client has gone
            await socket.say(self._accept)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(socket.keep_alive)
                try:
                    await self._use(socket)
                except Failure as failure:
                    socket.farewell = events.CloseConnection(
                        CloseReason.INTERNAL_ERROR, str(failure)
                    )
                nursery.cancel_scope.cancel()
            await socket.aclose()


class _WebSocket:
    """See `Stream`. Text arrives as UTF-8, and all leaves in binary frames."""

    def __init__(self, protocol: WSConnection, transport: Transport) -> None:
        self.farewell = events.CloseConnection(CloseReason.NORMAL_CLOSURE)
        self._protocol = protocol
        self._transport = transport
        self._sending = trio.Lock()

    async def send(self, data: Buffer, /) -> None:
        await self.say(events.BytesMessage(bytearray(data)))

    async def receive(self) -> bytes:
        while True:
            match next(self._protocol.events(), None):
                case events.Message(data=data) if data:
                    return data.encode() if isinstance(data, str) else bytes(data)
                case events.Ping() as ping:
                    await self.say(ping.response())
                case events.CloseConnection():
                    return b""
                case None:
                    if not (data := await self._transport.receive(_RECEIVE_SIZE_BYTES)):
                        return b""
                    self._protocol.receive_data(data)

    async def aclose(self) -> None:
        with trio.move_on_after(_CLOSE_DEADLINE_S):
            await self.say(self.farewell)

    async def keep_alive(self) -> None:
        with suppress(OSError):
            while True:
                await trio.sleep(PING_INTERVAL_S)
                await self.say(events.Ping())

    async def say(self, event: events.Event) -> None:
        async with self._sending:
            try:
                await self._transport.send([self._protocol.send(event)])
            except ProtocolError as error:
                raise ConnectionResetError("the WebSocket is closed") from error
