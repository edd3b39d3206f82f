"""Channels: connections between nodes that serve one purpose, and that native code can use.

1. The client connects to the port for calls, and sends `GREETING`.
2. If nodes use TLS, both sides verify each other's certificate.
3. The client gets a ticket by a call, whose connection has checked the cluster and the node's id.
4. It sends the first half of the ticket, and the server answers with the second half. So each knows
   that the other is the node of that call. A ticket is valid once.

If a service ends in agreement with its client, the connection can start again at step 3.
"""

from __future__ import annotations

import hmac
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, suppress
from typing import Any, Final

import trio
from typing_extensions import Buffer

from atoll.world import Network, Random
from atoll.world.real import SocketStream
from native.connection import NativeStream, NativeTls
from storage.rpc.connection import Reply
from storage.volume.cluster import Cluster
from storage.volume.errors import ERRORS, VolumeError

GREETING: Final = b"ATOLLCHN\x01\0\0\0"
TICKET: Final = "channel.ticket"
HALF_BYTES: Final = 32
TICKETS_MAX: Final = 1024
HANDSHAKE_S: Final = 1.0
IDLE_S: Final = 2.0
"""A client keeps an unused connection for so long, and the server twice as long."""

Service = Callable[..., Awaitable[bool | None]]
"""Serves a channel: it gets the stream, and then the arguments of `Channels.open`. It returns
whether the connection can be reused."""


async def connect(network: Network, address: str, tls: NativeTls | None) -> NativeStream:
    """Do the client's first two steps; raises OSError."""
    async with AsyncExitStack() as stack:
        socket = await stack.enter_async_context(aclosing(await network.connect(address)))
        if not isinstance(socket, SocketStream):
            raise ConnectionRefusedError("a channel needs a real socket")
        socket.allow_unsent()
        await (stream := NativeStream(socket)).send(GREETING)
        if tls:
            await stream.secure(tls)
        stack.pop_all()
    return stream


class Channels:
    """Opens and accepts the channels of one process.

    Attributes:
        services: by name; the parts of the process add theirs.
        nursery: closes the unused connections; without it, none is kept.
    """

    def __init__(self, cluster: Cluster, random: Random) -> None:
        self.services: dict[str, Service] = {}
        self.nursery: trio.Nursery | None = None
        self._idle: dict[trio.CancelScope, tuple[str, NativeStream]] = {}
        self._cluster = cluster
        self._random = random
        self._tickets: dict[bytes, tuple[bytes, Service, tuple[Any, ...]]] = {}
        cluster.methods[TICKET] = self._issue

    async def open(self, node: str, service: str, *arguments: object) -> NativeStream | None:
        """Return a channel, which the caller closes; or None, and then it has to use calls."""
        request = service, *arguments
        if (idle := self._take_idle(node)) and await self._open(node, request, idle):
            return idle
        return await self._open(node, request, None)

    async def release(self, node: str, stream: NativeStream) -> None:
        """Take over a channel whose service has ended, to save the next one its TLS handshake."""
        if self.nursery is None:
            await stream.aclose()
        else:
            self.nursery.start_soon(self._keep_idle, node, stream)
            await trio.lowlevel.checkpoint()

    def revoke_tickets(self) -> None:
        """Invalidate the tickets that have not been used yet."""
        self._tickets.clear()

    async def _keep_idle(self, node: str, stream: NativeStream) -> None:
        with trio.CancelScope() as scope:
            self._idle[scope] = node, stream
            try:
                await trio.sleep(IDLE_S)
            finally:
                if self._idle.pop(scope, None):
                    await stream.aclose()

    def _take_idle(self, node: str) -> NativeStream | None:
        for scope, (peer, _) in self._idle.items():
            if peer == node:
                scope.cancel()
                return self._idle.pop(scope)[1]
        return None

    async def _open(
        self, node: str, request: tuple[object, ...], idle: NativeStream | None
    ) -> NativeStream | None:
        async with AsyncExitStack() as stack:
            with suppress(OSError, *ERRORS), trio.move_on_after(HANDSHAKE_S):
                if (stream := idle or await self._cluster.connect(node)) is None:
                    return None
                stack.push_async_callback(stream.aclose)
                reply = await self._cluster.call(node, TICKET, request)
                first, second = reply.value
                await stream.send(first)
                if hmac.compare_digest(await stream.receive_exactly(HALF_BYTES), second):
                    stack.pop_all()
                    return stream
        return None

    async def serve(self, socket: SocketStream, tls: NativeTls | None) -> None:
        """Serve an accepted connection until it ends or fails, and close it."""
        async with aclosing(NativeStream(socket)) as stream:
            with suppress(OSError, trio.TooSlowError, *ERRORS):
                with trio.fail_after(HANDSHAKE_S):
                    if await stream.receive_exactly(len(GREETING)) != GREETING:
                        return
                    if tls:
                        await stream.secure(tls, server_side=True)
                patience_s = HANDSHAKE_S
                while await self._serve_ticket(stream, patience_s):
                    patience_s = 2 * IDLE_S

    async def _serve_ticket(self, stream: NativeStream, patience_s: float) -> bool | None:
        with trio.fail_after(patience_s):
            ticket = self._tickets.pop(await stream.receive_exactly(HALF_BYTES), None)
            if ticket is None:
                return False
            second, service, arguments = ticket
            await stream.send(second)
        return await service(stream, *arguments)

    async def _issue(self, _: Buffer, service: str, *arguments: Any) -> Reply:
        await trio.lowlevel.checkpoint()
        if service not in self.services:
            raise VolumeError(f"this node has no channels of the kind {service!r}")
        if len(self._tickets) >= TICKETS_MAX:
            del self._tickets[next(iter(self._tickets))]
        first, second = self._random.randbytes(HALF_BYTES), self._random.randbytes(HALF_BYTES)
        self._tickets[first] = second, self.services[service], arguments
        return Reply((first, second))
