"""Block access to a disk, in a file or over NBD, and sparse copying."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Protocol

from typing_extensions import Buffer

from atoll.world import World
from storage.volume.export import Extent

STEP_BYTES = 4 * 2**20
_GRAIN = bytes(2**16)
_EXTENTS_BYTES = 2**30


class Blocks(Protocol):
    """Block access to a disk. Offsets and sizes must lie within it."""

    async def read(self, offset: int, size_bytes: int) -> memoryview:
        """Read a range."""

    async def extents(self, offset: int, size_bytes: int) -> list[Extent]:
        """Return the holes and data extents of a range; they may cover only its beginning."""

    async def write(self, offset: int, data: Buffer) -> None:
        """Write bytes."""

    async def flush(self) -> None:
        """Make all earlier writes durable."""


class _FileBlocks:
    def __init__(self, path: Path, world: World) -> None:
        self._file = world.disk.open_blocks(path)
        self._wait = world.threads.run

    async def read(self, offset: int, size_bytes: int) -> memoryview:
        data = bytearray(size_bytes)
        await self._wait(self._file.read_into, data, offset)
        return memoryview(data)

    async def extents(self, offset: int, size_bytes: int) -> list[Extent]:
        return [await self._wait(self._extent, offset, size_bytes)]

    async def write(self, offset: int, data: Buffer) -> None:
        await self._wait(self._file.write_at, [data], offset)

    async def flush(self) -> None:
        await self._wait(self._file.sync)

    def close(self) -> None:
        self._file.close()

    def _extent(self, offset: int, size_bytes: int) -> Extent:
        descriptor = self._file.descriptor()
        if descriptor is None:
            return Extent(size_bytes, is_hole=False)
        try:
            data_at = os.lseek(descriptor, offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno != errno.ENXIO:  # ENXIO means that no data follows
                raise
            data_at = offset + size_bytes
        stop = data_at if data_at > offset else os.lseek(descriptor, offset, os.SEEK_HOLE)
        return Extent(min(stop - offset, size_bytes), is_hole=data_at > offset)


@contextmanager
def open_file(path: Path, world: World) -> Iterator[Blocks]:
    """Open a raw file for block access."""
    with closing(_FileBlocks(path, world)) as blocks:
        yield blocks


async def create_file(path: Path, size_bytes: int, world: World) -> None:
    """Create an empty sparse file."""
    await world.threads.run(world.disk.replace, path, b"")
    os.truncate(path, size_bytes)


async def write_sparse(target: Blocks, offset: int, data: bytes) -> None:
    """Write to a zeroed range, skipping long runs of zeroes."""
    view, start = memoryview(data), 0
    for at in range(0, len(data), len(_GRAIN)):
        if data.startswith(_GRAIN, at):
            if start < at:
                await target.write(offset + start, view[start:at])
            start = at + len(_GRAIN)
    if start < len(data):
        await target.write(offset + start, view[start:])


async def copy(source: Blocks, target: Blocks, size_bytes: int) -> None:
    """Copy to a zeroed disk, skipping holes."""
    at = 0
    while at < size_bytes:
        first, *_ = await source.extents(at, min(_EXTENTS_BYTES, size_bytes - at))
        stop = min(size_bytes, at + first.size_bytes)
        while at < stop and not first.is_hole:
            step = min(STEP_BYTES, size_bytes - at)
            await write_sparse(target, at, bytes(await source.read(at, step)))
            at += step
        at = max(at, stop)
