"""Counts the good copies of what open segments hold. It only reads, so guests may go on."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple

import numpy as np
import trio
from numpy.typing import NDArray
from typing_extensions import Buffer

from native.volume import ENTRY_BYTES, read_entries
from storage.volume.catalog.register import Copy, Listing, Register
from storage.volume.cluster import Site
from storage.volume.errors import DamagedError, UnreachableError
from storage.volume.segments.layout import Layout
from storage.volume.segments.table import Table, pieces

SECOND_LOOK_S: Final = 1.0
"""By then a mirror has what a majority had, and a new one is listed."""

Read = Callable[[Copy, int, int], Awaitable[Buffer]]
"""Returns bytes of a copy from an offset on, or raises DamagedError or UnreachableError."""


class Audit(NamedTuple):
    """How copies are looked at.

    Attributes:
        read: reads them.
        wanted: how many there should be.
        reads_blocks: whether blocks are verified, or only the entries about them.
        is_believed: tells whether a copy counts without being read.
    """

    layout: Layout
    read: Read
    wanted: int
    reads_blocks: bool = False
    is_believed: Callable[[Copy], bool] = lambda _: False

    async def run(self, find: Callable[[], Awaitable[Register | None]]) -> list[int]:
        """Return for each open segment of a volume how many devices have its rarest entry.

        Only entries count that are known to be synced. It is 0 if a recovery would be refused.

        Args:
            find: returns the register as it is now; its errors are raised.
        """
        first = {one.serial: await self._count(one) for one in _filled(await find())}
        counts = {serial: int(one.min()) for serial, one in first.items()}
        if all(one >= self.wanted for one in counts.values()):
            return list(counts.values())
        await trio.sleep(SECOND_LOOK_S)
        for one in _filled(await find()):
            if counts.get(one.serial, self.wanted) < self.wanted:
                counts[one.serial] = int((await self._count(one))[: len(first[one.serial])].min())
        return [counts[one.serial] for one in _filled(await find()) if one.serial in counts]

    async def _count(self, listing: Listing) -> NDArray[Any]:
        """Return how many devices have the file, and then the same for each synced entry."""
        layout, table = self.layout, Table(listing, self.layout.blocks)
        found = {
            one: np.ones(layout.blocks, np.bool_)
            for one in filter(self.is_believed, listing.voters)
        }
        for copy in [one for one in listing.voters if one not in found]:
            with suppress(DamagedError, UnreachableError):
                written = await self.read(copy, layout.entry_offset(0), layout.blocks * ENTRY_BYTES)
                table.join(copy, memoryview(written))
                found[copy] = await self._verify(copy, read_entries(written, listing.key, 1))
        if not found or not (listing.span or listing.is_witnessed_by(found)):
            return np.zeros(1)
        held: dict[Site, NDArray[np.bool_]] = {}
        for copy, is_whole in found.items():
            held[copy.site] = held.get(copy.site, is_whole) | is_whole
        return np.append(len(held), np.sum([*held.values()], axis=0)[: max(0, table.sure())])

    async def _verify(self, copy: Copy, entries: NDArray[Any]) -> NDArray[np.bool_]:
        is_whole: NDArray[np.bool_] = entries["kind"] != 0
        for piece in pieces(entries) if self.reads_blocks else ():
            data = await self.read(copy, self.layout.block_offset(piece.block), piece.size_bytes)
            is_whole[piece.damaged(data)] = False
        return is_whole


def _filled(register: Register | None) -> list[Listing]:
    log = register.log if register else ()
    return [one for one in log if one.span is None or one.span[0] < one.span[1]]
