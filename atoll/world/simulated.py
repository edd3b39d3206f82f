"""A world in memory, determined by a seed, for tests and for the simulation of a cluster.

Its disks are in `atoll.world.memory_disk`; networks between machines are in
`atoll.world.simulated_network`.
"""

from __future__ import annotations

import random
from collections.abc import Callable

import trio
from typing_extensions import Buffer

from atoll.world.interface import Listener, Stream, T, World
from atoll.world.memory_disk import MemoryDisk, MemoryFile

__all__ = [
    "EPOCH_NS",
    "InlineThreads",
    "MemoryDisk",
    "MemoryFile",
    "MemoryListener",
    "MemoryNetwork",
    "MemoryStream",
    "SimulatedClock",
    "simulated_world",
]

EPOCH_NS = 1_750_000_000 * 1_000_000_000
MESSAGES_MAX = 64 * 1024 * 1024
BACKLOG = 128


class SimulatedClock:
    """A clock that shows trio's time.

    Attributes:
        offset_ns: shifts physical time, as setting the clock does.
        skipped_s: time that has passed on both clocks without trio's time passing.
    """

    def __init__(self) -> None:
        self.offset_ns = 0
        self.skipped_s = 0.0

    def wall_ns(self) -> int:
        """Return physical time in nanoseconds since 1970."""
        return EPOCH_NS + int(self.monotonic_s() * 1e9) + self.offset_ns

    def monotonic_s(self) -> float:
        """Return seconds on a clock that never goes back."""
        try:
            return trio.current_time() + self.skipped_s
        except RuntimeError:
            return self.skipped_s


class MemoryStream:
    """One end of a connection in memory."""

    def __init__(
        self, send: trio.MemorySendChannel[bytes], receive: trio.MemoryReceiveChannel[bytes]
    ) -> None:
        self._send = send
        self._receive = receive

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data. Empty data does not end the stream."""
        try:
            if data:
                self._send.send_nowait(bytes(data))
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise ConnectionResetError("the other side is gone") from error
        await trio.lowlevel.checkpoint()

    async def receive(self) -> bytes:
        """Return some bytes; empty at the stream's end."""
        try:
            return await self._receive.receive()
        except trio.EndOfChannel:
            return b""
        except trio.ClosedResourceError as error:
            raise ConnectionResetError("closed") from error

    async def aclose(self) -> None:
        """Close at once."""
        self._send.close()
        self._receive.close()
        await trio.lowlevel.checkpoint()


class MemoryListener:
    """Accepts connections in memory."""

    def __init__(self, network: MemoryNetwork, address: str) -> None:
        self._network = network
        self._address = address
        self._send, self._incoming = trio.open_memory_channel[MemoryStream](BACKLOG)

    def connect(self) -> MemoryStream:
        """Create a connection and return the caller's end.

        Raises:
            ConnectionRefusedError: too many connections are waiting to be accepted.
        """
        to_server, from_client = trio.open_memory_channel[bytes](MESSAGES_MAX)
        to_client, from_server = trio.open_memory_channel[bytes](MESSAGES_MAX)
        try:
            self._send.send_nowait(MemoryStream(to_client, from_client))
        except trio.WouldBlock as error:
            raise ConnectionRefusedError(f"too many wait at {self._address}") from error
        return MemoryStream(to_server, from_server)

    async def accept(self) -> Stream:
        """Wait for the next connection."""
        return await self._incoming.receive()

    async def aclose(self) -> None:
        """Stop listening. Connections that were not accepted are closed."""
        if self._network.listeners.get(self._address) is self:
            del self._network.listeners[self._address]
        self._send.close()
        while self._incoming.statistics().current_buffer_used:
            await self._incoming.receive_nowait().aclose()
        self._incoming.close()
        await trio.lowlevel.checkpoint()


class MemoryNetwork:
    """Addresses in memory."""

    def __init__(self) -> None:
        self.listeners: dict[str, MemoryListener] = {}

    async def connect(self, address: str) -> Stream:
        """Connect."""
        await trio.lowlevel.checkpoint()
        listener = self.listeners.get(address)
        if listener is None:
            raise ConnectionRefusedError(f"nobody at {address}")
        return listener.connect()

    async def listen(self, address: str) -> Listener:
        """Listen."""
        await trio.lowlevel.checkpoint()
        listener = self.listeners[address] = MemoryListener(self, address)
        return listener


class InlineThreads:
    """Runs blocking work in the calling task, because in memory nothing blocks."""

    async def run(self, function: Callable[..., T], *arguments: object) -> T:
        """Do the work after a checkpoint."""
        await trio.lowlevel.checkpoint()
        return function(*arguments)

    run_apart = run

    def limited(self, _threads_max: int) -> InlineThreads:
        """Return the same object, because nothing blocks here."""
        return self


def simulated_world(seed: int) -> World:
    """Return a world in memory whose random numbers are determined by a seed."""
    rng = random.Random(seed)  # noqa: S311 - reproducible on purpose
    return World(SimulatedClock(), rng, MemoryDisk(), MemoryNetwork(), InlineThreads())
