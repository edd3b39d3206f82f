"""A raw image as the first segments of a family, with a map that nobody had to write.

Each of these segments has the next `DATA_BLOCKS` of the image, and then the *leaves* about them:
the lowest pages of the map. Until it is stored as a closed segment, both come from the image.

Pages of this map are *implied*. Their word names no segment, but height and first leaf. Upper pages
follow from the size of the image alone. Data has ordinary places, with checksums.
"""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from native.volume import (
    BLOCK_BYTES,
    HEIGHT,
    PAGE_WORDS,
    SEGMENT_BLOCKS_MAX,
    SEGMENT_SHIFT,
    SUM_BITS,
    Kind,
    Place,
    write_blocks,
)
from storage.volume.cluster import Found
from storage.volume.segments.layout import ClosedHead

LEAVES: Final = SEGMENT_BLOCKS_MAX // (PAGE_WORDS + 1)
"""Of one segment."""
DATA_BLOCKS: Final = LEAVES * PAGE_WORDS
_LEAF_BYTES: Final = PAGE_WORDS * BLOCK_BYTES
_STOREY: Final = 1 << 32
ROOT: Final = HEIGHT * _STOREY
"""An implied word is its height + 1 in the upper half, and its first leaf in the lower one."""


def segments_of(size_bytes: int) -> range:
    """Return the numbers of the segments that an image takes."""
    return range(1, 1 + -(-size_bytes // (DATA_BLOCKS * BLOCK_BYTES)))


def is_implied(word: int) -> bool:
    """Tell whether the word of a page is one of a base."""
    return word >> SEGMENT_SHIFT == 0


def leaf_place(word: int) -> int:
    """Return where an implied leaf lies, without a checksum; 0 for any other page."""
    if word // _STOREY != 1:
        return 0
    segment, leaf = divmod(word % _STOREY, LEAVES)
    return (segment + 1) << SEGMENT_SHIFT | (DATA_BLOCKS + leaf) << SUM_BITS


def upper_page(word: int, size_bytes: int) -> bytes:
    """Return an implied page that is no leaf."""
    storey, first = divmod(word, _STOREY)
    leaves = first + np.arange(PAGE_WORDS) * PAGE_WORDS ** (storey - 2)
    words = np.where(leaves * _LEAF_BYTES < size_bytes, (storey - 1) * _STOREY + leaves, 0)
    return words.astype("<u8").tobytes()


class BaseSegment:
    """A segment that still lies in its image. Methods raise as `Found.read`.

    Attributes:
        offset: the offset of its first block in the image.
    """

    def __init__(self, image: Found, number: int) -> None:
        self.offset = (number - 1) * DATA_BLOCKS * BLOCK_BYTES
        self._image = image
        self._number = number

    async def read(self, block: int, count: int) -> bytes | bytearray:
        """Return blocks of data, or leaves."""
        if block >= DATA_BLOCKS:
            leaves = range(block - DATA_BLOCKS, block - DATA_BLOCKS + count)
            return b"".join([(await self._leaf(one))[0].tobytes() for one in leaves])
        start = self.offset + block * BLOCK_BYTES
        stop = min(self._image.size_bytes, start + count * BLOCK_BYTES)
        data = await self._image.read(start, stop) if start < stop else bytearray()
        data += bytes(count * BLOCK_BYTES - len(data))
        return data

    async def closed(self) -> list[bytes]:
        """Return it as a closed segment, which has no blocks of zeroes."""
        has, pieces, leaves = np.zeros(SEGMENT_BLOCKS_MAX, np.bool_), [], []
        for leaf in range(min(LEAVES, -(-(self._image.size_bytes - self.offset) // _LEAF_BYTES))):
            words, rows = await self._leaf(leaf)
            has[leaf * PAGE_WORDS :][:PAGE_WORDS], has[DATA_BLOCKS + leaf] = words != 0, True
            pieces.append(rows[words != 0].tobytes())
            leaves.append(words.tobytes())
        return [ClosedHead(self._number - 1, has).dump(), *filter(None, pieces), *leaves]

    async def _leaf(self, leaf: int) -> tuple[NDArray[np.uint64], NDArray[np.uint64]]:
        """Return the words of a leaf, and a row for each of its blocks."""
        first = Place(self._number, leaf * PAGE_WORDS)
        data = await self.read(first.block, PAGE_WORDS)
        rows = np.frombuffer(data, np.uint64).reshape(PAGE_WORDS, -1)
        _, places = write_blocks(0, first, 0, Kind.DATA, 0, 0, data)
        return np.frombuffer(places, np.uint64) * (rows.max(axis=1) != 0), rows
