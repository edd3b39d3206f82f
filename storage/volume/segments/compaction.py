"""Stores closed segments again without their dead blocks.

No map changes: a segment keeps its number, and its header says where its blocks are now. The object
is replaced by compare-and-swap, so several nodes may do this at once.
"""

from __future__ import annotations

import heapq
from collections import Counter
from typing import Final

import numpy as np
import trio

from native.volume_log import BLOCK_BYTES
from storage.volume.cluster import Found
from storage.volume.errors import DamagedError, MissingError
from storage.volume.segments.garbage import Candidate
from storage.volume.segments.layout import PIECE_BLOCKS, ClosedHead, object_name
from storage.volume.segments.liveness import FamilyState, Liveness
from storage.volume.segments.reading import Readers
from storage.volume.waiting import gather

READ_BLOCKS: Final = 4 * PIECE_BLOCKS
BATCH_SEGMENTS_MAX: Final = 6
"""Segments shrink with each compaction, and a small one spends most of its time in syncs."""
BATCH_BENEFIT_RATIO_MIN: Final = 0.8


class Compactor:
    """Copies a segment's worth at a time. On cancel: each is replaced whole, or not at all.

    Attributes:
        cleaned_bytes: family → the size of the dead blocks that were removed.
        copied_bytes: family → the size of the live blocks that were written for that.
    """

    def __init__(self, readers: Readers, liveness: Liveness) -> None:
        self.cleaned_bytes: Counter[str] = Counter()
        self.copied_bytes: Counter[str] = Counter()
        self._readers = readers
        self._objects = readers.copies.cluster.segments
        self._families = liveness.families
        self._lock = trio.Lock()

    async def step(self, live_share_max: float) -> int | None:
        """Compact the segments with the highest benefit, of those with at most this share live.

        Returns:
            How many bytes that freed; None if there is no such segment.
        """
        async with self._lock:
            for counter in (self.cleaned_bytes, self.copied_bytes):
                for family in counter.keys() - self._families.keys():
                    del counter[family]
            batch = self._choose(live_share_max)
            return sum(await gather(self._try_compact, batch)) if batch else None

    def _choose(self, live_share_max: float) -> list[tuple[Candidate, str]]:
        """Return the best segment, and those that are almost as good and fit beside it."""
        candidates = (
            (candidate, family)
            for family, state in self._families.items()
            if state.garbage.blocks
            for candidate in state.garbage.best(live_share_max, BATCH_SEGMENTS_MAX)
        )
        batch, blocks = heapq.nlargest(BATCH_SEGMENTS_MAX, candidates), 0
        for count, (candidate, _) in enumerate(batch):
            blocks += candidate.live_blocks
            is_worse = candidate.benefit < BATCH_BENEFIT_RATIO_MIN * batch[0][0].benefit
            if count and (is_worse or blocks > self._readers.copies.layout.blocks):
                return batch[:count]
        return batch

    async def _try_compact(self, choice: tuple[Candidate, str]) -> int:
        candidate, family = choice
        if (state := self._families.get(family)) is None:  # deleted before this task started
            return 0
        try:
            return await self._compact(family, state, candidate.number, candidate.live_blocks)
        except MissingError:  # another node has replaced it
            return 0
        except DamagedError:
            state.garbage.set_sizes({candidate.number: 0})  # or it would block all others
            raise

    async def _compact(self, family: str, state: FamilyState, number: int, live_max: int) -> int:
        name, garbage, copies = object_name(family, number), state.garbage, self._readers.copies
        stored = await self._objects.find(name)
        old = ClosedHead.parse(await stored.read(0, BLOCK_BYTES)) if stored else None
        if not (stored and old and self._is_known(state, number, stored, old)):
            garbage.set_sizes({number: 0})
            return 0
        new = ClosedHead(old.serial, old.has & ~garbage.reconcile(number, old.has))
        live, total = int(new.has.sum()), int(old.has.sum())
        if live > live_max or live == total:  # its count was wrong
            return 0
        if live:
            async with copies.budget.buffer(live * BLOCK_BYTES):
                is_done = await self._objects.put(name, await _copy(stored, old, new), stored.etag)
        else:
            is_done = await self._objects.delete(name, stored.etag)
        self._readers.of(family).close(number)
        if not is_done:
            return 0
        garbage.reconcile(number, new.has)
        self._readers.catalog.changed.add(family)
        self.copied_bytes[family] += live * BLOCK_BYTES
        self.cleaned_bytes[family] += (total - live) * BLOCK_BYTES
        return (total - live) * BLOCK_BYTES

    def _is_known(self, state: FamilyState, number: int, stored: Found, head: ClosedHead) -> bool:
        """Return whether the bitmap is about this segment, not an earlier one with its number."""
        is_first = head.serial < self._readers.copies.layout.numbers
        return is_first or state.etags.get(number) == stored.etag


async def _copy(stored: Found, old: ClosedHead, new: ClosedHead) -> list[bytes]:
    """Return the pieces of the compacted object."""
    slots, pieces = old.slots()[new.has].astype(np.intp), [new.dump()]
    for batch in np.split(slots, np.flatnonzero(np.diff(slots // READ_BLOCKS)) + 1):
        data = await stored.read(int(batch[0]) * BLOCK_BYTES, int(batch[-1] + 1) * BLOCK_BYTES)
        view, offsets = memoryview(data), ((batch - batch[0]) * BLOCK_BYTES).tolist()
        for start in range(0, len(offsets), PIECE_BLOCKS):
            blocks = [view[at : at + BLOCK_BYTES] for at in offsets[start : start + PIECE_BLOCKS]]
            pieces.append(b"".join(blocks))
            await trio.lowlevel.checkpoint()
    return pieces
