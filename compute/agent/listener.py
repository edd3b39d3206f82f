"""The host's listener for incoming live migrations and console sessions.

A client sends `MAGIC` and a ticket. The agent learns each ticket over the bus, accepts it once, and
replies with `MAGIC`. Connections use TLS if traffic between nodes does.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress

import trio

from atoll.crypto.node_tls import NodesSettings
from atoll.world import Stream, World
from atoll.world.tls import TlsContext, secure
from compute.driver.streams import Buffered, serve_streams

MAGIC = b"atoll-door-1\n"
TICKET_SIZE_BYTES = 32
HANDSHAKE_DEADLINE_S = 30.0
"""How long either side waits for the other to complete the handshake."""


@asynccontextmanager
async def connect_to_host(
    world: World, tls: TlsContext | None, address: str, ticket: str
) -> AsyncIterator[Buffered]:
    """Connect to a host's listener, present a ticket, and yield the stream.

    Raises:
        OSError: the host is unreachable, or does not accept the ticket.
    """
    async with AsyncExitStack() as stack:
        with trio.move_on_after(HANDSHAKE_DEADLINE_S) as waited:
            plain = await stack.enter_async_context(aclosing(await world.network.connect(address)))
            stream = Buffered(await secure(plain, tls) if tls else plain)
            await stream.send(MAGIC + bytes.fromhex(ticket))
            if await stream.exactly(len(MAGIC)) != MAGIC:
                raise ConnectionAbortedError("the peer is not an Atoll compute agent")
        if waited.cancelled_caught:
            raise TimeoutError(f"no answer within {HANDSHAKE_DEADLINE_S:g} s")
        yield stream


class HostListener:
    """Accepts connections to one host and matches them with tickets.

    Attributes:
        address: "host:port", or the path of a Unix socket.
        client_tls: the TLS context for connections to other hosts.
    """

    def __init__(self, world: World, address: str, nodes: NodesSettings | None = None) -> None:
        self.world = world
        self.address = address
        self.client_tls = nodes.client(world.clock) if nodes else None
        self._server_tls = nodes.server(world.clock) if nodes else None
        self._waiting: dict[str, tuple[Buffered, trio.CancelScope]] = {}
        self._connected = trio.Event()

    async def serve(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Accept connections until cancelled. On cancel: all connections are closed.

        Raises:
            RefusedError: cannot listen on the address.
        """
        await serve_streams(self.world, self.address, self._park, task_status)

    @asynccontextmanager
    async def admit(self, ticket: str) -> AsyncIterator[Buffered]:
        """Wait for the client that presents `ticket`, and yield its stream.

        Raises:
            OSError: no client presents the ticket in time.
        """
        with trio.move_on_after(HANDSHAKE_DEADLINE_S):
            while ticket not in self._waiting:
                await self._connected.wait()
        if ticket not in self._waiting:
            raise TimeoutError(
                f"no client connected to {self.address} within {HANDSHAKE_DEADLINE_S:g} s"
            )
        stream, scope = self._waiting.pop(ticket)
        scope.deadline = float("inf")
        try:
            await stream.send(MAGIC)
            yield stream
        finally:
            scope.cancel()

    async def _park(self, plain: Stream) -> None:
        """Park a connection until `admit` claims it; the client may learn the ticket first."""
        tls = self._server_tls
        with suppress(OSError), trio.move_on_after(HANDSHAKE_DEADLINE_S) as scope:
            stream = Buffered(await secure(plain, tls, server_side=True) if tls else plain)
            if await stream.exactly(len(MAGIC)) != MAGIC:
                return
            ticket = (await stream.exactly(TICKET_SIZE_BYTES)).hex()
            self._waiting[ticket] = stream, scope
            self._connected.set()
            self._connected = trio.Event()
            try:
                await trio.sleep_forever()
            finally:
                self._waiting.pop(ticket, None)
