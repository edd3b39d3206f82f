"""The core of volumes: entries of a log, places of blocks, and the map that leads to them.

It does no I/O. docs/design/volume-log.md has the formats. Like native/ffi.py, this file calls C, so
it checks everything that memory safety needs.
"""

from __future__ import annotations

import struct
from array import array
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray
from typing_extensions import Buffer

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.dispatch import LEVEL

BLOCK_BYTES: Final = lib.VOLUME_BLOCK_BYTES
SEGMENT_BLOCKS_MAX: Final = lib.VOLUME_SEGMENT_BLOCKS
ENTRY_BYTES: Final = lib.VOLUME_ENTRY_BYTES
LAG_MAX: Final = lib.VOLUME_LAG_MAX
"""An entry with this lag tells nothing about what is synced."""
PAGE_WORDS: Final = lib.VOLUME_PAGE_WORDS
BLOCKS_MAX: Final = lib.VOLUME_PAGE_WORDS**lib.VOLUME_HEIGHT
SEGMENTS_MAX: Final = 1 << 24
SEGMENT_SHIFT: Final = 40
SERVE_BYTES: Final = lib.VOLUME_SERVE_BYTES
INLINE_SYNC_ENTRIES: Final = lib.VOLUME_SYNC_ENTRIES
"""The event loop never waits for the sync of more."""
SUM_BITS: Final = 27
"""Of a place, for the block's checksum. What is above them counts on with the blocks."""
HEIGHT: Final = lib.VOLUME_HEIGHT
"""How many pages there are from the top of a map to a block."""

_BYTES: Final = ffi.typeof("uint8_t[]")
_WORDS: Final = ffi.typeof("uint64_t[]")
_COUNT_MAX: Final = (1 << 32) - 1

ENTRY: Final = np.dtype(
    [("address", "u8"), ("count", "u8"), ("place", "u8"), ("lag", "u4"), ("kind", "u4")]
)
"""An entry, opened; see `struct volume_entry` in native/src/volume.h."""


class Kind(IntEnum):
    """What an entry says; 0 is no valid entry."""

    DATA = lib.VOLUME_DATA
    ZEROES = lib.VOLUME_ZEROES
    PAGE = lib.VOLUME_PAGE
    START = lib.VOLUME_START
    NOTE = lib.VOLUME_NOTE


class Place(NamedTuple):
    """Where a block lies."""

    segment: int
    block: int

    @classmethod
    def of(cls, word: int) -> Place:
        """Return the place that a word of a map names."""
        return cls(word >> SEGMENT_SHIFT, word >> SUM_BITS & (SEGMENT_BLOCKS_MAX - 1))


class Gap(NamedTuple):
    """A page of a map that has to be read: its place, what it is about, and how high it stands."""

    place: int
    address: int
    height: int


def write_blocks(
    key: int, at: Place, index: int, kind: Kind, address: int, lag: int, data: Buffer
) -> tuple[bytearray, array[int]]:
    """Return the entries of blocks that follow each other in a segment, and their places.

    Args:
        at: where the first block goes.
        index: the index of the first entry.
        kind: DATA or PAGE.
        address: the address of the first block in the volume; 0 for pages.
        lag: the lag of the first entry.
        data: the blocks.
    """
    view = ffi.from_buffer(_BYTES, data)
    count, rest = divmod(len(view), BLOCK_BYTES)
    invariant(not rest, "blocks are whole", size_bytes=len(view))
    invariant(at.block + count <= SEGMENT_BLOCKS_MAX, "the segment has room", block=at.block)
    invariant(address + count <= BLOCKS_MAX, "the address can be stored", address=address)
    entries, places = bytearray(count * ENTRY_BYTES), array("Q", bytes(count * 8))
    lib.volume_write_entries(
        LEVEL,
        ffi.from_buffer(_BYTES, entries),
        key,
        at.segment,
        index,
        kind,
        address,
        at.block,
        min(lag, LAG_MAX),
        view,
        count,
        ffi.from_buffer(_WORDS, places),
    )
    return entries, places


def write_mark(
    key: int, index: int, kind: Kind, lag: int, address: int = 0, count: int = 0
) -> bytearray:
    """Return an entry without a block: ZEROES from an address on, START with a number, or NOTE."""
    invariant(0 <= count <= _COUNT_MAX, "the count can be stored", count=count)
    entry = bytearray(ENTRY_BYTES)
    view = ffi.from_buffer(_BYTES, entry)
    lib.volume_write_mark(LEVEL, view, key, index, kind, address, count, min(lag, LAG_MAX))
    return entry


def read_entries(table: Buffer, key: int, segment: int, first: int = 0) -> NDArray[Any]:
    """Return entries of a segment's table from an index on, as an array of `ENTRY`."""
    view = ffi.from_buffer(_BYTES, table)
    opened = np.zeros(len(view) // ENTRY_BYTES, ENTRY)
    into = ffi.from_buffer("struct volume_entry[]", opened.data)
    lib.volume_read_entries(LEVEL, view, key, segment, first, len(opened), into)
    return opened


def count_intact(data: Buffer, places: Sequence[int] | array[int]) -> int:
    """Return how many blocks are what their places say, up to the first that is not."""
    view = ffi.from_buffer(_BYTES, data)
    invariant(len(view) == len(places) * BLOCK_BYTES, "each block has a place")
    words = places if type(places) is array else array("Q", places)
    return lib.volume_verify(LEVEL, view, ffi.from_buffer(_WORDS, words), len(words))


def find_damaged(data: Buffer, places: Sequence[int] | array[int]) -> list[int]:
    """Return the indexes of all blocks that are not what their places say."""
    view: Any = ffi.from_buffer(_BYTES, data)
    words: Any = ffi.from_buffer(_WORDS, array("Q", places))
    invariant(len(view) == len(words) * BLOCK_BYTES, "each block has a place")
    at, found = 0, list[int]()
    while True:
        at += lib.volume_verify(LEVEL, view + at * BLOCK_BYTES, words + at, len(words) - at)
        if at == len(words):
            return found
        found.append(at)
        at += 1


class Marks:
    """Which blocks of some segments are in use.

    Attributes:
        segments: their numbers, ascending.
        used: a bitmap for each, the lowest bit of a byte first.
    """

    def __init__(self, segments: Collection[int]) -> None:
        """Begin with no block in use."""
        self.segments: NDArray[np.uint32] = np.array(sorted(segments), np.uint32)
        self.used = np.zeros((len(segments), SEGMENT_BLOCKS_MAX // 8), np.uint8)

    def add(self, places: NDArray[np.uint64]) -> NDArray[np.uint64]:
        """Mark places; return those that lie in the segments, and were not marked before."""
        places = places.astype(np.uint64)  # a copy
        words = ffi.from_buffer(_WORDS, places.data)
        segments = ffi.from_buffer("uint32_t[]", self.segments.data)
        used = ffi.from_buffer(_BYTES, self.used.data)
        fresh = lib.volume_mark(segments, len(self.segments), used, words, len(places))
        return places[:fresh]


class PageMap:
    """Which block of a volume lies where. It reads only pages that somebody gives it.

    A range must have no gap when it is read or changed, or MemoryError is raised, as if there were
    no memory. After a change that failed, the map is of no use any more.

    Attributes:
        loaded: how many pages were loaded since the last `shrink`.
    """

    def __init__(self, root: int = 0) -> None:
        """Begin with the page at a place; 0 is a map of zeroes."""
        self._map = _owned(lib.volume_map_new(root))
        self.loaded = 0

    def copy(self) -> PageMap:
        """Return the same map, which does not change with this one. It takes no time."""
        copy = PageMap.__new__(PageMap)
        copy._map = _owned(lib.volume_map_copy(self._map))
        copy.loaded = 0
        return copy

    @property
    def is_stored(self) -> bool:
        """Whether all pages are stored as they are."""
        return bool(lib.volume_map_is_stored(self._map))

    @property
    def root(self) -> int:
        """The place of the top page, with which the map can be opened again."""
        invariant(self.is_stored, "a map has a root once it is stored")
        return lib.volume_map_root(self._map)

    def count_pages(self, *, unstored: bool = False) -> int:
        """Return how many pages are in memory, or how many of them are not stored."""
        return lib.volume_map_pages(self._map, unstored)

    def gap(self, address: int, count: int, *, clears: bool = False) -> Gap | None:
        """Return a page that has to be loaded before a range can be used, if any.

        Args:
            address: the first block.
            count: the number of blocks, at least 1.
            clears: the range is only to be cleared.
        """
        invariant(address >= 0 and 0 < count <= BLOCKS_MAX - address, "the map is so large")
        gap: Any = ffi.new("struct volume_gap *")
        if not lib.volume_map_gap(self._map, address, count, clears, gap):
            return None
        return Gap(gap.place, gap.address, gap.height)

    def load(self, gap: Gap, page: Buffer) -> None:
        """Take a page, whose block is what its place says."""
        view = ffi.from_buffer(_BYTES, page)
        invariant(len(view) == BLOCK_BYTES, "a page is a block")
        _check(lib.volume_map_load(self._map, ffi.new("struct volume_gap *", gap), view))
        self.loaded += 1

    def read(self, address: int, count: int) -> array[int]:
        """Return the places of blocks, 0 where there are zeroes."""
        places = array("Q", bytes(count * 8))
        words = ffi.from_buffer(_WORDS, places)
        _check(lib.volume_map_read(self._map, address, count, words))
        return places

    def write(self, address: int, places: array[int]) -> None:
        """Have blocks at these places from an address on."""
        words = ffi.from_buffer(_WORDS, places)
        _check(lib.volume_map_write(self._map, address, len(places), words))

    def clear(self, address: int, count: int) -> None:
        """Have zeroes there."""
        _check(lib.volume_map_clear(self._map, address, count))

    def apply(self, entries: NDArray[Any]) -> int:
        """Do what entries say, as far as there is no gap; return how many were done."""
        view = ffi.from_buffer("struct volume_entry[]", entries.data)
        done = lib.volume_map_apply(self._map, view, len(entries))
        _check(done < 0)
        return done

    def store(self, at: Place, room: int) -> bytearray:
        """Return pages that are to be written from a place on, at most so many.

        The map takes them for stored. It needs the more calls the more pages are left.
        """
        pages = bytearray(room * BLOCK_BYTES)
        view = ffi.from_buffer(_BYTES, pages)
        done = lib.volume_map_store(LEVEL, self._map, at.segment, at.block, room, view)
        ffi.release(view)
        del pages[done * BLOCK_BYTES :]
        return pages

    def shrink(self) -> None:
        """Forget stored pages that nobody used since the last call."""
        lib.volume_map_shrink(self._map)
        self.loaded = 0


class Files:
    """The descriptors of segments that are open for reading, as C finds them."""

    def __init__(self) -> None:
        self.table: Any = ffi.new("struct volume_file[]", lib.VOLUME_FILES)
        self._slots: dict[int, Any] = {}

    def set(
        self, segment: int, descriptor: int, offset: int, slots: NDArray[np.uint16] | None
    ) -> None:
        """Add a segment, maybe in place of another; see `struct volume_file`."""
        invariant(slots is None or slots.nbytes == 2 * SEGMENT_BLOCKS_MAX, "each block has a slot")
        at = segment % lib.VOLUME_FILES
        self._slots[at] = ffi.NULL if slots is None else ffi.from_buffer("uint16_t[]", slots.data)
        self.table[at] = (segment, descriptor, offset, self._slots[at], 0)

    def __contains__(self, segment: int) -> bool:
        return bool(self.table[segment % lib.VOLUME_FILES].segment == segment)

    def take_hits(self, segment: int) -> int:
        """Return how many reads of a segment memory has answered since the last call."""
        file = self.table[segment % lib.VOLUME_FILES]
        hits, file.hits = int(file.hits), 0
        return hits

    def gather(self, places: Sequence[int], data: bytearray) -> array[int]:
        """Read the blocks that memory has, unverified; return the indexes of the others."""
        invariant(len(data) == len(places) * BLOCK_BYTES, "each block has a place")
        words, missed = ffi.from_buffer(_WORDS, array("Q", places)), array("Q", places)
        into, indexes = ffi.from_buffer(_BYTES, data), ffi.from_buffer(_WORDS, missed)
        return missed[: lib.volume_gather(self.table, words, len(words), into, indexes)]

    def forget(self, segment: int) -> None:
        """Remove a segment, before its descriptor is closed."""
        at = segment % lib.VOLUME_FILES
        if self.table[at].segment == segment:
            self.table[at] = (0, -1, 0, ffi.NULL)
            del self._slots[at]


class Outcome(IntEnum):
    """Why `Front.serve` returned."""

    IDLE = lib.VOLUME_IDLE
    """The client has nothing more to ask for now."""

    OTHER = lib.VOLUME_OTHER
    """What was received begins with a request that is not served here."""

    BLOCKED = lib.VOLUME_BLOCKED
    """The client takes no more answers for now."""

    GONE = lib.VOLUME_GONE
    """The client is gone."""

    FAILED = lib.VOLUME_FAILED
    """A write or sync failed; the log must take nothing any more. Else as `OTHER`."""


@dataclass(slots=True)
class LineState:
    """See `struct volume_line` in native/src/volume.h. `Front.serve` changes it."""

    socket: int
    sent: int
    synced: int
    patience_us: int
    check: int = 0
    is_broken: bool = False


@dataclass(frozen=True, slots=True)
class Tail:
    """Where a log can be written to; see `struct volume_front` in native/src/volume.h."""

    descriptor: int
    data_offset: int
    key: int
    at: Place
    index: int
    blocks: int
    lag: int
    may_sync: bool
    line: LineState | None = None
    start: int = 0
    watermark: Buffer | None = None


class Syncs(NamedTuple):
    """How many entries of the tail native code has synced, in how many syncs, and the slowest."""

    entries: int
    times: int
    slowest_s: float


class Front:
    """Serves what is simple to one client of NBD, as fast as it comes."""

    def __init__(self, socket: int, *, has_chunks: bool) -> None:
        """Take the client's socket.

        Args:
            socket: its descriptor, which does not block.
            has_chunks: whether the client wants structured replies.
        """
        size_bytes = lib.VOLUME_SERVE_BYTES + BLOCK_BYTES
        self._buffers = ffi.new(_BYTES, size_bytes), ffi.new(_BYTES, size_bytes)
        front: Any = ffi.new("struct volume_front *")
        front.socket, front.has_chunks = socket, has_chunks
        front.received, front.out = self._buffers
        self._front = front

    def serve(
        self,
        page_map: PageMap,
        size_bytes: int,
        files: Files,
        tail: Tail | None,
        budget_us: int,
    ) -> tuple[Outcome, int]:
        """Serve for a moment, while nobody else uses the map or the log.

        Args:
            page_map: the map of the volume; writes change it.
            tail: where writes go; none may be served without it.
            budget_us: for how long.

        Returns:
            Why it ended, and how many blocks were written to the log.
        """
        front = self._front
        front.map, front.size_bytes, front.files = page_map._map, size_bytes, files.table
        front.log, front.may_sync = -1, bool(tail and tail.may_sync)
        if tail:
            front.log, front.key, front.data_offset = tail.descriptor, tail.key, tail.data_offset
            front.segment, front.block = tail.at
            front.index, front.blocks = tail.index, tail.blocks
            front.lag = min(tail.lag, LAG_MAX)
            front.start, front.watermark = tail.start, ffi.NULL
            if tail.watermark is not None:
                front.watermark = watermark = ffi.from_buffer(_WORDS, tail.watermark, True)
                invariant(len(watermark) == 2, "a watermark has two positions")
        line = tail.line if tail else None
        front.line = (
            (line.socket, 0, line.sent, line.synced, 0, line.patience_us) if line else (-1,)
        )
        outcome = lib.volume_serve(LEVEL, front, budget_us)
        if line:
            now = front.line
            line.sent, line.synced, line.check = now.sent, now.synced, now.check
            line.is_broken = bool(now.is_broken)
        return Outcome(outcome), front.index - tail.index if tail else 0

    def put_received(self, data: bytearray) -> None:
        """Begin with bytes that somebody else received."""
        invariant(len(data) <= SERVE_BYTES, "the buffer is so large")
        memoryview(ffi.buffer(self._buffers[0], len(data)))[:] = data
        self._front.received_length = len(data)

    def take_flushes(self) -> tuple[int, ...]:
        """Return the cookies of the requests that wait for a flush, and forget them."""
        count, self._front.flush_count = self._front.flush_count, 0
        return struct.unpack(f">{count}Q", ffi.buffer(self._front.flushes, 8 * count))

    def take_syncs(self) -> Syncs:
        """Return the syncs that were made, and forget them."""
        front = self._front
        syncs = Syncs(front.synced, front.sync_count, front.sync_us_max / 1e6)
        front.sync_count = front.sync_us_max = 0
        return syncs

    def take_received(self) -> bytes:
        """Return what was received and not served, and forget it."""
        received = bytes(ffi.buffer(self._buffers[0], self._front.received_length))
        self._front.received_length = 0
        return received

    def take_answers(self) -> bytes:
        """Return answers that the client did not take yet, and forget them."""
        answers = bytes(ffi.buffer(self._buffers[1], self._front.out_length))
        self._front.out_length = 0
        return answers


def _owned(pointer: Any) -> Any:
    """Return a map that is freed with its last user."""
    if pointer == ffi.NULL:
        raise MemoryError
    return ffi.gc(pointer, lib.volume_map_free)


def _check(is_failed: int) -> None:
    if is_failed:
        raise MemoryError
