"""Finds the blocks that keep many small segments alive. Written again, they fill a large one.

A volume that is written to now and then ends a small segment each time. Each is an object, and a
file that readers have to open.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import numpy as np
import trio

from native.volume import BLOCKS_MAX, PAGE_WORDS, SEGMENT_SHIFT, Marks
from storage.volume.catalog.register import Register
from storage.volume.segments.layout import number_of
from storage.volume.segments.reading import Reader, Readers
from storage.volume.segments.walking import PAGES_AT_ONCE, PAUSE_S, find_leaves, walk

SMALL_SHARE_MAX: Final = 1 / 8
SEGMENTS_MIN, SEGMENTS_MAX = 16, 256
"""That are merged at once."""


async def find_strays(readers: Readers, register: Register) -> list[int]:
    """Return the addresses of a volume's blocks in small segments that nothing else uses."""
    family, copies = register.family, readers.copies
    reader, blocks_max = readers.of(family), copies.layout.blocks * SMALL_SHARE_MAX
    stored = await copies.cluster.segments.listing(f"{family}/")
    blocks_of = copies.layout.stored_blocks
    small = {number_of(one.name) for one in stored if blocks_of(one.size_bytes) <= blocks_max}
    if len(small) >= SEGMENTS_MIN:
        small = await _used(reader, [register.root], small)
    if len(small) >= SEGMENTS_MIN:
        small -= await _used(reader, await readers.catalog.other_roots(register), small)
    if len(small) < SEGMENTS_MIN:
        return []
    return await _addresses(reader, register, sorted(small)[:SEGMENTS_MAX])


async def _used(reader: Reader, roots: Collection[int], segments: set[int]) -> set[int]:
    marks = Marks(segments)
    await walk(reader, roots, marks.add)
    return set(marks.segments[marks.used.any(axis=1)].tolist())


async def _addresses(reader: Reader, register: Register, segments: list[int]) -> list[int]:
    """Return which of a volume's blocks lie in some segments."""
    addresses: list[int] = []
    leaves = await find_leaves(reader, register.root, range(BLOCKS_MAX // PAGE_WORDS))
    numbers, words = np.array([*leaves]), [*leaves.values()]
    for start in range(0, len(words), PAGES_AT_ONCE):
        pages = np.frombuffer(await reader.pages(words[start : start + PAGES_AT_ONCE]), np.uint64)
        hits = np.flatnonzero(np.isin(pages >> np.uint64(SEGMENT_SHIFT), segments))
        addresses += (numbers[start + hits // PAGE_WORDS] * PAGE_WORDS + hits % PAGE_WORDS).tolist()
        await trio.sleep(PAUSE_S)
    return addresses
