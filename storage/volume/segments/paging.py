"""Loads the pages that changes and checkpoints of a map need, many at a time.

A change needs no leaf, only the pages above it: one for each GiB. The leaves are read when the map
is stored.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

import numpy as np
import trio
from numpy.typing import NDArray

from atoll.log import get_logger
from native.volume_log import BLOCK_BYTES, BLOCKS_MAX, PAGE_WORDS
from native.volume_map import PageMap, Skip
from storage.volume.errors import DamagedError
from storage.volume.segments.layout import PIECE_BLOCKS
from storage.volume.segments.reading import Reader

PREFETCH_BLOCKS: Final = 8 * PAGE_WORDS**2
"""A miss loads the upper pages of an aligned range of this size."""
SECOND_LOOK_S: Final = 3.0
"""By then a device that was unmounted counts as unreachable, and no longer as empty."""
LOST: Final = 2**64 - 1
"""A location that cannot be read: no segment uses its last block."""

log = get_logger()


async def prepare_change(reader: Reader, page_map: PageMap, address: int, count: int) -> None:
    """Load what a write or trim needs; it stays until the next wait. Raises as `Reader`."""
    while gap := page_map.gap(address, count, clears=True, defers=True):
        start = gap.address - gap.address % PREFETCH_BLOCKS
        gaps = page_map.gaps(start, PREFETCH_BLOCKS, Skip.LEAVES, PIECE_BLOCKS)
        await _load(reader, page_map, gaps, keeps=True)
        if page_map.gap(address, count, clears=True, defers=True) == gap:
            raise DamagedError(f"the map is damaged at byte {gap.address * BLOCK_BYTES}")


async def prepare_store(
    reader: Reader, page_map: PageMap, check_lease: Callable[[], Awaitable[None]]
) -> None:
    """Complete the leaves that are stored next.

    If a leaf is lost, its recent writes are kept, and reads of its other blocks continue to fail.

    Raises:
        UnreachableError: a device that does not answer may have a leaf.
    """
    gaps = page_map.gaps(0, BLOCKS_MAX, Skip.STORED, PIECE_BLOCKS)
    if len(gaps := await _load(reader, page_map, gaps, keeps=False)):
        await trio.sleep(SECOND_LOOK_S)
    if len(gaps := await _load(reader, page_map, gaps, keeps=False)):
        await check_lease()  # a later owner may have replaced them, and then nothing is lost
        offsets = (gaps["address"] * BLOCK_BYTES).tolist()
        log.error("pages of a volume's map are lost; reads there will fail", offsets=offsets)
        page_map.load_all(gaps, np.full(len(gaps) * PAGE_WORDS, LOST, np.uint64).data, keeps=False)


async def _load(
    reader: Reader, page_map: PageMap, gaps: NDArray[Any], *, keeps: bool
) -> NDArray[Any]:
    """Load pages, and return the gaps of the damaged ones."""
    with suppress(DamagedError):
        if len(gaps):
            page_map.load_all(gaps, await reader.pages(gaps["place"].tolist()), keeps=keeps)
        return gaps[:0]
    if len(gaps) == 1:
        return gaps
    halves = np.array_split(gaps, 2)
    return np.concatenate([await _load(reader, page_map, half, keeps=keeps) for half in halves])
