"""The open end of a volume's log: where writes go, and what has to be synced for a flush.

An entry belongs to each block and to each run of zeroes. Entries are counted through all segments
of a log, and a *position* is such a count. An entry also tells how many before it were not known to
be synced. So who reads the log after a crash can tell what may be missing from what must not be.

If the home copy fails, the log takes nothing any more. The volume is then opened anew, from what
the devices really have.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

import trio
from typing_extensions import Buffer

from native.volume import BLOCK_BYTES, Kind, PageMap, Place, Syncs, Tail, write_blocks, write_mark
from native.volume_cipher import VolumeCipher
from storage.volume.catalog.register import Listing
from storage.volume.errors import FailedError, NoRoomError
from storage.volume.front.gauge import SpaceGauge
from storage.volume.front.watermark import Watermark
from storage.volume.segments.copies import Copies
from storage.volume.segments.files import MARGIN, OVERWRITE_MARGIN, URGENT_MARGIN
from storage.volume.segments.layout import PIECE_BLOCKS, FileName
from storage.volume.segments.paging import prepare_change
from storage.volume.segments.reading import Reader
from storage.volume.segments.replication import OpenSegment
from storage.volume.waiting import Signal

UNSYNCED_SEGMENTS_MAX: Final = 8
PREPARED_SEGMENTS_MAX: Final = 2
_ZEROES_MAX: Final = (1 << 32) - 1

Guard = Callable[[], None]
"""Raises if a client may not write any more. Nothing waits between it and the write."""


class Log:
    """Appends to a log, and keeps the map of what it says.

    Methods raise FailedError once it has failed, and NoRoomError on full devices. On cancel, and
    then: a part of a change may be made.

    Attributes:
        lock: held by whoever calls a method that appends, or that says so.
        map: the map of the volume as it is now.
        end: the position behind the last entry.
        changed: no entry from this position on changes the map.
        spans: serial → first and last position of segments that have ended, and last.
        is_short: whether one of them ended with too few copies.
        trimmed_blocks: grows with each trim; whoever reclaims the space resets it.
        page_segments: how many segments the changed pages of the map will fill, roughly.
        grown: signals new entries.
        failure: why it takes nothing any more.
    """

    def __init__(
        self,
        copies: Copies,
        reader: Reader,
        nursery: trio.Nursery,
        naming: Callable[[], Awaitable[FileName]],
        announce: Callable[[Listing], Awaitable[None]],
        page_map: PageMap,
        end: int,
        watermark: Watermark,
        gauge: SpaceGauge,
    ) -> None:
        """Go on behind what there is.

        Args:
            reader: reads pages of the map.
            nursery: runs the segments; it is cancelled when the log fails.
            naming: draws the name of a new segment.
            announce: writes a segment to the register, before it has an entry.
            page_map: at the end of the log.
            end: up to which all is synced.
            watermark: is raised before a write or flush returns.
        """
        self.lock = trio.Lock()
        self.map = page_map
        self.end = self.changed = self._noted = end
        self.spans: dict[int, tuple[int, int]] = {}
        self.is_short, self.trimmed_blocks = False, 0
        self._cuts = end, end  # the positions of the last two; what followed them is recent
        self.failure = ""
        self.page_segments = 0
        self.grown = Signal()
        self._gauge = gauge
        self._watermark = watermark
        self._copies = copies
        self._layout = copies.layout
        self._reader = reader
        self._nursery = nursery
        self._naming = naming
        self._announce = announce
        self._current: OpenSegment | None = None
        self._prepared: list[OpenSegment] = []
        self._is_fast = False  # the writer has filled a segment before the next one was open
        self._borrowed: list[OpenSegment] = []  # lie in room that data may not take
        self._unsynced: list[OpenSegment] = []

    def fail(self, reason: str) -> None:
        """Take nothing any more."""
        self.failure = self.failure or reason
        self._nursery.cancel_scope.cancel()

    def check(self) -> None:
        """Raise FailedError if the log takes nothing any more."""
        if self.failure:
            raise FailedError(self.failure)

    def synced(self) -> int:
        """Return the position up to which everything lasts."""
        while self._unsynced and self._unsynced[0].is_done:
            done = self._unsynced.pop(0)
            self.spans[done.name.serial] = done.start, done.start + done.count
        return self._unsynced[0].start + self._unsynced[0].synced if self._unsynced else self.end

    async def write(
        self, address: int, data: memoryview, guard: Guard, cipher: VolumeCipher | None
    ) -> None:
        """Append blocks. They are in the system's cache then, and in the map."""
        while data:
            segment = await self._with_room(is_urgent=False)
            count = min(len(data) // BLOCK_BYTES, segment.capacity - segment.count)
            await prepare_change(self._reader, self.map, address, count)
            guard()
            some, at = data[: count * BLOCK_BYTES], Place(segment.number, segment.block)
            if cipher:
                some = cipher.encrypt(at, some)
            entries, places = write_blocks(
                segment.key, at, segment.count, Kind.DATA, address, self._lag(), some
            )
            self._append(segment, entries, [some], count)
            self.map.write(address, places)
            self._note_change()
            address, data = address + count, data[len(some) :]

    async def clear(self, address: int, count: int, guard: Guard) -> None:
        """Append that blocks read as zeroes. It may take the room that is kept for maps."""
        for first in range(address, address + count, _ZEROES_MAX):
            some = min(address + count - first, _ZEROES_MAX)
            segment = await self._with_room(is_urgent=True)
            await prepare_change(self._reader, self.map, first, some)
            guard()
            self._mark(segment, Kind.ZEROES, first, some)
            self.map.clear(first, some)
            self.trimmed_blocks += some
            self._note_change()

    async def store_pages(self, page_map: PageMap) -> None:
        """Append some of the pages of a map that are not stored; see `prepare_store`."""
        segment = await self._with_room(is_urgent=True)
        at = Place(segment.number, segment.block)
        pages = page_map.store(at, min(segment.capacity - segment.count, PIECE_BLOCKS))
        entries, places = write_blocks(
            segment.key, at, segment.count, Kind.PAGE, 0, self._lag(), pages
        )
        self._append(segment, entries, [pages], len(places))

    @property
    def is_unconfirmed(self) -> bool:
        """Whether there are entries of which no later one says that they are durable."""
        return self._noted < self.end

    def note(self) -> bool:
        """Append an entry that says how much is synced; return False if there is no room for it."""
        segment = self._current
        if segment is None or segment.count == segment.capacity:
            return False
        self._mark(segment, Kind.NOTE)
        self._noted = self.end
        return True

    def tail(self) -> Tail | None:
        """Return where native code can write now, if it can. `extend` has to follow at once."""
        segment = self._current
        if self.lock.locked() or not segment or segment.home.refusal or segment in self._borrowed:
            return None
        descriptor, layout = segment.home.file.descriptor(), self._layout
        if descriptor is None:
            return None
        at = Place(segment.number, segment.block)
        lines = segment.lend() if self.synced() >= segment.start else None
        return Tail(
            descriptor,
            layout.data_offset,
            segment.key,
            at,
            segment.count,
            segment.capacity,
            self._lag(),
            lines is not None,
            lines[0] if lines else None,
            segment.start,
            self._watermark.positions,
            lines[1] if lines and len(lines) > 1 else None,
        )

    def extend(self, blocks: int, syncs: Syncs, *, has_failed: bool) -> None:
        """Take note of what native code did to the tail and to the map."""
        if segment := self._current:
            if blocks:
                segment.home.index += blocks
                self._grow(segment, blocks)
                self._note_change()
            segment.take_back(syncs)
            if has_failed:
                segment.home.fence("a write or a sync failed")
                self.fail(segment.home.refusal)

    async def flush(self) -> None:
        """Have everything last that was written before, in whichever segment."""
        self.check()
        for segment, count in [(one, one.sync_soon()) for one in self._unsynced]:
            await segment.wait_synced(count)
        self._watermark.note_flushed(self.synced())

    async def cut(self) -> None:
        """End all segments; the next write opens a new one. It needs the lock."""
        self._is_fast = False
        while self._prepared:
            with suppress(NoRoomError):
                await self._turn()  # without a first entry it would be the end of the log
        if self._current:
            self._current.end()
        self._current, self._cuts = None, (self._cuts[1], self.end)

    def _note_change(self) -> None:
        self.changed = self.end
        self._watermark.note_written(self.end)

    def _lag(self) -> int:
        return self.end - self.synced()

    def _mark(self, segment: OpenSegment, kind: Kind, address: int = 0, count: int = 0) -> None:
        entry = write_mark(segment.key, segment.count, kind, self._lag(), address, count)
        self._append(segment, entry, (), 0)

    def _append(
        self, segment: OpenSegment, entries: Buffer, data: Sequence[Buffer], blocks: int
    ) -> None:
        self.check()
        try:
            segment.home.write(segment.count, entries, segment.block, data)
        except FailedError as error:
            self.fail(str(error))
            raise
        self._grow(segment, blocks)

    def _grow(self, segment: OpenSegment, blocks: int) -> None:
        segment.grow(blocks)
        self.end = segment.start + segment.count
        self.grown.notify()
        is_due = segment.count * 8 > self._layout.blocks or segment.count * 2 > segment.capacity
        if is_due and self._may_prepare():
            self._prepared.append(self._open(is_urgent=False))  # before anybody waits for it

    def _may_prepare(self) -> bool:
        """Opening takes several syncs, which on a busy disk last longer than filling a segment."""
        if not self._prepared:
            return True
        has_serial = self._prepared[-1].number > 0  # serials must ascend
        is_wanted = self._is_fast and len(self._prepared) < PREPARED_SEGMENTS_MAX
        return is_wanted and has_serial and not self._gauge.pressure.is_low

    async def _announce_in_order(self, listing: Listing) -> None:
        """List a segment after those before it: the register's order is that of the log."""
        for segment in list(self._prepared):
            if segment.number and segment.name.serial < listing.serial:
                with suppress(NoRoomError):
                    await segment.opened()
        await self._announce(listing)

    def _open(self, *, is_urgent: bool) -> OpenSegment:
        self.check()
        layout, pressure = self._layout, self._gauge.pressure
        self.page_segments = self.map.count_pages(unstored=True) // layout.blocks
        margin = (OVERWRITE_MARGIN if pressure.is_low else MARGIN) + self.page_segments
        blocks_max = max(layout.short_blocks, pressure.log_blocks_max // 2)
        blocks = min(blocks_max, layout.blocks_for(0 if is_urgent else self.end - self._cuts[0]))
        segment = OpenSegment(
            self._copies, self._announce_in_order, URGENT_MARGIN if is_urgent else margin, blocks
        )
        if is_urgent:
            self._borrowed = [*self._borrowed[-1:], segment]
        self._nursery.start_soon(self._run, segment)
        return segment

    async def _run(self, segment: OpenSegment) -> None:
        try:
            await segment.run(self._naming)
        except FailedError as error:
            self.fail(str(error))
        self.is_short |= segment.is_short

    async def _with_room(self, *, is_urgent: bool) -> OpenSegment:
        """Return a segment that takes one more entry."""
        while True:
            segment = self._current
            is_allowed = is_urgent or segment not in self._borrowed
            if segment and is_allowed and segment.count < segment.capacity:
                return segment
            was_prepared = bool(self._prepared)  # when there may have been less room
            if segment and segment.count == self._layout.blocks and was_prepared:
                self._is_fast |= not self._prepared[0].is_open
            try:
                await self._turn()
            except NoRoomError:
                if not was_prepared:
                    if not is_urgent:
                        raise
                    await self._turn(is_urgent=True)

    async def _turn(self, *, is_urgent: bool = False) -> None:
        """Go on in the next segment, which begins with the entry that tells its position."""
        for old in self._unsynced[:-UNSYNCED_SEGMENTS_MAX]:
            await old.wait_synced(old.count)
        if not self._prepared:
            self._prepared.append(self._open(is_urgent=is_urgent))
        segment = self._prepared[0]
        try:
            await segment.opened()
        except NoRoomError:
            self._prepared.remove(segment)
            raise
        if self._current:
            self._current.end()
        self._prepared.remove(segment)
        self._current, segment.start = segment, self.end
        self._unsynced.append(segment)
        self._mark(segment, Kind.START, self.end)
