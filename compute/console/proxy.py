"""From a token to the console that it opens, on whichever host its server is."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import trio

from atoll.failures import ConflictError, UnavailableError
from atoll.sql.transaction import SYSTEM
from atoll.world import Stream, World
from atoll.world.tls import TlsContext
from compute.agent.listener import knock
from compute.console.tokens import Access, read_token
from compute.driver.interface import Console
from compute.driver.streams import Buffered, splice
from compute.facade import Compute
from compute.service import servers
from compute.service.agent_rpc import GuestRpc


class Proxy:
    """Connects users with consoles. It keeps nothing, so each control process has one."""

    def __init__(
        self, compute: Compute, world: World, tls: TlsContext | None, stopping: trio.Event
    ) -> None:
        """Have no connection.

        Args:
            compute: knows where servers are.
            world: the network.
            tls: for the doors of hosts.
            stopping: ends all sessions.
        """
        self._compute = compute
        self._world = world
        self._tls = tls
        self._stopping = stopping

    def check(self, token: str, console: Console) -> Access | None:
        """Return what a token opens, if that is such a console."""
        access = read_token(self._compute.metadata_key, token, self._compute.now_s())
        return access if access and access.console is console else None

    @asynccontextmanager
    async def open(self, access: Access) -> AsyncIterator[Buffered]:
        """Have a connection to a console.

        Raises:
            Failure: the server is gone or off, or its host cannot be reached.
        """
        server = await self._compute.read(SYSTEM, servers.find, access.server_id)
        if not server["host"]:
            raise ConflictError(f"Instance {access.server_id} is on no host.")
        questions = GuestRpc(self._compute.call_host, server["host"], access.server_id)
        door = knock(self._world, self._tls, *await questions.console_ticket(access.console))
        async with AsyncExitStack() as stack:
            try:
                console = await stack.enter_async_context(door)
            except OSError as error:
                raise UnavailableError(f"The server's host cannot be reached: {error}.") from error
            yield console

    async def connect(self, access: Access, user: Stream) -> None:
        """Have a user at a console until either ends, or the cloud stops; raises as `open` does."""
        async with self.open(access) as console, trio.open_nursery() as nursery:

            async def stop() -> None:
                await self._stopping.wait()
                nursery.cancel_scope.cancel()

            nursery.start_soon(stop)
            await splice(user, console)
            nursery.cancel_scope.cancel()
