"""A guest that writes to two volumes in turn, while an operator snapshots both together."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from itertools import count, pairwise
from typing import Final

import trio

from native.volume import BLOCK_BYTES
from storage.simulation.checker import ViolationError
from storage.simulation.volumes.failover import SECTORS, OutsideGuest
from storage.simulation.volumes.guests import PAUSE_S_MAX, SECTORS_OF_A_BLOCK, Stage
from storage.simulation.volumes.history import filled, values_in
from storage.simulation.volumes.machine import Process
from storage.volume.changes import SnapshotDiff
from storage.volume.errors import ERRORS
from storage.volume.export import Export
from storage.volume.groups import snapshot_together

KEYS: Final = ("default/journal", "default/tables")
BLOCKS: Final = SECTORS // SECTORS_OF_A_BLOCK
ATTEMPTS: Final = 3
BURST: Final = 6
"""Writes to each volume during a snapshot."""


class GroupOperator:
    """Checks that group snapshots keep the order of writes, and that diffs miss no change."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._disks = [OutsideGuest(stage, key) for key in KEYS]
        self._names: list[str] = []
        self._values = count(1)

    async def attach(self) -> None:
        """Create and attach the volumes, before the faults."""
        for disk in self._disks:
            await disk.attach()

    async def run(self, steps: int) -> None:
        """Try to create this many snapshots."""
        for step in range(steps):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._write)
                await self._snapshot(f"{step:016x}")

    async def _write(self) -> None:
        async def write(value: int, export: Export) -> None:
            block = value % BLOCKS
            data = filled(value, block * SECTORS_OF_A_BLOCK, SECTORS_OF_A_BLOCK)
            await export.write([(block * BLOCK_BYTES, data)])

        for _ in range(BURST):
            await trio.sleep(self._stage.fleet.world.random.random() * PAUSE_S_MAX)
            value = next(self._values)
            for disk in self._disks:
                await disk.request("write", partial(write, value))

    async def _snapshot(self, name: str) -> None:
        async def snapshot(process: Process) -> None:
            await snapshot_together(process.volumes, KEYS, name, fingerprint=name)

        for _ in range(ATTEMPTS):
            with suppress(*ERRORS):
                machine = self._stage.pick(self._stage.fleet.alive)
                await self._stage.do("group snapshot", machine, snapshot)
                self._names.append(name)
                return
            await trio.sleep(PAUSE_S_MAX)

    async def verify(self) -> None:
        """Check all snapshots, once the faults have ended."""
        machine = self._stage.fleet.alive[0]
        if violation := await self._stage.do("check groups", machine, self._find_violation):
            raise ViolationError(violation)

    async def _find_violation(self, process: Process) -> str:
        async def read(key: str, name: str) -> list[int]:
            async with process.exports.open(f"{key}@{name}") as export:
                return values_in(await export.read(0, export.size_bytes))[::SECTORS_OF_A_BLOCK]

        for name in self._names:
            first, second = [max(await read(key, name)) for key in KEYS]
            if first - second not in (0, 1):
                return f"a group snapshot has the writes {first} and {second}"
        register = await process.volumes.catalog.named(KEYS[0])
        for names in pairwise(self._names):
            ranges = (await SnapshotDiff(process.volumes, register, *names).read(0)).ranges
            old, new = [await read(KEYS[0], name) for name in names]
            for block in range(BLOCKS):
                is_listed = any(0 <= block * BLOCK_BYTES - r.offset < r.size_bytes for r in ranges)
                if old[block] != new[block] and not is_listed:
                    return f"a diff misses the changed block {block}"
        return ""
