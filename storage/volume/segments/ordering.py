"""Finds the blocks that slow down large reads. Written again, they lie in the volume's order.

Small writes scatter a volume over its log. That matters only where somebody reads large pieces,
so only there is it undone. Blocks of snapshots and clones stay: a copy would take room.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

import numpy as np
import trio

from native.volume import PAGE_WORDS, SUM_BITS, PageMap
from storage.volume.catalog.register import Register
from storage.volume.segments.reading import Readers
from storage.volume.segments.walking import PAGES_AT_ONCE, Places, find_leaves

REGION_BLOCKS: Final = PAGE_WORDS**2
RUNS_MIN: Final = 16
RUN_BLOCKS_MAX: Final = 4
"""Blocks are scattered if their runs are no longer on average. It limits what is written twice."""
READS_MIN: Final = 4
QUIET_S: Final = 20.0
"""A region is put in order when so many reads found it scattered, and then none for so long."""


def is_scattered(places: Places) -> bool:
    """Tell whether blocks lie in many short runs."""
    blocks = places[places != 0] >> np.uint64(SUM_BITS)
    runs = 1 + int(np.count_nonzero(np.diff(blocks) != 1))
    return runs >= RUNS_MIN and runs * RUN_BLOCKS_MAX >= len(blocks)


class Scattering:
    """The regions of a volume in which reads have found the blocks scattered."""

    def __init__(self) -> None:
        self._reads: Counter[int] = Counter()
        self._due_at: dict[int, float] = {}

    def note_read(self, page_map: PageMap, address: int, count: int) -> None:
        """Take note of a read that native code could not answer from memory."""
        if count < RUNS_MIN or page_map.gap(address, count):
            return
        if is_scattered(np.array(page_map.read(address, count))):
            self._reads[region := address // REGION_BLOCKS] += 1
            if self._reads[region] >= READS_MIN:
                self._due_at[region] = trio.current_time() + QUIET_S

    def take_due(self) -> int | None:
        """Return a region that is to be put in order, and forget it."""
        now_s = trio.current_time()
        region = next((one for one, at_s in self._due_at.items() if at_s <= now_s), None)
        if region is not None:
            del self._due_at[region], self._reads[region]
        return region


async def find_scattered(
    readers: Readers, page_map: PageMap, region: int, register: Register
) -> Sequence[int]:
    """Return the addresses of a region's scattered blocks that nothing else uses."""
    reader, leaves = (
        readers.of(register.family),
        range(region * PAGE_WORDS, (region + 1) * PAGE_WORDS),
    )
    others: dict[int, set[int]] = {leaf: set() for leaf in leaves}
    for root in await readers.catalog.other_roots(register):
        for leaf, word in (await find_leaves(reader, root, leaves)).items():
            others[leaf].add(word)
    addresses: list[int] = []
    for leaf in leaves:
        await reader.fill(page_map, leaf * PAGE_WORDS, PAGE_WORDS)
        places, words = np.array(page_map.read(leaf * PAGE_WORDS, PAGE_WORDS)), sorted(others[leaf])
        for at in range(0, len(words) if is_scattered(places) else 0, PAGES_AT_ONCE):
            pages = np.frombuffer(await reader.pages(words[at : at + PAGES_AT_ONCE]), np.uint64)
            places[(pages.reshape(-1, PAGE_WORDS) == places).any(axis=0)] = 0
        if is_scattered(places):
            addresses += (leaf * PAGE_WORDS + np.flatnonzero(places)).tolist()
        await trio.lowlevel.checkpoint()
    return addresses
