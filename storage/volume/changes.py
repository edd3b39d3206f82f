"""Finds the ranges that changed between two snapshots, without reading their data.

A location is written once, so blocks and pages with equal words have equal contents. Only the
pages that differ are read.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Final

import numpy as np
import trio

from native.volume import BLOCK_BYTES, HEIGHT, PAGE_WORDS
from storage.volume.catalog.register import Register
from storage.volume.errors import MissingError
from storage.volume.model import ChangedRange, Changes
from storage.volume.segments.reading import Reader
from storage.volume.segments.walking import Places
from storage.volume.volumes import Volumes

RANGES_MAX: Final = 8192
LEAVES_MAX: Final = 2048
"""Limits the work for one result, also if the changes form a single range."""
PAIRS_AT_ONCE: Final = 16


class SnapshotDiff:
    """Compares two snapshots of a volume, in either order."""

    def __init__(self, volumes: Volumes, register: Register, base: str, target: str) -> None:
        self._volumes = volumes
        self._register = register
        self._names = base, target

    async def read(self, start: int, stop: int | None = None, limit: int = RANGES_MAX) -> Changes:
        """Return the first changes between two offsets of the target. On cancel: no effect."""
        register, roots = await self._volumes.catalog.get(self._register.ref), []
        base, target = map(self._register.snapshot, self._names)
        for snapshot in (base, target):
            stored = await self._volumes.stored(register, snapshot.name)
            if stored.id != snapshot.id:
                raise MissingError(f"{register.name}@{snapshot.name} was deleted")
            roots.append(stored.root or 0)
        stop = target.size_bytes if stop is None else stop
        walk = _Walk(self._volumes.readers.of(register.family), start, stop, limit)
        next_offset = await walk.compare(HEIGHT - 1, [(0, roots[0], roots[1])])
        return Changes(walk.ranges, next_offset)

    async def extents(self, offset: int, size_bytes: int, count_max: int) -> list[tuple[int, int]]:
        """Return consecutive sizes, each with 1 if it changed and otherwise 0, as NBD has them."""
        stop, extents = offset + size_bytes, []
        changes = await self.read(offset, stop, count_max)
        for changed in changes.ranges:
            extents += [(changed.offset - offset, 0), (changed.size_bytes, 1)]
            offset = changed.offset + changed.size_bytes
        extents.append(((changes.next_offset or stop) - offset, 0))
        return [extent for extent in extents if extent[0]][:count_max]


class _Walk:
    """Methods return the offset at which a limit stopped them, or None."""

    def __init__(self, reader: Reader, start: int, stop: int, limit: int) -> None:
        self.ranges: list[ChangedRange] = []
        self._reader = reader
        self._start, self._stop, self._limit = start, stop, limit
        self._leaves = 0

    async def compare(self, height: int, pairs: list[tuple[int, int, int]]) -> int | None:
        """Compare pairs of pages, each given by its offset in the volume and the two words."""
        word_bytes = PAGE_WORDS**height * BLOCK_BYTES
        before = self._start - word_bytes * PAGE_WORDS
        pairs = [pair for pair in pairs if before < pair[0] < self._stop]
        for index in range(0, len(pairs), PAIRS_AT_ONCE):
            await trio.lowlevel.checkpoint()
            batch = pairs[index : index + PAIRS_AT_ONCE]
            data = await self._reader.pages([word for pair in batch for word in pair[1:]])
            pages = np.frombuffer(data, np.uint64).reshape(-1, 2, PAGE_WORDS)
            for (offset, _, _), (old, new) in zip(batch, pages, strict=True):
                if height:
                    differing = np.flatnonzero(old != new).tolist()
                    below = [(offset + i * word_bytes, int(old[i]), int(new[i])) for i in differing]
                    next_offset = await self.compare(height - 1, below)
                else:
                    next_offset = self._compare_leaves(offset, old, new)
                if next_offset is not None:
                    return next_offset
        return None

    def _compare_leaves(self, offset: int, old: Places, new: Places) -> int | None:
        self._leaves += 1
        if self._leaves > LEAVES_MAX:
            return offset
        is_changed = old != new
        edges = np.flatnonzero(np.diff(is_changed) | np.diff(new == 0)) + 1
        for first, end in pairwise([0, *edges.tolist(), PAGE_WORDS]):
            start = max(self._start, offset + first * BLOCK_BYTES)
            stop = min(self._stop, offset + end * BLOCK_BYTES)
            if is_changed[first] and start < stop:
                ChangedRange(start, stop - start, not new[first]).append_to(self.ranges)
            if len(self.ranges) > self._limit:
                return self.ranges.pop().offset
        return None
