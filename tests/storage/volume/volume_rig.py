"""Simulated machines with small segments and no faults but those that a test makes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from atoll.world.simulated import simulated_world
from native.volume import BLOCK_BYTES
from storage.simulation.volumes.faults import OPEN
from storage.simulation.volumes.machine import LAYOUT, Fleet, Machine, Process
from storage.volume.catalog.register import Register
from storage.volume.model import Mode
from storage.volume.segments.layout import Layout
from storage.volume.volumes import Volumes

BLOCKS = 64
SIZE_BYTES = BLOCKS * BLOCK_BYTES
A, B, C = "default/a", "default/b", "default/c"
STAMP = b"at:"


class Node:
    """A machine, as a test uses it."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.fleet = machine.fleet
        self.world = machine.fleet.world

    @property
    def process(self) -> Process:
        assert self.machine.process
        return self.machine.process

    @property
    def volumes(self) -> Volumes:
        return self.process.volumes

    async def register(self, key: str = A) -> Register:
        return await self.volumes.catalog.named(key)

    async def attach(self, key: str = A, mode: Mode = Mode.ALONE, **kind: bool) -> str:
        """Attach a volume under the node's name; return the export."""
        made = await self.volumes.attach(key, self.process.node, mode, **kind)
        return f"{key.removeprefix('default/')}:{made.token}"

    async def detach(self, key: str = A) -> None:
        await self.volumes.detach(key, self.process.node)

    async def _export(self, name: str) -> str:
        return name if ":" in name or "@" in name else await self.attach(name)

    async def write(
        self, name: str, address: int, number: int, count: int = 1, *, flushes: bool = True
    ) -> None:
        """Write blocks to an export, or to a volume that is attached for it; 0 trims them."""
        async with self.process.exports.open(await self._export(name)) as export:
            if number:
                data = block(number) if count == 1 else addressed(number, address, count)
                await export.write([(address * BLOCK_BYTES, data)])
            else:
                await export.clear(address * BLOCK_BYTES, count * BLOCK_BYTES)
            if flushes:
                await export.flush()

    async def read(self, name: str = A) -> list[int]:
        """Return the number that each block begins with, without the zeroes at the end."""
        async with self.process.exports.open(await self._export(name)) as export:
            data = bytes(await export.read(0, export.size_bytes)).rstrip(b"\0")
        starts = range(0, len(data), BLOCK_BYTES)
        for address, start in enumerate(starts):
            tail = data[start + BLOCK_BYTES - 8 : start + BLOCK_BYTES]
            assert not tail.startswith(STAMP) or tail == stamp(address), f"misplaced: {address}"
        return [int.from_bytes(data[start : start + 8], "little") for start in starts]

    async def restart(self, *, cuts_power: bool = False) -> None:
        (self.machine.cut_power if cuts_power else self.machine.kill)()
        await self.machine.started()

    async def close_all(self, key: str = A) -> None:
        """Have objects of all segments of a volume, and clean them."""
        register = await self.register(key)
        await self.volumes.route(register.ref).call("checkpoint", True)
        await self.volumes.cleaner.close(register)
        await self.volumes.cleaner.clean(register.family, 0.5)

    def files(self) -> list[Path]:
        """Return its copies of open segments."""
        return [OPEN / name for name in self.machine.disk.entries(OPEN)]

    def flip(self, offset: int) -> None:
        """Damage its first copy."""
        self.fleet.payloads.flip(self.machine.site, self.files()[0], offset)


@asynccontextmanager
async def nodes(
    count: int = 1, segments: int = 1000, layout: Layout = LAYOUT
) -> AsyncIterator[list[Node]]:
    """Run machines that have the volume `A`."""
    async with trio.open_nursery() as nursery:
        fleet = Fleet(simulated_world(0), nursery, count, segments, layout)
        for machine in fleet.machines:
            process = await machine.started()
        await process.volumes.create(A, SIZE_BYTES)
        yield [Node(one) for one in fleet.machines]
        nursery.cancel_scope.cancel()


def stamp(address: int) -> bytes:
    return STAMP + address.to_bytes(4) + b"."


def addressed(number: int, address: int, count: int) -> memoryview:
    """Return blocks that hold a number, and end with their addresses, which `Node.read` checks."""
    head = bytes(block(number)[:-8])
    return memoryview(b"".join(head + stamp(address + index) for index in range(count)))


def block(number: int, count: int = 1) -> memoryview:
    """Return blocks that hold a number."""
    return memoryview(number.to_bytes(8, "little") * (BLOCK_BYTES // 8 * count))
