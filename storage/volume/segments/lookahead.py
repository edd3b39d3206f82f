"""Prepares the part of a volume that a sequential reader will reach next.

Native code can read a block only if its leaf is loaded and its segment is located. Otherwise all
reads in flight wait for those lookups, and are repeated in Python. No data is read in advance.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import trio

from native.volume import PageMap
from storage.volume.errors import ERRORS
from storage.volume.segments.reading import AROUND_BLOCKS, Reader

READ_BLOCKS_MIN: Final = 32
STEP_BLOCKS_MAX: Final = 8192
STEPS_MIN: Final = 3
"""A scan consists of so many large reads in a row, each at most a step after its predecessor."""
REGIONS_AHEAD: Final = 2
"""A region has `AROUND_BLOCKS`."""


class Lookahead:
    """Detects the scans of one volume. It runs at most one task in the nursery."""

    def __init__(self, reader: Reader, nursery: trio.Nursery) -> None:
        self._reader = reader
        self._nursery = nursery
        self._address = 0
        self._steps = 0
        self._prepared = range(0)
        self._is_running = False

    def record_miss(self, page_map: PageMap, address: int, count: int) -> None:
        """Record a read that native code could not answer from memory."""
        if count < READ_BLOCKS_MIN:
            return
        self._steps = self._steps + 1 if 0 <= address - self._address <= STEP_BLOCKS_MAX else 0
        self._address, region = address, address // AROUND_BLOCKS
        regions = range(region, region + 1 + REGIONS_AHEAD)
        if self._steps >= STEPS_MIN and regions != self._prepared and not self._is_running:
            new = [one for one in regions if one not in self._prepared]
            self._prepared, self._is_running = regions, True
            self._nursery.start_soon(self._prepare, page_map, new)

    async def _prepare(self, page_map: PageMap, regions: list[int]) -> None:
        with suppress(*ERRORS):  # the read that needs those blocks reports the error
            for region in regions:
                await self._reader.prepare(page_map, region * AROUND_BLOCKS)
        self._is_running = False
