"""The blocks of a family that are known to be dead, and which segment to compact next. No I/O.

Only a bit of the bitmap frees a block. The counts are estimates, and decide nothing but the order.
Anything may be forgotten: the space then returns after the next full walk.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from native.volume_log import SEGMENT_BLOCKS_MAX, SEGMENT_SHIFT
from native.volume_map import Marks

ROW_BYTES: Final = SEGMENT_BLOCKS_MAX // 8
OVERHEAD_BLOCKS: Final = 64
"""Replacing an object costs about as much as copying this many blocks."""


class Candidate(NamedTuple):
    """A segment to compact. Its benefit is the ratio of freed to copied blocks."""

    benefit: float
    number: int
    live_blocks: int


class Garbage:
    """One row for each segment that has dead blocks.

    Attributes:
        blocks: how many dead blocks the closed segments have.
    """

    def __init__(self) -> None:
        self.blocks = 0
        self._marks = Marks(())
        self._dead = np.zeros(0, np.int64)
        self._stored = np.zeros(0, np.int64)  # 0 until the size of the object is known

    def __len__(self) -> int:
        return len(self._dead)

    def add(self, locations: NDArray[np.uint64]) -> None:
        """Record blocks that no root leads to."""
        self._include(np.unique(locations >> np.uint64(SEGMENT_SHIFT)).astype(np.uint32))
        numbers = self._marks.add(locations) >> np.uint64(SEGMENT_SHIFT)
        rows = np.searchsorted(self._marks.segments, numbers)
        self._dead += np.bincount(rows, minlength=len(self))
        self._recount()

    def replace(self, live: Marks, sizes: Mapping[int, int]) -> list[int]:
        """Take the result of a full walk; return the segments in which it refutes a dead block."""
        self._include(live.segments)
        rows = np.searchsorted(self._marks.segments, live.segments)
        refuted = (self._marks.used[rows] & live.used).any(axis=1)
        self._marks.used[rows] = ~live.used
        self._stored[rows] = [sizes[number] for number in live.segments.tolist()]
        self._dead[rows] = self._stored[rows] - [_count(row) for row in live.used]
        self.trim(len(self))
        return [*map(int, live.segments[refuted])]

    def unsized(self, open_segments: Collection[int]) -> list[int]:
        """Return the closed segments whose size is not known yet."""
        numbers = self._marks.segments[(self._stored == 0) & (self._dead > 0)].tolist()
        return [number for number in numbers if number not in open_segments]

    def set_sizes(self, sizes: Mapping[int, int]) -> None:
        """Record how many blocks some objects have; 0 forgets a segment."""
        for number, blocks in sizes.items():
            if (row := self._row(number)) is not None:
                self._stored[row] = blocks
                if not blocks:
                    self._dead[row] = self._marks.used[row] = 0
        self._recount()

    def reconcile(self, number: int, present: NDArray[np.bool_]) -> NDArray[np.bool_]:
        """Correct the counts, given the blocks that an object has; return its dead ones."""
        if (row := self._row(number)) is None:
            return np.zeros_like(present)
        bitmap = self._marks.used[row]
        bitmap &= np.packbits(present, bitorder="little")
        self._dead[row], self._stored[row] = _count(bitmap), present.sum()
        self._recount()
        return np.unpackbits(bitmap, bitorder="little") > 0

    def best(self, live_share_max: float, count: int) -> list[Candidate]:
        """Return the segments with the highest benefit, of those with at most this share live."""
        dead = np.minimum(self._dead, self._stored)
        live = self._stored - dead
        benefits = dead / (live + OVERHEAD_BLOCKS) * (live <= live_share_max * self._stored)
        candidates: list[Candidate] = []
        while len(candidates) < count and benefits.any():
            row = benefits.argmax()
            number = int(self._marks.segments[row])
            candidates.append(Candidate(float(benefits[row]), number, int(live[row])))
            benefits[row] = 0
        return candidates

    def trim(self, rows_max: int) -> None:
        """Keep only the rows with the most dead blocks."""
        rows = np.sort(np.argsort(-self._dead, kind="stable")[:rows_max])
        rows, marks = rows[self._dead[rows] > 0], self._marks
        if len(rows) < len(self):
            marks.segments, marks.used = marks.segments[rows], marks.used[rows]
            self._dead, self._stored = self._dead[rows], self._stored[rows]
        self._recount()

    def _include(self, numbers: NDArray[np.uint32]) -> None:
        marks = self._marks
        if len(new := np.setdiff1d(numbers, marks.segments, assume_unique=True)):
            rows = np.searchsorted(marks.segments, new)
            marks.segments = np.insert(marks.segments, rows, new)
            marks.used = np.ascontiguousarray(np.insert(marks.used, rows, 0, axis=0))
            self._dead = np.insert(self._dead, rows, 0)
            self._stored = np.insert(self._stored, rows, 0)

    def _row(self, number: int) -> int | None:
        row = int(np.searchsorted(self._marks.segments, np.uint32(number)))
        return row if row < len(self) and self._marks.segments[row] == number else None

    def _recount(self) -> None:
        self.blocks = int(np.minimum(self._dead, self._stored).sum())


def _count(bitmap: NDArray[np.uint8]) -> int:
    return int.from_bytes(bitmap.tobytes()).bit_count()
