"""The memory that all volumes of a node share: for pages of their maps, and for large buffers."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Final
from weakref import WeakSet

import trio

from atoll.world import Clock
from native.volume import BLOCK_BYTES, PageMap
from storage.volume.waiting import Signal, acquire

MAPS_SHARE: Final = 1 / 3
BUFFERS_SHARE: Final = 1 / 8
"""The rest is for the program, connections, and maps that are being stored."""
PAGES_MIN: Final = 64
RECOUNT_S: Final = 0.1


def fair_share(total: int, sizes: Iterable[int]) -> int:
    """Return the max-min fair limit: the large users divide what the small ones leave."""
    remaining = sorted(sizes, reverse=True)
    while len(remaining) > 1 and remaining[-1] * len(remaining) < total:
        total -= remaining.pop()
    return total // max(1, len(remaining))


class MemoryBudget:
    """The budget of one node.

    Attributes:
        size_bytes: all of it.
        buffer_bytes: how much `buffer` has reserved now.
    """

    def __init__(self, clock: Clock, size_bytes: int = 2**31) -> None:
        self.size_bytes = size_bytes
        self.buffer_bytes = 0
        self._clock = clock
        self._maps: WeakSet[PageMap] = WeakSet()
        self._pages_max, self._counted_s = 0, -math.inf
        self._queue = trio.Lock()
        self._released = Signal()

    def track(self, page_map: PageMap) -> None:
        """Count a map for as long as it exists. Its user keeps it within `pages_max`."""
        self._maps.add(page_map)

    @property
    def pages_max(self) -> int:
        """How many pages a map may have in memory. It falls when other maps grow."""
        if (now_s := self._clock.monotonic_s()) >= self._counted_s + RECOUNT_S:
            total = int(self.size_bytes * MAPS_SHARE) // BLOCK_BYTES
            share = fair_share(
                total, (page_map.size_bytes // BLOCK_BYTES for page_map in self._maps)
            )
            self._pages_max, self._counted_s = max(PAGES_MIN, share), now_s
        return self._pages_max

    @asynccontextmanager
    async def buffer(self, size_bytes: int) -> AsyncIterator[None]:
        """Reserve memory for a block, in order of arrival. Nested reservations can deadlock.

        One that exceeds the whole share runs alone. On cancel: nothing is reserved.
        """
        others_max = max(0, self.size_bytes * BUFFERS_SHARE - size_bytes)
        await acquire(self._queue)
        try:
            await self._released.until(lambda: self.buffer_bytes <= others_max)
        finally:
            self._queue.release()
        self.buffer_bytes += size_bytes
        try:
            yield
        finally:
            self.buffer_bytes -= size_bytes
            self._released.notify()
