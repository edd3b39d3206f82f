"""Finds out what the log of a volume holds behind its root, whatever became of its last writer.

1. The caller raises the generation, so the last writer can list no more copies.
2. Each segment that has not ended is fenced, at so many copies that the rest is no quorum.
3. Their tables are joined entry by entry. All copies have parts of the same sequence.
4. The log ends at the first entry that no copy has whole. If entries, the register or the
   watermark say that more was synced, the volume is refused: it would be an older one.
5. What nothing tells to be synced is synced now, where it lies, or else in new copies.
6. The caller writes the ends to the register, and only then serves.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar

import numpy as np
from numpy.typing import NDArray

from native.volume import PageMap, Place
from native.volume_log import BLOCKS_MAX
from native.volume_map import Skip
from storage.volume.catalog.register import Copy, Listing, Register
from storage.volume.cluster import Site
from storage.volume.errors import ERRORS, DamagedError, UnreachableError
from storage.volume.front.watermark import read_watermark
from storage.volume.segments.copies import Copies
from storage.volume.segments.layout import PIECE_BLOCKS, FileName
from storage.volume.segments.paging import prepare_change
from storage.volume.segments.reading import Reader
from storage.volume.segments.table import Table, leading
from storage.volume.waiting import gather

VERIFIED_LEAVES_MAX: Final = 2048
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Recovered:
    """What a log holds.

    Attributes:
        end: the position behind the last entry.
        log: its segments, which have all ended.
        frozen: position → the map there, for snapshots that have no root yet.
        is_complete: whether it is known to have every write that was acknowledged.
    """

    map: PageMap
    end: int
    log: Sequence[Listing]
    frozen: Mapping[int, PageMap]
    is_complete: bool


class Recovery:
    """One recovery. It changes nothing that counts before step 6, and can be repeated."""

    def __init__(self, register: Register, copies: Copies, reader: Reader) -> None:
        self._register = register
        self._copies = copies
        self._reader = reader
        self._map = PageMap(register.root)
        self._frozen: dict[int, PageMap] = {}
        self._wanted = sorted({one.position for one in register.snapshots if one.root is None})
        self._silence: Exception | None = None
        self._has_homes = True

    async def run(self) -> Recovered:
        """Do steps 2 to 5.

        Raises:
            DamagedError: the devices lost something that was synced.
            UnreachableError: too few of them answer.
            NoRoomError: too few have room for step 5.
        """
        register = self._register
        promised = read_watermark(self._copies.cluster.memory, register.watermark)
        flushed = promised.flushed if promised else 0
        for listing in register.log:
            self._reader.expect(listing)
        try:
            tables = await gather(self._read, register.unsealed)
            synced = self._synced(tables, max(register.synced, flushed))
            end, log = await self._follow(tables, synced)
            _check(end, synced)
            await self._verify_leaves()
        except DamagedError as error:
            if self._silence:  # a copy that does not answer may have it
                raise UnreachableError(f"{error}; {self._silence}") from error
            raise
        # A writer of an earlier release kept no watermark; only its home copies can be checked.
        is_complete = (
            end >= promised.written if promised else self._has_homes and not register.watermark
        )
        return Recovered(self._map, end, log, self._frozen, is_complete)

    def _synced(self, tables: Sequence[Table], known: int) -> int:
        """Return how far the log was synced, which is at least a known position."""
        return max([known, *(table.synced() for table in tables)])

    async def _replay(self, entries: NDArray[Any]) -> None:
        """Apply entries to the map. None of its leaves is read."""
        while len(entries := entries[self._map.apply(entries, defers=True) :]):
            address, count = int(entries[0]["address"]), int(entries[0]["count"])
            await prepare_change(self._reader, self._map, address, count)

    async def _verify_leaves(self) -> None:
        """Read changed leaves in open segments, whose damage a salvage can report and clear.

        Their number is limited, to keep recovery short. Damage to others fails only their reads.
        """
        numbers = {listing.number for listing in self._register.log}
        leaves = self._map.gaps(0, BLOCKS_MAX, Skip.STORED, VERIFIED_LEAVES_MAX)["place"].tolist()
        await self._reader.pages([leaf for leaf in leaves if Place.of(leaf).segment in numbers])

    async def _ask(
        self, copies: Iterable[Copy], question: Callable[[Copy], Awaitable[T]]
    ) -> dict[Copy, T]:
        answers: dict[Copy, T] = {}

        async def ask(copy: Copy) -> None:
            try:
                answers[copy] = await question(copy)
            except DamagedError:
                pass  # it tells nothing: it may have had anything
            except UnreachableError as error:
                self._silence = error

        await gather(ask, copies)
        return answers

    def _need_enough(self, listing: Listing, answers: Mapping[Copy, object]) -> None:
        """Refuse unless the copies that answered overlap with every quorum."""
        self._has_homes &= listing.copies[0] in answers
        if not listing.is_witnessed_by(answers):
            heard = sum(one in answers for one in listing.voters)
            count = f"{heard} of {len(listing.voters)}"
            raise DamagedError(f"only {count} copies of segment {listing.number:06x} can be read")

    async def _fence_and_read(self, copy: Copy) -> bytes | memoryview:
        await self._copies.fence(copy)
        return await self._copies.table(copy)

    async def _read(self, listing: Listing) -> Table:
        table = Table(listing, self._copies.layout.blocks)
        if listing.span is None:
            answers = await self._ask(listing.copies, self._fence_and_read)
            self._need_enough(listing, answers)
            for copy, written in answers.items():
                table.join(copy, written)
            return table
        for copy in self._copies.nearest(listing.copies):
            if table.last(0) < listing.span[1] - listing.span[0]:
                for written in (await self._ask([copy], self._copies.table)).values():
                    table.join(copy, written)
        return table

    async def _follow(self, tables: Sequence[Table], synced: int) -> tuple[int, list[Listing]]:
        """Apply the log from the root to its end; return that, and where each segment ends."""
        end, log, is_over = self._register.position, [], False
        self._freeze(end)
        for table in tables:
            start, last = table.start, 0
            if is_over or start is None or start > end:
                start, is_over = end, True
            else:
                first = end - start
                last = await self._settle(table, max(first, synced - start), table.last(first))
                await self._apply(table, start, first, last)
                end = start + last
            if not table.listing.span and table.entries["kind"][last:].any():
                self._has_homes = False
            log.append(replace(table.listing, span=table.listing.span or (start, end)))
        return end, log

    async def _settle(self, table: Table, first: int, last: int) -> int:
        """Have entries last that may not be synced; return the index behind the whole ones."""
        listing = table.listing
        if first >= last:
            return last
        answers = await self._ask(
            table.copies, lambda copy: self._copies.settle(copy, listing.key, first, last)
        )
        self._need_enough(listing, answers)
        has = {copy: np.frombuffer(one.data, np.bool_) for copy, one in answers.items()}
        count = leading(np.logical_or.reduce(list(has.values())))
        if count:
            lasting = (one for one in listing.voters if one in answers and answers[one].value)
            sites = [one.site for one in lasting if has[one][:count].all()]
            await self._replicate(table, first, first + count, sites)
        return first + count

    async def _replicate(self, table: Table, first: int, last: int, sites: list[Site]) -> None:
        """Bring entries, which some sites have, to a quorum."""
        register, shunned = self._register, list[Site]()
        name = FileName(*register.ref, register.family, register.generation, table.listing.serial)
        failure: Exception = UnreachableError("too few devices answer to keep a volume's log")
        while len(sites) < table.listing.quorum:
            site = self._copies.cluster.choose(sites, shunned)
            if site is None:
                raise failure
            made = []
            try:
                made.append(await self._copies.create(site, name, 0, first))
                await self._send(table, made[0], first, last)
            except ERRORS as error:
                failure = error
                shunned.append(site)
                await self._copies.discard(made)
                continue
            sites.append(site)
            table.listing = replace(table.listing, copies=(*table.listing.copies, *made))

    async def _send(self, table: Table, copy: Copy, first: int, last: int) -> None:
        for at in range(first, last, PIECE_BLOCKS):
            stop = min(last, at + PIECE_BLOCKS)
            places = [one for one in table.entries["place"][at:stop].tolist() if one]
            block = Place.of(places[0]).block if places else 0
            data, entries = await self._reader.blocks(places), table.written[at:stop].tobytes()
            await self._copies.append(copy, at, entries, block, data, syncs=stop == last)
        await self._copies.fence(copy)

    def _freeze(self, position: int) -> None:
        if position in self._wanted:
            self._frozen[position] = self._map.copy()

    async def _apply(self, table: Table, start: int, first: int, last: int) -> None:
        """Do what some entries say, and copy the map where snapshots were made."""
        stops = [one - start for one in self._wanted if first < one - start <= last]
        for stop in (*stops, last):
            await self._replay(table.entries[first:stop])
            first = max(first, stop)
            self._freeze(start + stop)


def _check(end: int, synced: int) -> None:
    if end < synced:
        raise DamagedError(f"the log ends after {end} entries, but {synced} were synced")
