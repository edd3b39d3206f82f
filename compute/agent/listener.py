"""Where streams reach a host: the memory of a guest that moves in, and people at its consoles.

Whoever connects sends `MAGIC` and a ticket. The agent knows each ticket from the bus, takes it
once, and answers with `MAGIC`. Hosts speak TLS here if nodes do.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress

import trio

from atoll.node_tls import NodesSettings
from atoll.world import Stream, World
from atoll.world.tls import TlsContext, secure
from compute.driver.streams import Buffered, serve_streams

MAGIC = b"atoll-door-1\n"
TICKET_SIZE_BYTES = 32
KNOCK_S = 30.0
"""So long either side waits for the other."""


@asynccontextmanager
async def knock(
    world: World, tls: TlsContext | None, address: str, ticket: str
) -> AsyncIterator[Buffered]:
    """Have the stream that a ticket opens at the door of a host.

    Raises:
        OSError: the host cannot be reached, or does not take the ticket.
    """
    async with AsyncExitStack() as stack:
        with trio.move_on_after(KNOCK_S) as waited:
            plain = await stack.enter_async_context(aclosing(await world.network.connect(address)))
            stream = Buffered(await secure(plain, tls) if tls else plain)
            await stream.send(MAGIC + bytes.fromhex(ticket))
            if await stream.exactly(len(MAGIC)) != MAGIC:
                raise ConnectionAbortedError("what answers there is no host")
        if waited.cancelled_caught:
            raise TimeoutError(f"no answer within {KNOCK_S:g} s")
        yield stream


class Door:
    """The door of one host.

    Attributes:
        world: network and random numbers.
        address: "host:port", or the path of a Unix socket.
        client_tls: for the doors of others.
    """

    def __init__(self, world: World, address: str, nodes: NodesSettings | None = None) -> None:
        self.world = world
        self.address = address
        self.client_tls = nodes.client(world.clock) if nodes else None
        self._server_tls = nodes.server(world.clock) if nodes else None
        self._waiting: dict[str, tuple[Buffered, trio.CancelScope]] = {}
        self._knocked = trio.Event()

    async def serve(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Take connections for ever. On cancel: all of them end.

        Raises:
            RefusedError: the address cannot be used.
        """
        await serve_streams(self.world, self.address, self._hold, task_status)

    @asynccontextmanager
    async def admit(self, ticket: str) -> AsyncIterator[Buffered]:
        """Have the stream of whoever comes with a ticket.

        Raises:
            OSError: nobody does in time.
        """
        with trio.move_on_after(KNOCK_S):
            while ticket not in self._waiting:
                await self._knocked.wait()
        if ticket not in self._waiting:
            raise TimeoutError(f"nobody came to {self.address} within {KNOCK_S:g} s")
        stream, held = self._waiting.pop(ticket)
        held.deadline = float("inf")
        try:
            await stream.send(MAGIC)
            yield stream
        finally:
            held.cancel()

    async def _hold(self, plain: Stream) -> None:
        """Keep a connection for `admit`: control may tell the other side of a ticket first."""
        tls = self._server_tls
        with suppress(OSError), trio.move_on_after(KNOCK_S) as held:
            stream = Buffered(await secure(plain, tls, server_side=True) if tls else plain)
            if await stream.exactly(len(MAGIC)) != MAGIC:
                return
            ticket = (await stream.exactly(TICKET_SIZE_BYTES)).hex()
            self._waiting[ticket] = stream, held
            self._knocked.set()
            self._knocked = trio.Event()
            try:
                await trio.sleep_forever()
            finally:
                self._waiting.pop(ticket, None)
