"""Walks stored maps, to learn which blocks are in use and by whom."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final

import numpy as np
import trio
from numpy.typing import NDArray

from native.volume import BLOCK_BYTES, HEIGHT, PAGE_WORDS, SEGMENT_SHIFT, Marks
from storage.volume.model import Usage
from storage.volume.segments.base import leaf_place
from storage.volume.segments.reading import Reader

PAGES_AT_ONCE: Final = 128
PAUSE_S: Final = 0.001
"""Between them. One turn of the event loop would not do: a request of a user needs dozens."""

Places = NDArray[np.uint64]
Visit = Callable[[Places], object]


def distinct(words: Places) -> Places:
    """Return words in order, without zeroes and repetitions. `np.unique` is far slower."""
    words = np.sort(words)
    is_new: NDArray[np.bool_] = np.diff(words, prepend=np.uint64(0)) != 0
    return words[is_new]


def page_locations(words: Places) -> Places:
    """Return where some pages are stored. Implied pages above the leaves are stored nowhere."""
    is_implied = words >> np.uint64(SEGMENT_SHIFT) == 0
    leaves = filter(None, map(leaf_place, words[is_implied].tolist()))
    return np.concatenate([words[~is_implied], np.array([*leaves], np.uint64)])


async def walk(
    reader: Reader,
    roots: Collection[int],
    on_data: Visit | None,
    on_pages: Visit = lambda _: None,
    within: Collection[int] | None = None,
    *,
    skips_base: bool = False,
) -> None:
    """Visit everything that some roots lead to. A page that several share is read once.

    Args:
        reader: reads the pages; its errors are raised.
        on_data: gets the locations of data; without it, no leaf is read.
        on_pages: gets those of pages.
        within: if given, only what lies in these segments is visited and followed.
        skips_base: whether implied pages are left out; they lead only to the segments of the base.
    """
    numbers = np.array(sorted(within or ()), np.uint64)
    first = np.uint64(min(within or [0]) << SEGMENT_SHIFT)

    def wanted(words: Places) -> Places:
        if within is None:
            return words[np.flatnonzero(words >> np.uint64(SEGMENT_SHIFT) if skips_base else words)]
        words = words[words >= first]  # cheap, and most words of a large map are older
        return words[np.isin(words >> np.uint64(SEGMENT_SHIFT), numbers)]

    below = [wanted(np.array([*roots], np.uint64))]
    for height in reversed(range(HEIGHT)):
        if not below:
            return
        pages, below = distinct(np.concatenate(below)), []
        on_pages(page_locations(pages))
        if (visit := below.append if height else on_data) is None:
            return
        for at in range(0, len(pages), PAGES_AT_ONCE):
            data = await reader.pages(pages[at : at + PAGES_AT_ONCE].tolist())
            visit(wanted(np.frombuffer(data, np.uint64)))
            await trio.sleep(PAUSE_S if at and within is None else 0)  # writers wait for closing


async def measure(
    reader: Reader, segments: Collection[int], roots: Mapping[str, int], others: Collection[int]
) -> dict[str, Usage]:
    """Return how much data each of some roots has, and how much of it no other has.

    Args:
        reader: reads the pages.
        segments: all of the family.
        roots: to measure, by name.
        others: the rest of the family's.
    """
    once, twice = Marks(segments), Marks(segments)

    def mark(places: Places) -> None:
        twice.add(np.setdiff1d(places, once.add(places), assume_unique=True))

    async def count(root: int) -> Usage:
        counts = [(0, 0)]
        await walk(reader, [root], lambda some: counts.append((len(some), len(twice.add(some)))))
        return Usage(*(sum(column) * BLOCK_BYTES for column in zip(*counts, strict=True)))

    await walk(reader, others, once.add)
    for root in roots.values():
        await walk(reader, [root], mark)
    return {name: await count(root) for name, root in roots.items()}


async def find_leaves(reader: Reader, root: int, wanted: range) -> dict[int, int]:
    """Return the words of some of the lowest pages by their number, but for zeroes.

    Those pages are not read: it takes one page for each GiB.
    """
    found = {0: root}
    for height in range(HEIGHT - 1, 0, -1):
        pages, found, step = found, {}, PAGE_WORDS ** (height - 1)
        for first, word in pages.items():
            words = np.frombuffer(await reader.pages([word]), np.uint64)
            for index in np.flatnonzero(words).tolist():
                if wanted.start - step < (start := first + index * step) < wanted.stop:
                    found[start] = int(words[index])
            await trio.lowlevel.checkpoint()
    return found
