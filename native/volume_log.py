"""The entries of a volume's log, and the locations of its blocks. No I/O.

Like native/ffi.py, this file calls C, so it checks everything that memory safety needs.
"""

from __future__ import annotations

from array import array
from collections.abc import Sequence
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
"""An entry, opened; see `struct volume_entry` in native/src/volume_log/log.h."""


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
