"""The map from a volume's blocks to their locations in the log. No I/O.

Like native/ffi.py, this file calls C, so it checks everything that memory safety needs.
"""

from __future__ import annotations

from array import array
from collections.abc import Collection
from enum import IntEnum
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray
from typing_extensions import Buffer

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.dispatch import LEVEL
from native.volume_log import BLOCK_BYTES, BLOCKS_MAX, SEGMENT_BLOCKS_MAX, Place

_BYTES: Final = ffi.typeof("uint8_t[]")
_WORDS: Final = ffi.typeof("uint64_t[]")


_GAP: Final = np.dtype([("place", "u8"), ("address", "u8"), ("height", "i4")], align=True)


class Skip(IntEnum):
    """See `enum volume_skip` in native/src/volume/map.h."""

    NOTHING = 0
    COVERED = lib.VOLUME_SKIP_COVERED
    LEAVES = lib.VOLUME_SKIP_LEAVES
    STORED = lib.VOLUME_SKIP_STORED


class Gap(NamedTuple):
    """A page of a map that has to be read: its place, what it is about, and how high it stands."""

    place: int
    address: int
    height: int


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
        self.pointer = _owned(lib.volume_map_new(root))
        self.loaded = 0

    def copy(self) -> PageMap:
        """Return the same map, which does not change with this one. It takes no time."""
        copy = PageMap.__new__(PageMap)
        copy.pointer = _owned(lib.volume_map_copy(self.pointer))
        copy.loaded = 0
        return copy

    @property
    def is_stored(self) -> bool:
        """Whether all pages are stored as they are."""
        return bool(lib.volume_map_is_stored(self.pointer))

    @property
    def root(self) -> int:
        """The place of the top page, with which the map can be opened again."""
        invariant(self.is_stored, "a map has a root once it is stored")
        return lib.volume_map_root(self.pointer)

    @property
    def size_bytes(self) -> int:
        """The memory of the map and all its copies."""
        return lib.volume_map_bytes(self.pointer)

    def count_pages(self, *, unstored: bool = False) -> int:
        """Return how many pages are in memory, or how many of them are not stored."""
        return lib.volume_map_pages(self.pointer, unstored)

    def gap(
        self, address: int, count: int, *, clears: bool = False, defers: bool = False
    ) -> Gap | None:
        """Return a page that has to be loaded before a range can be used, if any.

        Args:
            address: the first block.
            count: the number of blocks, at least 1.
            clears: the range is only to be cleared.
            defers: it is only to be changed, and its leaves are loaded before they are stored.
        """
        invariant(address >= 0 and 0 < count <= BLOCKS_MAX - address, "the map is so large")
        gap: Any = ffi.new("struct volume_gap *")
        skips = (Skip.COVERED if clears else 0) | (Skip.LEAVES if defers else 0)
        if not lib.volume_map_gap(self.pointer, address, count, skips, gap):
            return None
        return Gap(gap.place, gap.address, gap.height)

    def load(self, gap: Gap, page: Buffer) -> None:
        """Take a page, whose block is what its place says."""
        view = ffi.from_buffer(_BYTES, page)
        invariant(len(view) == BLOCK_BYTES, "a page is a block")
        _check(lib.volume_map_load(self.pointer, ffi.new("struct volume_gap *", gap), view))
        self.loaded += 1

    def gaps(self, address: int, count: int, skips: Skip, limit: int) -> NDArray[Any]:
        """Return some missing pages of a range, as an array with the fields of `Gap`."""
        invariant(address >= 0 and 0 < count <= BLOCKS_MAX - address, "the map is so large")
        invariant(limit > 0, "there is space for a gap")
        gaps = np.zeros(limit, _GAP)
        view = ffi.from_buffer("struct volume_gap[]", gaps.data)
        return gaps[: lib.volume_map_gaps(self.pointer, address, count, skips, view, limit)]

    def load_all(self, gaps: NDArray[Any], pages: Buffer, *, keeps: bool) -> None:
        """Take the verified pages of some `gaps`. Without `keeps`, storing a leaf drops it."""
        data = ffi.from_buffer(_BYTES, pages)
        invariant(len(data) == len(gaps) * BLOCK_BYTES, "each gap has a page")
        view = ffi.from_buffer("struct volume_gap[]", np.ascontiguousarray(gaps, _GAP).data)
        _check(lib.volume_map_load_all(self.pointer, view, len(gaps), data, keeps))
        self.loaded += len(gaps)

    def read(self, address: int, count: int) -> array[int]:
        """Return the places of blocks, 0 where there are zeroes."""
        places = array("Q", bytes(count * 8))
        words = ffi.from_buffer(_WORDS, places)
        _check(lib.volume_map_read(self.pointer, address, count, words))
        return places

    def write(self, address: int, places: array[int]) -> None:
        """Have blocks at these places from an address on."""
        words = ffi.from_buffer(_WORDS, places)
        _check(lib.volume_map_write(self.pointer, address, len(places), words))

    def clear(self, address: int, count: int) -> None:
        """Have zeroes there."""
        _check(lib.volume_map_clear(self.pointer, address, count))

    def apply(self, entries: NDArray[Any], *, defers: bool = False) -> int:
        """Do what entries say, as far as there is no gap; return how many were done."""
        view = ffi.from_buffer("struct volume_entry[]", entries.data)
        done = lib.volume_map_apply(self.pointer, view, len(entries), Skip.LEAVES if defers else 0)
        _check(done < 0)
        return done

    def store(self, at: Place, room: int) -> bytearray:
        """Return pages that are to be written from a place on, at most so many.

        The map takes them for stored. It needs the more calls the more pages are left.
        """
        pages = bytearray(room * BLOCK_BYTES)
        view = ffi.from_buffer(_BYTES, pages)
        done = lib.volume_map_store(LEVEL, self.pointer, at.segment, at.block, room, view)
        ffi.release(view)
        del pages[done * BLOCK_BYTES :]
        return pages

    def rebase(self, stored: PageMap) -> None:
        """Stop referring to the pages that were replaced when an earlier copy was stored."""
        invariant(stored.is_stored, "the copy is stored")
        lib.volume_map_rebase(self.pointer, stored.pointer)

    def shrink(self) -> None:
        """Forget stored pages that nobody used since the last call."""
        lib.volume_map_shrink(self.pointer)
        self.loaded = 0


def _owned(pointer: Any) -> Any:
    """Return a map that is freed with its last user."""
    if pointer == ffi.NULL:
        raise MemoryError
    return ffi.gc(pointer, lib.volume_map_free)


def _check(is_failed: int) -> None:
    if is_failed:
        raise MemoryError
