"""Passes QEMU's connections to any node that responds. QEMU itself knows only one address.

TLS runs between QEMU and the node, so the relay sees no data.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import aclosing, suppress
from typing import Final

import trio

from atoll.control.failover.splice import End, splice
from atoll.together import together
from atoll.world import Listener, Network, Stream
from atoll.world.real import SocketStream

GREETING_S: Final = 2.0
SILENCE_S: Final = 6
"""After this long without a TCP acknowledgment, a node counts as dead."""
ADDRESSES_MAX: Final = 32


class Relay:
    """The relay of one volume.

    Attributes:
        interrupted: set when a connection ends; whoever waits for it replaces it.
    """

    def __init__(self, network: Network, addresses: Sequence[str]) -> None:
        self.interrupted = trio.Event()
        self._network = network
        self._addresses = list(addresses)

    def prefer(self, addresses: Sequence[str]) -> None:
        """Try these nodes first. The others are kept, because they may come back."""
        self._addresses = list(dict.fromkeys([*addresses, *self._addresses]))[:ADDRESSES_MAX]

    async def run(self, listener: Listener) -> None:
        """Relay QEMU's connections, two of them during a resize. On cancel: they are closed."""
        async with aclosing(listener), together() as nursery:
            while True:
                nursery.start_soon(self._serve, await listener.accept())

    async def _serve(self, client: Stream) -> None:
        async with aclosing(client):
            for address in list(self._addresses):
                has_responded = await self._pass_to(address, client)
                self._addresses.sort(key=address.__eq__)  # the next connection tries it last
                if has_responded:
                    break
        self.interrupted.set()

    async def _pass_to(self, address: str, client: Stream) -> bool:
        """Relay a connection until it ends. Return False if the node sends no greeting."""
        greeting = b""
        with trio.move_on_after(GREETING_S) as scope, suppress(OSError):
            async with aclosing(await self._network.connect(address)) as server:
                if greeting := bytes(await server.receive()):
                    scope.deadline = float("inf")
                    if isinstance(server, SocketStream):
                        server.detect_silence(SILENCE_S)
                    await client.send(greeting)
                    await splice(End(client, client), End(server, server))
        return bool(greeting)
