"""The entries of an open segment, as its copies tell them. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray
from typing_extensions import Buffer

from native.volume import (
    BLOCK_BYTES,
    ENTRY,
    ENTRY_BYTES,
    LAG_MAX,
    Kind,
    Place,
    find_damaged,
    read_entries,
)
from storage.volume.catalog.register import Copy, Listing
from storage.volume.errors import DamagedError
from storage.volume.segments.layout import PIECE_BLOCKS


class Table:
    """The entries that any copy of a segment has.

    Attributes:
        written: their bytes, a row for each.
        entries: the same as an array of `native.volume.ENTRY`.
        copies: those that were read.
    """

    def __init__(self, listing: Listing, size: int) -> None:
        self.listing = listing
        self.written = np.zeros((size, ENTRY_BYTES), np.uint8)
        self.entries: NDArray[Any] = np.zeros(size, ENTRY)
        self.copies: list[Copy] = []

    def join(self, copy: Copy, written: bytes | memoryview) -> None:
        """Take the valid entries of one more copy."""
        entries = read_entries(written, self.listing.key, self.listing.number)
        is_valid = entries["kind"] != 0
        self.entries[is_valid] = entries[is_valid]
        self.written[is_valid] = np.frombuffer(written, np.uint8).reshape(-1, ENTRY_BYTES)[is_valid]
        self.copies.append(copy)

    @property
    def start(self) -> int | None:
        """The position of the first entry; None if that is not there."""
        if self.listing.span:
            return self.listing.span[0]
        return int(self.entries["address"][0]) if self.entries["kind"][0] == Kind.START else None

    def sure(self) -> int:
        """Return how many entries were synced; below 0 if not even all before the segment."""
        if self.listing.span:
            return self.listing.span[1] - self.listing.span[0]
        entries, index = self.entries, np.arange(len(self.entries), dtype=np.int64)
        tells = (entries["kind"] != 0) & (entries["lag"] < LAG_MAX)
        return int(np.max(index - entries["lag"], where=tells, initial=-(1 << 62)))

    def synced(self) -> int:
        """Return how far the log was synced, as the entries say."""
        count = self.sure()
        if self.start is None and count > 0:
            raise DamagedError(f"the first entry of segment {self.listing.number:06x} is damaged")
        return max(0, (self.start or 0) + count)

    def last(self, first: int) -> int:
        """Return the index behind the entries that follow one without a gap."""
        span = self.listing.span
        return first + leading(self.entries["kind"][first : span and span[1] - span[0]] != 0)


def leading(flags: NDArray[np.bool_]) -> int:
    """Return how many are true before the first that is not."""
    return len(flags) if flags.all() else int(flags.argmin())


class Piece:
    """The blocks of some entries, which are read at once.

    Attributes:
        block: the first.
        size_bytes: from there to the end of the last.
    """

    def __init__(self, entries: NDArray[Any], indexes: NDArray[np.intp]) -> None:
        self._indexes = indexes
        self._places = entries["place"][indexes].tolist()
        self._blocks = np.array([Place.of(one).block for one in self._places])
        self.block = int(self._blocks[0])
        self.size_bytes = int(self._blocks[-1] + 1 - self.block) * BLOCK_BYTES

    def damaged(self, data: Buffer) -> NDArray[np.intp]:
        """Return the indexes of the entries whose blocks are not in what was read."""
        rows = np.frombuffer(memoryview(data), np.uint8).reshape(-1, BLOCK_BYTES)
        return self._indexes[find_damaged(rows[self._blocks - self.block].tobytes(), self._places)]


def pieces(entries: NDArray[Any]) -> Iterator[Piece]:
    """Yield the blocks of all valid entries."""
    for start in range(0, len(entries), PIECE_BLOCKS):
        if len(some := np.flatnonzero(entries["place"][start : start + PIECE_BLOCKS])):
            yield Piece(entries, start + some)
