"""The copies of open segments on one device. Here writers are fenced.

A file takes writes only from its creation until it is fenced, a write or a sync fails, or this
process ends. Nothing opens it for writing again, so a fence needs no record and never expires.

Files that nobody needs are used again: their blocks are written already, which makes each sync
cheaper. What was left there is harmless, since entries count only under their segment's key.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final, TypeVar

import numpy as np
import trio
from typing_extensions import Buffer

from atoll.world import BlockFile, DiskError, DiskFullError, Threads, World
from atoll.world.interface import UnreadableError
from native.volume import BLOCK_BYTES, ENTRY_BYTES, Place, find_damaged, read_entries
from storage.volume.errors import DamagedError, FailedError, NoRoomError, UnreachableError
from storage.volume.segments.layout import OPEN_HEAD, PIECE_BLOCKS, Layout

SPARES_MAX: Final = 64
SPARE_S: Final = 30.0
"""Spare files go back to the disk when none was needed for so long."""
PLENTY_SEGMENTS: Final = 16
"""With less room than this, no file is kept spare."""
THREADS_MAX: Final = 32
T = TypeVar("T")


class Writable:
    """A copy that takes writes. Its methods raise FailedError once it does not.

    Attributes:
        file: that it lies in.
        index: of the entry that has to come next.
        refusal: why it takes nothing any more.
    """

    def __init__(self, file: BlockFile, layout: Layout, threads: Threads, index: int) -> None:
        self.file = file
        self.index = index
        self.refusal = ""
        self._layout = layout
        self._threads = threads
        self._syncs = 0

    def check(self) -> None:
        """Raise if it takes nothing any more."""
        if self.refusal:
            raise FailedError(self.refusal)

    def write(self, index: int, entries: Buffer, block: int, data: Sequence[Buffer]) -> None:
        """Append entries and their blocks. It does not wait, so no fence comes between."""
        if index != self.index:
            self.fence(f"entry {index} came in the place of {self.index}")
        self.check()
        try:
            if data:
                self.file.write_at(data, self._layout.block_offset(block))
            self.file.write_at([entries], self._layout.entry_offset(index))
        except DiskError as error:
            self.fence(f"a write failed: {error}")
        self.check()
        self.index += len(memoryview(entries)) // ENTRY_BYTES

    def read(self, offset: int, size_bytes: int) -> bytearray:
        """Return bytes that were written a moment ago."""
        self.check()
        data = bytearray(size_bytes)
        try:
            self.file.read_into(data, offset)
        except DiskError as error:
            self.fence(f"a read failed: {error}")
        self.check()
        return data

    async def sync(self) -> None:
        """Have all writes last. On cancel: it is done first."""
        self.check()
        self._syncs += 1
        try:
            with trio.CancelScope(shield=True):
                await self._threads.run_apart(self.file.sync)
        except DiskError as error:
            self.fence(f"a sync failed: {error}")  # a second one may succeed falsely
        finally:
            self._syncs -= 1
            if self.refusal and not self._syncs:
                self.file.close()
        self.check()

    def fence(self, reason: str) -> None:
        """Take nothing any more."""
        if not self.refusal:
            self.refusal = reason
            if not self._syncs:
                self.file.close()


class SegmentFiles:
    """The folders `open` and `spare` of a device.

    Methods raise DamagedError for what is lost, and UnreachableError if the disk fails.
    """

    def __init__(self, world: World, root: Path, layout: Layout, reserve_bytes: int) -> None:
        """Touch nothing yet.

        Args:
            world: has the disk.
            root: the device's folder.
            layout: of segments.
            reserve_bytes: with less room, the device takes no objects.
        """
        self.root = root
        self.open = root / "open"
        self._spare = root / "spare"
        self._disk = world.disk
        self._threads = world.threads.limited(THREADS_MAX)
        self._layout = layout
        self._reserve_bytes = reserve_bytes
        self._writable: dict[str, Writable] = {}
        self._spares: list[str] = []
        self._needed_at = -SPARE_S
        self._lock = trio.Lock()

    async def _run(self, work: Callable[..., T], *arguments: object) -> T:
        try:
            return await self._threads.run(work, *arguments)
        except DiskFullError as error:
            raise NoRoomError(str(error)) from error
        except (FileNotFoundError, UnreadableError) as error:
            raise DamagedError(f"a copy of a segment is lost: {error}") from error
        except DiskError as error:
            raise UnreachableError(str(error)) from error

    async def names(self) -> list[str]:
        """Return the names of all copies."""
        return await self._run(self._disk.entries, self.open)

    async def free_bytes(self) -> int:
        """Return how much more the device takes."""
        return max(0, await self._run(self._room) + len(self._spares)) * self._layout.size_bytes

    def _room(self) -> int:
        """Return for how many segments there is room."""
        return (self._disk.free_bytes(self.root) - self._reserve_bytes) // self._layout.size_bytes

    async def create(self, name: str, index: int, margin: int) -> Writable:
        """Make a copy, whose name lasts and whose room is reserved.

        Args:
            name: that no file ever had.
            index: of the first entry that it will get.
            margin: room for so many segments has to stay free.

        Raises:
            NoRoomError: it would not.
        """
        self._needed_at = trio.current_time()
        async with self._lock:
            file = await self._run(self._create, name, margin)
        self._writable[name] = Writable(file, self._layout, self._threads, index)
        return self._writable[name]

    def _create(self, name: str, margin: int) -> BlockFile:
        disk, path = self._disk, self.open / name
        if self._room() <= max(margin, PLENTY_SEGMENTS):
            self._drop_spares()
            if self._room() <= margin:
                raise DiskFullError("reserve room in", self.root, "no space left")
        is_new = not self._spares
        if is_new:
            disk.make_folder(self.root, [self.open.name, self._spare.name])
            file = disk.create_blocks(self.open, self._layout.size_bytes)
        else:
            disk.rename(self._spare / self._spares.pop(), path)
            file = disk.open_blocks(path)
        try:
            # Whole pages, so that appending an entry never has to read one.
            file.write_at([(OPEN_HEAD + name.encode()).ljust(self._layout.data_offset, b"\0")], 0)
            if is_new:
                file.link(path)
            file.sync()
            disk.sync_folder(self.open)
        except BaseException:
            file.close()
            disk.unlink(path)
            raise
        return file

    def writable(self, name: str) -> Writable:
        """Return a copy that takes writes.

        Raises:
            FailedError: it takes none any more.
        """
        if name not in self._writable:
            raise FailedError("the segment is fenced")
        return self._writable[name]

    def fence(self, name: str) -> None:
        """Have a copy take nothing any more."""
        if name in self._writable:
            self._writable.pop(name).fence("the segment is fenced")

    async def read(self, name: str, offset: int, size_bytes: int) -> bytearray:
        """Return bytes of a copy, whatever they are."""

        def work() -> bytearray:
            data = bytearray(size_bytes)
            with closing(self._disk.open_blocks(self.open / name)) as file:
                file.read_into(data, offset)
            return data

        return await self._run(work)

    async def settle(self, name: str, key: int, first: int, last: int) -> bytes:
        """Have some entries of a fenced copy last; return for each whether it is there, and whole.

        They are written again: after a sync that failed, the system may have them in memory only.
        """
        async with self._lock:  # the file is not recycled meanwhile
            return await self._run(self._settle, name, key, first, last)

    def _settle(self, name: str, key: int, first: int, last: int) -> bytes:
        layout = self._layout
        with closing(self._disk.open_blocks(self.open / name)) as file:
            table = _write_again(file, layout.entry_offset(first), (last - first) * ENTRY_BYTES)
            entries = read_entries(table, key, 1, first)
            is_whole = entries["kind"] != 0
            for start in range(0, len(entries), PIECE_BLOCKS):
                some = start + np.flatnonzero(entries["place"][start : start + PIECE_BLOCKS])
                if places := entries["place"][some].tolist():
                    blocks = np.array([Place.of(one).block for one in places])
                    size_bytes = int(blocks[-1] - blocks[0] + 1) * BLOCK_BYTES
                    data = _write_again(file, layout.block_offset(int(blocks[0])), size_bytes)
                    rows = np.frombuffer(data, np.uint8).reshape(-1, BLOCK_BYTES)
                    is_whole[some[find_damaged(rows[blocks - blocks[0]].tobytes(), places)]] = False
            file.sync()
        return bytes(is_whole)

    async def remove(self, name: str) -> None:
        """Remove a copy that no register names, if it is there."""
        self.fence(name)
        async with self._lock:
            await self._run(self._remove, name, self._is_busy)

    @property
    def _is_busy(self) -> bool:
        return trio.current_time() < self._needed_at + SPARE_S

    def _remove(self, name: str, is_busy: bool) -> None:
        if is_busy and len(self._spares) < SPARES_MAX and self._room() > PLENTY_SEGMENTS:
            try:
                self._disk.rename(self.open / name, self._spare / name)
            except FileNotFoundError:
                return
            self._spares.append(name)
        else:
            self._disk.unlink(self.open / name)

    async def trim(self) -> None:
        """Give back the spare files, unless they are in demand and there is plenty of room."""
        if not self._is_busy or await self._run(self._room) <= PLENTY_SEGMENTS:
            async with self._lock:
                await self._run(self._drop_spares)

    def _drop_spares(self) -> None:
        self._spares.clear()
        for name in self._disk.entries(self._spare):  # also those of an earlier process
            self._disk.unlink(self._spare / name)

    def close(self) -> None:
        """Fence all copies."""
        for name in list(self._writable):
            self.fence(name)


def _write_again(file: BlockFile, offset: int, size_bytes: int) -> bytearray:
    data = bytearray(size_bytes)
    file.read_into(data, offset)
    file.write_at([data], offset)
    return data
