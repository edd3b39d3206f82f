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

PAGES_AT_ONCE: Final = 64

Places = NDArray[np.uint64]
Visit = Callable[[Places], object]


async def walk(
    reader: Reader,
    roots: Collection[int],
    on_data: Visit,
    on_pages: Visit = lambda _: None,
    within: Collection[int] | None = None,
    *,
    skips_base: bool = False,
) -> None:
    """Visit everything that some roots lead to. A page that several share is read once.

    Args:
        reader: reads the pages; its errors are raised.
        roots: of maps.
        on_data: gets the places of data.
        on_pages: gets those of pages.
        within: if given, only what lies in these segments is visited and followed.
        skips_base: whether implied pages are left out; they lead only to the segments of the base.
    """

    def wanted(words: Places) -> Places:
        if within is None:
            return words[np.flatnonzero(words >> np.uint64(SEGMENT_SHIFT) if skips_base else words)]
        return words[np.isin(words >> np.uint64(SEGMENT_SHIFT), np.array([*within], np.uint64))]

    below = [wanted(np.array([*roots], np.uint64))]
    for height in reversed(range(HEIGHT)):
        if not below:
            return
        pages, below = np.unique(np.concatenate(below)), []
        on_pages(np.array([leaf_place(one) or one for one in pages.tolist()], np.uint64))
        for at in range(0, len(pages), PAGES_AT_ONCE):
            data = await reader.pages(pages[at : at + PAGES_AT_ONCE].tolist())
            (below.append if height else on_data)(wanted(np.frombuffer(data, np.uint64)))
            await trio.lowlevel.checkpoint()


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


async def differences(
    reader: Reader, roots: tuple[int, int], grain_bytes: int
) -> list[tuple[int, int]]:
    """Return offset and size of the ranges in which two maps differ, rounded out to a grain.

    Pages that both share are not read.
    """
    found: list[tuple[int, int]] = []

    def add(start: int, stop: int) -> None:
        start, stop = start - start % grain_bytes, stop + -stop % grain_bytes
        if found and sum(found[-1]) >= start:
            start = found.pop()[0]
        found.append((start, stop - start))

    async def compare(words: list[int], height: int, offset: int) -> None:
        await trio.lowlevel.checkpoint()
        pages = np.frombuffer(await reader.pages(words), np.uint64).reshape(2, -1)
        step_bytes = BLOCK_BYTES * PAGE_WORDS**height
        for index in np.flatnonzero(pages[0] != pages[1]).tolist():
            start = offset + index * step_bytes
            if height and step_bytes > grain_bytes:
                await compare(pages[:, index].tolist(), height - 1, start)
            else:
                add(start, start + step_bytes)

    await compare(list(roots), HEIGHT - 1, 0)
    return found
