"""Connects the holder of a console token to the host that runs the server."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import trio

from atoll.failures import ConflictError, UnavailableError
from atoll.sql.transaction import SYSTEM
from atoll.world import Stream, World
from atoll.world.tls import TlsContext
from compute.agent.listener import connect_to_host
from compute.console.tokens import Access, read_token
from compute.driver.interface import Console
from compute.driver.streams import Buffered, splice
from compute.facade import Compute
from compute.service import servers
from compute.service.agent_rpc import GuestRpc


class Proxy:
    """Connects users to consoles. It is stateless, so every control process runs one."""

    def __init__(
        self, compute: Compute, world: World, tls: TlsContext | None, stopping: trio.Event
    ) -> None:
        """Create a proxy.

        Args:
            tls: the context for connections to hosts.
            stopping: closes all sessions when set.
        """
        self._compute = compute
        self._world = world
        self._tls = tls
        self._stopping = stopping

    def check(self, token: str, console: Console) -> Access | None:
        """Return the access that a token grants; None unless it is valid for this console type."""
        access = read_token(self._compute.console_keys.current, token, self._compute.now_s())
        return access if access and access.console is console else None

    @asynccontextmanager
    async def open(self, access: Access) -> AsyncIterator[Buffered]:
        """Connect to a console and yield the stream.

        Raises:
            Failure: the server is deleted or powered off, or its host is unreachable.
        """
        server = await self._compute.read(SYSTEM, servers.find, access.server_id)
        if not server["host"]:
            raise ConflictError(f"Instance {access.server_id} is not running on any host.")
        rpc = GuestRpc(self._compute.call_host, server["host"], access.server_id)
        connection = connect_to_host(
            self._world, self._tls, *await rpc.console_ticket(access.console)
        )
        async with AsyncExitStack() as stack:
            try:
                console = await stack.enter_async_context(connection)
            except OSError as error:
                raise UnavailableError(f"The server's host cannot be reached: {error}.") from error
            yield console

    async def connect(self, access: Access, user: Stream) -> None:
        """Relay a session until either side closes or the cloud stops; raises as `open` does."""
        async with self.open(access) as console, trio.open_nursery() as nursery:

            async def stop() -> None:
                await self._stopping.wait()
                nursery.cancel_scope.cancel()

            nursery.start_soon(stop)
            await splice(user, console)
            nursery.cancel_scope.cancel()
