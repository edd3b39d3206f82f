"""Reads from descriptors that the caller has opened. Atoll itself uses `native.blocks` instead.

Like native/ffi.py, this file calls C, so it checks everything that memory safety needs.
"""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.volume_log import BLOCK_BYTES, SEGMENT_BLOCKS_MAX

_BYTES: Final = ffi.typeof("uint8_t[]")
_WORDS: Final = ffi.typeof("uint64_t[]")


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
        buffer: Any = slots  # no memoryview may stay exported; see `NativeStream.send`
        self._slots[at] = ffi.NULL if slots is None else ffi.from_buffer("uint16_t[]", buffer)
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
