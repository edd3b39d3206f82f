"""Finds the blocks that some maps lead to and others do not, reading only pages that differ.

A location belongs to one address in all maps of a family. So a block is dead if no remaining map
has it at that address, and a page that a remaining map shares hides nothing that is dead.
"""

from __future__ import annotations

from collections.abc import Collection

import numpy as np
import trio

from native.volume_log import HEIGHT, PAGE_WORDS, SEGMENT_SHIFT
from storage.volume.errors import DamagedError
from storage.volume.segments.layout import PIECE_BLOCKS
from storage.volume.segments.reading import Reader
from storage.volume.segments.walking import Places, Visit, page_locations


class Difference:
    """One comparison.

    Args:
        on_dead: gets the locations of dead data and pages, some of them repeatedly.
        base_segments: the number of segments of a borrowed image. They and their implied pages are
            left out.

    Attributes:
        is_complete: false if pages of a dropped map were gone, so that dead blocks were missed.
    """

    def __init__(self, reader: Reader, on_dead: Visit, base_segments: int) -> None:
        self.is_complete = True
        self._reader = reader
        self._on_dead = on_dead
        self._word_min = np.uint64(base_segments and (base_segments + 1) << SEGMENT_SHIFT)

    async def run(self, dropped: Collection[int], kept: Collection[int]) -> None:
        """Compare roots. Raises as `Reader` if a page of a kept map cannot be read."""
        old = np.array([sorted({*dropped} - {*kept})], np.uint64)
        await self._compare(HEIGHT - 1, old, np.array([sorted(kept)], np.uint64))

    async def _compare(self, height: int, dead: Places, kept: Places) -> None:
        """Each row is a position in the tree, with the words of its dead and its kept pages."""
        dead = self._distinct(dead)
        rows = dead.any(axis=1)
        dead, kept = dead[rows], self._distinct(kept[rows])
        step = max(1, PIECE_BLOCKS // max(1, dead.shape[1], kept.shape[1]))
        for start in range(0, len(dead), step):
            words = dead[start : start + step]
            self._on_dead(page_locations(words[words != 0]))
            try:
                old = await self._read(words)
            except DamagedError:
                self.is_complete = False
                continue
            new = await self._read(kept[start : start + step])
            is_dead = old >= max(self._word_min, np.uint64(1))
            for version in range(new.shape[1]):
                is_dead &= old != new[:, version, None]
            await trio.lowlevel.checkpoint()
            if height:
                for row, pages in enumerate(old * is_dead):
                    await self._compare(height - 1, pages.T, new[row].T)
            else:
                self._on_dead(old[is_dead])

    async def _read(self, words: Places) -> Places:
        data = await self._reader.pages(words.ravel().tolist())
        return np.frombuffer(data, np.uint64).reshape(*words.shape, PAGE_WORDS)

    def _distinct(self, words: Places) -> Places:
        """Return each row without repetitions, padded with as few zeroes as possible."""
        words = np.sort(words * (words >= self._word_min), axis=1)
        words[:, 1:] *= words[:, 1:] != words[:, :-1]
        words.sort(axis=1)
        return words[:, words.any(axis=0)]
