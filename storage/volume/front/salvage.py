"""Recovers a volume whose log is damaged, at the operator's request, and reports what is lost.

A recovery refuses such a log, because the volume would silently be an older one. A salvage applies
every entry that passes its checksum, in order, and skips the others. It changes no copy. The caller
then stores a new root, after which nobody reads the damaged log again; until then the salvage can
be repeated.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import groupby
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from native.volume import BLOCK_BYTES, ENTRY_BYTES, LAG_MAX, PAGE_WORDS, Kind, Place, read_entries
from storage.volume.catalog.register import Copy, Listing, Register
from storage.volume.errors import DamagedError, UnreachableError
from storage.volume.front.recovery import Recovered, Recovery
from storage.volume.segments.copies import Copies
from storage.volume.segments.reading import Reader
from storage.volume.segments.table import Table

RANGES_MAX: Final = 1000
"""Of damaged blocks in the report of one volume."""


class Salvage(Recovery):
    """One salvage.

    Attributes:
        repaired: the damage that cost no data, as sentences.
        lost: the same for damage that did, or may have.
    """

    def __init__(self, register: Register, copies: Copies, reader: Reader) -> None:
        super().__init__(register, copies, reader)
        self.repaired: list[str] = []
        self.lost: list[str] = []
        self._numbers = {one.number for one in register.log}
        self._raw: dict[int, list[bytes]] = {}
        self._leaves: set[int] = set()  # those that may lead into open segments

    async def run(self) -> Recovered:
        """Return what is intact.

        Raises:
            UnreachableError: a device does not answer; it may have what the others lack.
            NoRoomError: too few devices have room for the end of the log.
        """
        recovered = await super().run()
        await self._report_blocks()
        if self._silence:
            raise UnreachableError(f"a copy may be intact, but cannot be read: {self._silence}")
        return recovered

    async def _read(self, listing: Listing) -> Table:
        table = Table(listing, self._copies.layout.blocks)
        answers = await self._ask(listing.copies, self._read_pages)
        for copy, written in answers.items():
            table.join(copy, written)
        self._raw[listing.serial] = list(answers.values())
        self._has_homes &= listing.copies[0] in answers
        if listing.span is None and not listing.is_witnessed_by(answers):
            self.lost.append(
                f"{len(answers)} of {len(listing.copies)} copies of segment {listing.number:06x} "
                "can be read; the last writes may be missing"
            )
        return table

    async def _read_pages(self, copy: Copy) -> bytes:
        """Return the table of a copy, with zeroes for the pages that its disk cannot read."""
        with suppress(DamagedError):
            return bytes(await self._fence_and_read(copy))
        layout, pages = self._copies.layout, {}
        offsets = range(layout.entry_offset(0), layout.data_offset, BLOCK_BYTES)
        for offset in offsets:
            with suppress(DamagedError):
                pages[offset] = bytes(await self._copies.read(copy, offset, BLOCK_BYTES))
        if not pages:
            raise DamagedError(f"{copy.name} cannot be read")
        table = b"".join(pages.get(offset, bytes(BLOCK_BYTES)) for offset in offsets)
        return table[: layout.blocks * ENTRY_BYTES]

    def _synced(self, tables: Sequence[Table], known: int) -> int:
        """Close the gaps of the tables, in memory, as far as the log was synced."""
        register = self._register
        first = next((one.span[1] for one in register.sealed[-1:] if one.span), register.position)
        end = first
        for table in tables:
            self._correct_bits(table, 1)
            valid = np.flatnonzero(table.entries["kind"])
            if table.start is None and len(valid):
                _set_start(table, end)
                self.repaired.append(f"the first entry of segment {table.listing.number:06x}")
            if table.start is not None:
                end = table.start + (int(valid[-1]) + 1 if len(valid) else 0)
        synced, end = super()._synced(tables, known), first
        for index, table in enumerate(tables):
            starts = [one.start for one in tables[index + 1 :] if one.start is not None]
            stop = table.listing.span[1] if table.listing.span else min([synced, *starts])
            if table.start is None and end < stop:
                _set_start(table, end)
            if table.start is not None:
                end = min(max(stop, table.start), table.start + len(table.entries))
                self._close_gaps(table, table.start, end - table.start)
        return min(synced, max(end, register.position))

    def _correct_bits(self, table: Table, count: int) -> None:
        """Restore those of the first entries in which a copy has one wrong bit.

        Only an entry behind a valid one is tried, or a table of garbage might yield a match.
        """
        listing, is_valid = table.listing, table.entries["kind"][:count] != 0
        for index in np.flatnonzero(~is_valid & np.append(True, is_valid[:-1])[:count]).tolist():
            for raw in self._raw[listing.serial]:
                word = int.from_bytes(raw[index * ENTRY_BYTES : (index + 1) * ENTRY_BYTES])
                for bit in range(8 * ENTRY_BYTES if word else 0):
                    written = (word ^ 1 << bit).to_bytes(ENTRY_BYTES)
                    entry = read_entries(written, listing.key, listing.number, index)[0]
                    if entry["kind"] and not table.entries["kind"][index]:
                        table.entries[index], table.written[index] = entry, list(written)
                        self.repaired.append(f"entry {index} of segment {listing.number:06x}")

    def _close_gaps(self, table: Table, start: int, count: int) -> None:
        """Replace the damaged ones among the first entries by entries that do nothing."""
        self._correct_bits(table, count)
        gaps = np.flatnonzero(table.entries["kind"][:count] == 0)
        table.entries["kind"][gaps], table.entries["lag"][gaps] = Kind.NOTE, LAG_MAX
        if lost := int(np.count_nonzero(gaps >= max(1, self._register.position - start))):
            self.lost.append(
                f"{lost} entries of segment {table.listing.number:06x}: up to {lost} writes of "
                "4 KiB or trims, at unknown offsets; these blocks have their earlier content"
            )

    async def _follow(self, tables: Sequence[Table], synced: int) -> tuple[int, list[Listing]]:
        """First load the pages of the map that are in open segments, which finds damaged ones."""
        address, blocks = 0, self._register.size_bytes // BLOCK_BYTES
        while address < blocks and (gap := self._map.gap(address, blocks - address)):
            if Place.of(gap.place).segment in self._numbers:
                await self._fill(gap.address, 1, clears=False)
                self._leaves.add(gap.address // PAGE_WORDS)
                address = gap.address
            else:
                address = gap.address + PAGE_WORDS ** (gap.height + 1)
        for table in tables:
            addresses = table.entries["address"][table.entries["kind"] == Kind.DATA]
            self._leaves.update((addresses // PAGE_WORDS).tolist())
        return await super()._follow(tables, synced)

    async def _replay(self, entries: NDArray[Any]) -> None:
        """Read each leaf before it changes, so that its damage does not affect recent writes."""
        while len(entries := entries[self._map.apply(entries) :]):
            address, count = int(entries[0]["address"]), int(entries[0]["count"])
            await self._fill(address, count, clears=entries[0]["kind"] == Kind.ZEROES)

    async def _fill(self, address: int, count: int, *, clears: bool) -> None:
        """Load pages of the map; the range of a damaged page becomes zeroes."""
        while True:
            with suppress(DamagedError):
                return await self._reader.fill(self._map, address, count, clears=clears)
            if gap := self._map.gap(address, count, clears=clears):
                blocks = PAGE_WORDS ** (gap.height + 1)
                self._map.clear(gap.address, blocks)
                where = self._range(gap.address, blocks)
                self.lost.append(f"{where}: their map is damaged; all but recent writes are zeroes")

    def _need_enough(self, listing: Listing, answers: Mapping[Copy, object]) -> None:
        if not answers:
            raise DamagedError(f"no copy of segment {listing.number:06x} can be read")

    async def _settle(self, table: Table, first: int, last: int) -> int:
        with suppress(DamagedError):
            return await super()._settle(table, first, last)
        number = table.listing.number
        self.lost.append(f"the last {last - first} entries of segment {number:06x} cannot be read")
        return first

    async def _report_blocks(self) -> None:
        """List the damaged blocks that the map leads to in open segments."""
        damaged: list[int] = []
        for address in sorted(leaf * PAGE_WORDS for leaf in self._leaves):
            await self._fill(address, PAGE_WORDS, clears=False)
            places = enumerate(self._map.read(address, PAGE_WORDS), address)
            recent = {
                at: one for at, one in places if one and Place.of(one).segment in self._numbers
            }
            _, lost = await self._reader.fetch(list(recent.values()))
            addresses = list(recent)
            damaged += [addresses[index] for index in lost]
        runs = [list(run) for _, run in groupby(enumerate(damaged), lambda one: one[1] - one[0])]
        for run in runs[:RANGES_MAX]:
            self.lost.append(f"{self._range(run[0][1], len(run))}: reads fail until overwritten")
        if len(runs) > RANGES_MAX:
            self.lost.append(f"{len(runs) - RANGES_MAX} more ranges whose reads fail")

    def _range(self, address: int, count: int) -> str:
        stop = min(self._register.size_bytes, (address + count) * BLOCK_BYTES)
        return f"bytes {address * BLOCK_BYTES} to {stop - 1}"


def _set_start(table: Table, position: int) -> None:
    table.entries[0] = position, 0, 0, LAG_MAX, Kind.START
