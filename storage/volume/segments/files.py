"""The copies of open segments on one device. Here writers are fenced.

A file takes writes only from its creation until it is fenced, a write or a sync fails, or this
process ends. Nothing appends to it again, so a fence needs no record and never expires.

Files that nobody needs are used again: their blocks are written already, which makes each sync
cheaper. What was left there is harmless, since entries count only under their segment's key.
Files of an earlier process are not: a disk that hung may yet carry out its last write.
Neither are files that were handed over to the object store.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio
from typing_extensions import Buffer

from atoll.buffers import allocate
from atoll.world import BlockFile, DiskError, DiskFullError, World
from native.volume import (
    BLOCK_BYTES,
    ENTRY_BYTES,
    INLINE_SYNC_ENTRIES,
    read_entries,
)
from storage.device.space import RESERVE_FILE
from storage.volume.errors import (
    FailedError,
    HangingError,
)
from storage.volume.segments.disk_work import DiskWork
from storage.volume.segments.layout import OPEN_HEAD, PIECE_BLOCKS, Layout
from storage.volume.segments.table import pieces

FENCED: Final = "the segment is fenced"
URGENT_MARGIN: Final = 2
"""Room for so many segments stays free if possible: closing and cleaning write before they free."""
OVERWRITE_MARGIN: Final = 3
"""Data leaves so many, provided that cleaning can restore `MARGIN`."""
MARGIN: Final = 6
"""Live data leaves so many."""
SPARES_MAX: Final = 64
SPARE_S: Final = 30.0
"""Spare files go back to the disk when none was needed for so long."""
PLENTY_SEGMENTS: Final = 16
"""With less room than this, no file is kept spare."""
FREQUENT_SYNCS: Final = 512
"""After so many since the last new file, the next one is written in advance."""
FINISH_S_MAX: Final = 1.0
"""How long to wait for a copy's fence. A segment can be sealed while its last mirror catches up."""


class Writable:
    """A copy that takes writes. Its methods raise FailedError once it does not.

    Attributes:
        index: the index of the entry that has to come next.
        refusal: why it takes nothing any more.
        syncs: how often it was synced.
    """

    def __init__(self, file: BlockFile, layout: Layout, work: DiskWork, index: int) -> None:
        self.file = file
        self.index = self._synced = index
        self.refusal = ""
        self.fenced = trio.Event()
        self.syncs = 0
        self._layout = layout
        self._work = work
        self._users = 0  # syncs and writes, which keep the file open

    def check(self) -> None:
        """Raise if it takes nothing any more."""
        if self.refusal:
            raise FailedError(self.refusal)

    def _check_next(self, index: int) -> None:
        if index != self.index:
            self.fence(f"entry {index} came in the place of {self.index}")
        self.check()

    @property
    def is_in_use(self) -> bool:
        """Whether a thread is writing or syncing it, which may outlast a fence."""
        return self._users > 0

    @property
    def is_finished(self) -> bool:
        """Whether it was fenced without a failure, and all its entries are durable."""
        return self.refusal == FENCED and not self._users and self._synced == self.index

    @contextmanager
    def _using(self, operation: str) -> Iterator[None]:
        self._users += 1
        try:
            yield
        except DiskError as error:
            self.fence(f"a {operation} failed: {error}")  # a second sync may succeed falsely
        finally:
            self._users -= 1
            if self.refusal and not self._users:
                self.file.close()
        self.check()

    async def write_uncached(
        self, index: int, entries: Buffer, block: int, data: memoryview
    ) -> None:
        """Like `write`, past the page cache. On cancel: it is done.

        If a fence comes meanwhile, the blocks get no entries, so they do not count.
        """
        self._check_next(index)
        with self._using("write"):
            offset = self._layout.block_offset(block)
            await self._work.sync(partial(self.file.write_uncached, data, offset))
        self.write(index, entries, block, ())

    def write(self, index: int, entries: Buffer, block: int, data: Sequence[Buffer]) -> None:
        """Append entries and their blocks. It does not wait, so no fence comes between."""
        self._check_next(index)
        try:
            if data:
                self.file.write_at(data, self._layout.block_offset(block))
            self.file.write_at([entries], self._layout.entry_offset(index))
        except DiskError as error:
            self.fence(f"a write failed: {error}")
        self.check()
        self.index += len(memoryview(entries)) // ENTRY_BYTES

    def read(self, offset: int, size_bytes: int) -> memoryview:
        """Return bytes that were written a moment ago. The caller verifies them."""
        self.check()
        data = allocate(size_bytes)
        try:
            self.file.read_into(data, offset)
        except DiskError as error:
            self.fence(f"a read failed: {error}")
        self.check()
        return data

    @property
    def may_block(self) -> bool:
        """Whether the event loop may sync it. Of two syncs at once, only one would see an error."""
        return not self._users and self._work.may_block(self)

    def note_syncs(self, index: int, count: int, slowest_s: float) -> None:
        """Take note that it was synced up to an entry."""
        self._synced = index
        self.syncs += count
        self._work.note_syncs(self, count, slowest_s)

    def record_mirror_sync(self, duration_s: float) -> None:
        """Let the mirrors' syncs decide `may_block`, for a home copy that is never synced."""
        self._work.record_latency(self, 1, duration_s)

    async def start_write_back(self) -> None:
        """Have the disk start on what is written; this makes nothing durable."""
        self.check()
        with self._using("write"):
            await self._work.sync(self.file.start_write_back)

    async def sync(self, *, is_urgent: bool = False, new_blocks: range = range(0)) -> None:
        """Make all writes durable; if urgent, maybe in the event loop. On cancel: it is done."""
        self.check()
        begin_s, index = trio.current_time(), self.index
        blocks = is_urgent and self.may_block and index - self._synced <= INLINE_SYNC_ENTRIES
        with self._using("sync"):
            if blocks:
                self.file.sync()
            else:
                span = self._layout.block_offset(new_blocks.start), len(new_blocks) * BLOCK_BYTES
                bulk, is_bulk = partial(self.file.sync_bulk, *span), len(new_blocks) > PIECE_BLOCKS
                await self._work.sync(bulk if is_bulk else self.file.sync)
            self.note_syncs(index, 1, trio.current_time() - begin_s)

    def fence(self, reason: str) -> None:
        """Take nothing any more."""
        if not self.refusal:
            self.refusal = reason
            self.fenced.set()
            if not self._users:
                self.file.close()


class SegmentFiles:
    """The folders `open` and `spare` of a device.

    Methods raise as `DiskWork.read`.
    """

    def __init__(self, world: World, root: Path, layout: Layout, reserve_bytes: int) -> None:
        """Touch nothing yet.

        Args:
            world: has the disk.
            root: the device's folder.
            reserve_bytes: with less room, the device takes no objects.
        """
        self.root = root
        self.open = root / "open"
        self._spare = root / "spare"
        self._disk = world.disk
        self.work = DiskWork(world)
        self._layout = layout
        self._reserve_bytes = reserve_bytes
        self._writable: dict[str, Writable] = {}
        self._spares: list[str] = []
        self._own: dict[str, Writable] = {}
        self._has_hard_links = True
        self._syncs_before = 0
        self._needed_at = -SPARE_S
        self._lock = trio.Lock()

    async def names(self) -> list[str]:
        """Return the names of all copies."""
        return await self.work.read(self._disk.entries, self.open)

    async def free_bytes(self) -> int:
        """Return how much more the device takes."""
        free_bytes = await self.work.read(self._disk.free_bytes, self.root) - self._reserve_bytes
        return max(0, free_bytes + len(self._spares) * self._layout.size_bytes)

    def _room(self) -> int:
        """Return for how many segments there is room."""
        return (self._disk.free_bytes(self.root) - self._reserve_bytes) // self._layout.size_bytes

    async def create(self, name: str, index: int, margin: int) -> Writable:
        """Make a copy, whose name lasts and whose room is reserved.

        Args:
            index: the index of the first entry that it will get.
            margin: room for so many segments has to stay free.

        Raises:
            NoRoomError: it would not.
        """
        if self._layout.blocks_of(name) == self._layout.blocks:
            self._needed_at = trio.current_time()
        syncs = self.work.syncs
        is_synced_often = syncs - self._syncs_before >= FREQUENT_SYNCS
        self._syncs_before = syncs
        async with self._lock:
            await self.work.change(self._create, name, margin, is_synced_often)
            file = await self.work.read(self._disk.open_blocks, self.open / name)
        self._writable[name] = Writable(file, self._layout, self.work, index)
        if self._layout.blocks_of(name) == self._layout.blocks:  # only these are recycled
            self._own[name] = self._writable[name]
        return self._writable[name]

    def _claim(self, size_bytes: int, margin: int) -> None:
        """Check that a new file leaves enough space; see `storage.device.space`."""
        full_bytes, reserve_bytes = self._layout.size_bytes, self._reserve_bytes
        kept_bytes = reserve_bytes + margin * full_bytes
        is_urgent = margin <= URGENT_MARGIN and size_bytes < full_bytes
        if is_urgent:
            kept_bytes = min(kept_bytes, max(reserve_bytes * 3 // 4, full_bytes))

        def fits() -> bool:
            return self._disk.free_bytes(self.root) - size_bytes >= kept_bytes

        if self._room() <= max(margin, PLENTY_SEGMENTS):
            self._drop_spares()
            if is_urgent and not fits():
                self._disk.unlink(self.root / RESERVE_FILE)
            if not fits():
                raise DiskFullError("reserve room in", self.root, "no space left")

    def _create(self, name: str, margin: int, is_synced_often: bool) -> None:
        disk, path = self._disk, self.open / name
        blocks = self._layout.blocks_of(name)
        size_bytes = self._layout.block_offset(blocks)
        self._claim(size_bytes, margin)
        is_new = not self._spares or blocks < self._layout.blocks
        if is_new:
            disk.make_folder(self.root, [self.open.name, self._spare.name])
            file = disk.create_blocks(self.open, size_bytes)
            self._has_hard_links = file.supports_hard_links()
        else:
            disk.rename(self._spare / self._spares.pop(), path)
            file = disk.open_blocks(path)
        try:
            # Whole pages, so that appending an entry never has to read one; and single ones, which
            # the system then writes back faster.
            file.write_at([(OPEN_HEAD + name.encode()).ljust(BLOCK_BYTES, b"\0")], 0)
            layout, zeroes = self._layout, bytes(BLOCK_BYTES)
            for offset in range(BLOCK_BYTES, layout.data_offset, BLOCK_BYTES):
                file.write_at([zeroes], offset)
            if is_new and is_synced_often:
                file.write_at([zeroes] * blocks, layout.data_offset)
            if is_new:
                file.link(path)
            file.sync()
            disk.sync_folder(self.open)
        except BaseException:
            disk.unlink(path)
            raise
        finally:
            file.close()

    def writable(self, name: str) -> Writable:
        """Return a copy that takes writes.

        Raises:
            FailedError: it takes none any more.
        """
        if name not in self._writable:
            raise FailedError(FENCED)
        return self._writable[name]

    def fence(self, name: str) -> None:
        """Have a copy take nothing any more."""
        if name in self._writable:
            self._writable.pop(name).fence(FENCED)

    async def read(self, name: str, offset: int, size_bytes: int) -> bytearray:
        """Return bytes of a copy, whatever they are."""

        def read_file() -> bytearray:
            data = bytearray(size_bytes)
            with closing(self._disk.open_blocks(self.open / name)) as file:
                file.read_into(data, offset)
            return data

        return await self.work.read(read_file)

    async def settle(self, name: str, key: int, first: int, last: int) -> tuple[bool, bytes]:
        """Have some entries of a fenced copy last, unless the disk hangs.

        They are written again: after a sync that failed, the system may have them in memory only.

        Returns:
            Whether they last; and for each whether it is there, and whole.
        """
        async with self._lock:  # the file is not recycled meanwhile
            with suppress(HangingError):
                return True, await self.work.change(self._settle, name, key, first, last, True)
        return False, await self.work.read(self._settle, name, key, first, last, False)

    def _settle(self, name: str, key: int, first: int, last: int, writes: bool) -> bytes:
        def take(offset: int, size_bytes: int) -> bytearray:
            data = bytearray(size_bytes)
            file.read_into(data, offset)
            if writes:
                file.write_at([data], offset)
            return data

        with closing(self._disk.open_blocks(self.open / name)) as file:
            # A longer file has a payload's trailer: it was durable before, and must not change.
            writes = writes and file.size() <= self._layout.size_bytes
            table = take(self._layout.entry_offset(first), (last - first) * ENTRY_BYTES)
            entries = read_entries(table, key, 1, first)
            is_whole = entries["kind"] != 0
            for piece in pieces(entries):
                data = take(self._layout.block_offset(piece.block), piece.size_bytes)
                is_whole[piece.damaged(data)] = False
            if writes:
                file.sync()
        return bytes(is_whole)

    async def finished(self, name: str) -> Writable | None:
        """Return a copy of full size, if this process has finished it and can hand it over."""
        await trio.lowlevel.checkpoint()
        copy = self._own.get(name)
        if copy is None or not self._has_hard_links:
            return None
        with trio.move_on_after(FINISH_S_MAX):
            await copy.fenced.wait()
        return copy if name in self._own and copy.is_finished else None

    async def hand_over(self, name: str, convert: Callable[[BlockFile], None]) -> None:
        """Let a blocking function give a finished copy a second name.

        Whatever the outcome, the file is neither recycled nor handed over again: both would
        overwrite what the second name refers to.

        Raises:
            FailedError: the copy is not `finished`.
        """

        def open_and_convert() -> None:
            with closing(self._disk.open_blocks(self.open / name)) as file:
                try:
                    convert(file)
                except FileExistsError as error:
                    raise FailedError(f"another copy was handed over: {error}") from error

        copy = await self.finished(name)
        async with self._lock:
            if copy is None or self._own.pop(name, None) is None:
                raise FailedError(f"the copy {name} is unfinished, handed over, or not linkable")
            await self.work.change(open_and_convert)

    async def remove(self, name: str) -> None:
        """Remove a copy that no register names, if it is there."""
        self.fence(name)
        async with self._lock:
            is_reusable = name in self._own and not self._own[name].is_in_use
            await self.work.change(self._remove, name, self._is_busy and is_reusable)
        self._own.pop(name, None)

    @property
    def _is_busy(self) -> bool:
        return trio.current_time() < self._needed_at + SPARE_S

    def _remove(self, name: str, recycles: bool) -> None:
        if recycles and len(self._spares) < SPARES_MAX and self._room() > PLENTY_SEGMENTS:
            try:
                self._disk.rename(self.open / name, self._spare / name)
            except FileNotFoundError:
                return
            self._spares.append(name)
        else:
            self._disk.unlink(self.open / name)

    async def trim(self) -> None:
        """Give back the spare files, unless they are in demand and there is plenty of room."""
        if not self._is_busy or await self.work.change(self._room) <= PLENTY_SEGMENTS:
            async with self._lock:
                await self.work.change(self._drop_spares)

    def _drop_spares(self) -> None:
        self._spares.clear()
        for name in self._disk.entries(self._spare):  # also those of an earlier process
            self._disk.unlink(self._spare / name)

    def close(self) -> None:
        """Fence all copies."""
        for name in list(self._writable):
            self.fence(name)
