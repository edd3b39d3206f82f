"""Channels: connections between nodes that serve one purpose, and that native code can use.

1. The client connects to the port for calls, and sends `GREETING`.
2. If nodes use TLS, both sides verify each other's certificate.
3. The client gets a ticket by a call, whose connection has checked the cluster and the node's id.
4. It sends the first half of the ticket, and the server answers with the second half. So each knows
   that the other is the node of that call. A ticket is valid once.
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
HALF_BYTES: Final = 32
TICKETS_MAX: Final = 1024
HANDSHAKE_S: Final = 1.0

Service = Callable[..., Awaitable[None]]
"""Serves a channel: it gets the stream, and then the arguments of `Channels.open`."""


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
    """

    def __init__(self, cluster: Cluster, random: Random) -> None:
        self.services: dict[str, Service] = {}
        self._cluster = cluster
        self._random = random
        self._tickets: dict[bytes, tuple[bytes, Service, tuple[Any, ...]]] = {}
        cluster.methods["channel.ticket"] = self._issue

    async def open(self, node: str, service: str, *arguments: object) -> NativeStream | None:
        """Return a channel, which the caller closes; or None, and then it has to use calls."""
        async with AsyncExitStack() as stack:
            with suppress(OSError, *ERRORS), trio.move_on_after(HANDSHAKE_S):
                if (stream := await self._cluster.connect(node)) is None:
                    return None
                stack.push_async_callback(stream.aclose)
                reply = await self._cluster.call(node, "channel.ticket", (service, *arguments))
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
                    ticket = self._tickets.pop(await stream.receive_exactly(HALF_BYTES), None)
                    if ticket is None:
                        return
                    second, service, arguments = ticket
                    await stream.send(second)
                await service(stream, *arguments)

    async def _issue(self, _: Buffer, service: str, *arguments: Any) -> Reply:
        await trio.lowlevel.checkpoint()
        if service not in self.services:
            raise VolumeError(f"this node has no channels of the kind {service!r}")
        if len(self._tickets) >= TICKETS_MAX:
            del self._tickets[next(iter(self._tickets))]
        first, second = self._random.randbytes(HALF_BYTES), self._random.randbytes(HALF_BYTES)
        self._tickets[first] = second, self.services[service], arguments
        return Reply((first, second))
