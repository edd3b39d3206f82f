"""A guest outside the cluster, on a failover attachment. It never flushes, and may lose nothing.

Like QEMU behind a load balancer, it abandons a connection that fails or stalls, and repeats its
request on any node. The abandoned request may still arrive, much later.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, TypeVar

import trio

from storage.simulation.checker import ViolationError
from storage.simulation.volumes.guests import PAUSE_S_MAX, RETRY_S, SECTORS_OF_A_BLOCK, Stage
from storage.simulation.volumes.history import SECTOR_BYTES, Sector, filled, values_in
from storage.simulation.volumes.machine import Process
from storage.volume.errors import ERRORS, EndedError, NoRoomError, UnreachableError
from storage.volume.export import Export

SECTORS: Final = 4 * SECTORS_OF_A_BLOCK
PATIENCE_S: Final = 4.0
STRAY_RATE: Final = 0.1
"""How often a write stays in the buffer of a connection that the guest then abandons."""
STRAY_S_MAX: Final = 0.5
T = TypeVar("T")


class _Connection(NamedTuple):
    process: Process
    export: Export


class OutsideGuest:
    """Has a volume of its own, and one request at a time."""

    def __init__(self, stage: Stage, key: str = "default/outside") -> None:
        self._key = key
        self._stage = stage
        self._random = stage.fleet.world.random
        self._sectors = [Sector() for _ in range(SECTORS)]
        self._export = ""
        self._connection: _Connection | None = None

    async def attach(self) -> None:
        """Create and attach its volume, before the faults."""
        volumes = (await self._stage.fleet.alive[0].started()).volumes
        await volumes.create(self._key, SECTORS * SECTOR_BYTES, is_encrypted=True)
        attachment = await volumes.attach(self._key, "guest", has_failover=True)
        self._export = f"{self._key}:{attachment.token}"

    async def run(self, steps: int) -> None:
        """Make this many requests."""
        for _ in range(steps):
            await trio.sleep(self._random.random() * PAUSE_S_MAX)
            if self._random.random() < 0.4:
                await self.look()
            else:
                await self._write(next(self._stage.numbers) if self._random.random() < 0.9 else 0)

    async def look(self) -> None:
        """Read and check everything."""
        data = await self.request("read", lambda export: export.read(0, export.size_bytes))
        for sector, value in zip(self._sectors, values_in(data), strict=True):
            sector.read(value)

    def search_devices(self) -> None:
        """Check that no device has anything that it wrote, because its volume is encrypted."""
        fleet = self._stage.fleet
        files = (file.written for one in fleet.machines for file in one.disk.files.values())
        written = {
            bytes(filled(value, number, 1))
            for number, sector in enumerate(self._sectors)
            for value in sector.values
            if value
        }
        for data in map(bytes, (*files, *fleet.segments.values())):
            starts = range(0, len(data), SECTOR_BYTES)
            if not written.isdisjoint(data[at : at + SECTOR_BYTES] for at in starts):
                raise ViolationError("a device has the plaintext of an encrypted volume")

    async def _write(self, value: int) -> None:
        first = self._random.randrange(SECTORS)
        sectors = self._sectors[first:][: 1 + self._random.randrange(SECTORS)]

        async def write(export: Export) -> None:
            if value:
                await export.write([(first * SECTOR_BYTES, filled(value, first, len(sectors)))])
            else:
                await export.clear(first * SECTOR_BYTES, len(sectors) * SECTOR_BYTES)

        if self._connection and self._random.random() < STRAY_RATE:
            self._stage.fleet.nursery.start_soon(self._deliver_late, self._connection, write)
            self._connection = None
        await self.request("write", write)
        for sector in sectors:
            sector.values.append(value)
            sector.told = len(sector.values) - 1
        if self._random.random() < STRAY_RATE:  # so that some stray writes are a connection's first
            self._connection = None

    async def _deliver_late(
        self, connection: _Connection, write: Callable[[Export], Awaitable[None]]
    ) -> None:
        await trio.sleep(self._random.random() * STRAY_S_MAX)
        with suppress(*ERRORS):
            await connection.process.do(partial(write, connection.export))

    async def request(self, what: str, work: Callable[[Export], Awaitable[T]]) -> T:
        """Repeat a request until it succeeds."""
        stage = self._stage

        async def connect(process: Process) -> _Connection:
            async with process.exports.open(self._export) as export:
                return _Connection(process, export)

        async def send(connection: _Connection, process: Process) -> T:
            if process is not connection.process:
                raise UnreachableError("the connection was reset")
            return await work(connection.export)

        while True:
            machine = stage.pick(stage.fleet.alive)
            try:
                with trio.move_on_after(PATIENCE_S), suppress(UnreachableError, NoRoomError):
                    if self._connection is None:
                        opened = await stage.do("connect", machine, connect)
                        self._connection = opened
                    connection = self._connection
                    machine = stage.fleet.machines[int(connection.process.node)]
                    return await stage.do(f"outside {what}", machine, partial(send, connection))
            except EndedError as error:
                if not machine.is_dead:
                    raise ViolationError("a failover attachment ended") from error
            self._connection = None
            await trio.sleep(RETRY_S)
