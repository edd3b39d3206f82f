"""Learns which blocks are dead: from the roots that this node drops, and rarely by a full walk.

Only stored roots count, because a crash undoes what a map in memory has overwritten. A block that
they no longer lead to stays dead, so nodes need not agree, and old knowledge remains valid. Nothing
is learned about a family while one of its registers or live pages is lost or cannot be read.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

import numpy as np
import trio

from atoll.locks import Locks
from atoll.log import get_logger
from native.volume_log import BLOCK_BYTES
from native.volume_map import Marks
from storage.volume.catalog.register import Family, Ref, Register
from storage.volume.segments.base import segments_of
from storage.volume.segments.difference import Difference
from storage.volume.segments.garbage import ROW_BYTES, Garbage
from storage.volume.segments.layout import number_of, object_name
from storage.volume.segments.reading import Readers
from storage.volume.segments.walking import Places, walk
from storage.volume.waiting import Signal, gather

MEMORY_SHARE: Final = 1 / 16
"""Of the node's budget, for bitmaps of dead blocks."""
DROPPED_ROOTS_MAX: Final = 64
"""A full walk is cheaper than a comparison of more."""
LOOKUPS_MAX: Final = 256
"""The sizes of more segments come from a listing."""
BATCH_LOCATIONS: Final = 1 << 16

Members = dict[Ref, Register | None]

log = get_logger()


@dataclass(slots=True)
class FamilyState:
    """What this node knows about a family.

    Attributes:
        dropped: roots that a register had, and that wait to be compared with the current ones.
        pinned: roots whose pages are being read.
        etags: of the objects that the last walk saw, once segment numbers are being reused.
        lost: the members whose register was missing at the last look.
        needs_walk: whether dead blocks are known to be missing from `garbage`.
        walk_s: how long the last full walk took.
    """

    garbage: Garbage = field(default_factory=Garbage)
    dropped: set[int] = field(default_factory=set)
    pinned: set[int] = field(default_factory=set)
    etags: dict[int, str] = field(default_factory=dict)
    lost: set[Ref] = field(default_factory=set)
    needs_walk: bool = False
    walked_at: float = -math.inf
    walk_s: float = 0

    def may_walk(self, time_share: float) -> bool:
        """Return whether walks, with one more now, take no more than a share of the time."""
        return trio.current_time() >= self.walked_at + self.walk_s / time_share


class Liveness:
    """The dead blocks of all families. On cancel, and on any error: the next call does the rest.

    Attributes:
        stale: the families that need an `update`.
        borrowing: those that still read an image. Its segments stay whole until all are stored.
        changed: signals new work, and new dead blocks.
    """

    def __init__(self, readers: Readers) -> None:
        self.families: defaultdict[str, FamilyState] = defaultdict(FamilyState)
        self.stale: set[str] = set()
        self.borrowing: set[str] = set()
        self.changed = Signal()
        self._readers = readers
        self._catalog = readers.catalog
        self._objects = readers.copies.cluster.segments
        self._blocks = readers.copies.layout.stored_blocks
        self._locks = Locks()
        self._catalog.on_drop = self.drop

    @property
    def dead_bytes(self) -> int:
        """The size of all dead blocks that are known."""
        return sum(state.garbage.blocks for state in self.families.values()) * BLOCK_BYTES

    def drop(self, family: str, roots: Collection[int]) -> None:
        """Record that a register may have lost some roots."""
        state = self.families[family]
        state.dropped.update(roots)
        if len(state.dropped) > DROPPED_ROOTS_MAX:
            state.dropped, state.needs_walk = set(), True
        self.request(family)

    def request(self, family: str, *, walks: bool = False) -> None:
        """Schedule an update, and optionally a full walk."""
        self.families[family].needs_walk |= walks
        self.stale.add(family)
        self.changed.notify()

    def is_busy(self, family: str) -> bool:
        """Return whether an update would wait for a walk."""
        return self._locks[family].locked()

    @asynccontextmanager
    async def walking(self, family: str) -> AsyncIterator[Members]:
        """Yield the registers of a family. Meanwhile this node keeps the pages of their maps."""
        async with self._locks[family]:
            state, members = self.families[family], await self._catalog.members(family)
            state.pinned = _roots(members)
            try:
                yield members
            finally:
                state.pinned = set()

    async def update(self, family: str) -> None:
        """Find the blocks that only dropped roots lead to."""
        async with self._locks[family]:
            self.stale.discard(family)
            state = self.families[family]
            # Before the registers are read: a root that is dropped later may be newer than theirs.
            state.pinned, state.dropped = state.dropped, set()
            try:
                members = await self._catalog.members(family)
                await self._update(family, state, members)
            except BaseException:
                self.drop(family, state.pinned)
                raise
            finally:
                state.pinned = set()
        self._limit_memory()
        self.changed.notify()

    async def _update(self, family: str, state: FamilyState, members: Members) -> None:
        record = await self._catalog.families.get(family)
        if record is None:
            self.families.pop(family, None)
            return
        borrowed = self._borrowed(family, record)
        if await self._has_lost_members(family, state, members):
            return
        if self._reuses_numbers(record) or not any(members.values()):
            state.needs_walk = True
            return
        batch: list[Places] = [np.zeros(0, np.uint64)]

        def collect(locations: Places) -> None:
            batch[0] = np.concatenate([batch[0], locations])
            if len(batch[0]) >= BATCH_LOCATIONS:
                state.garbage.add(batch[0])
                batch[0] = locations[:0]

        difference = Difference(self._readers.of(family), collect, len(borrowed))
        # Roots that were dropped meanwhile keep their pages for the next comparison.
        await difference.run(state.pinned, _roots(members) | state.dropped)
        state.garbage.add(batch[0])
        state.pinned = set()
        state.needs_walk |= not difference.is_complete
        unsized = state.garbage.unsized(_open_segments(members))
        state.garbage.set_sizes(await self._sizes(family, unsized))
        state.garbage.trim(len(state.garbage))
        await self._forget_deleted(family, members)

    async def _has_lost_members(self, family: str, state: FamilyState, members: Members) -> bool:
        """Return whether some roots are unknown, so that any block may be in use."""
        lost = await self._catalog.lost_members(members)
        for ref in sorted(lost - state.lost):
            log.warning("a volume's register is missing; keeping its data", volume=ref.key)
        if state.lost and not lost:
            state.needs_walk = True  # the roots that were dropped meanwhile were not compared
        state.lost = lost
        return bool(lost)

    async def _sizes(self, family: str, numbers: Collection[int]) -> dict[int, int]:
        """Return how many blocks some closed segments have."""
        if len(numbers) > LOOKUPS_MAX:
            listing = await self._objects.listing(f"{family}/")
            sizes = {number_of(entry.name): self._blocks(entry.size_bytes) for entry in listing}
            return {number: sizes.get(number, 0) for number in numbers}
        objects = await gather(self._objects.find, map(partial(object_name, family), numbers))
        blocks = (self._blocks(stored.size_bytes) if stored else 0 for stored in objects)
        return dict(zip(numbers, blocks, strict=True))

    async def walk(self, family: str) -> None:
        """Read all maps of a family, correct its garbage, and delete its unused segments."""
        await self.update(family)
        if (state := self.families.get(family)) is None:
            return
        state.needs_walk, start_s = False, trio.current_time()
        try:
            await self._walk(family, state)
        except BaseException:
            state.needs_walk = True
            raise
        finally:
            state.walked_at, state.walk_s = trio.current_time(), trio.current_time() - start_s
        self._limit_memory()
        self.changed.notify()

    async def _walk(self, family: str, state: FamilyState) -> None:
        reader = self._readers.of(family)
        # Before the registers: a segment that is closed later has blocks that they do not know.
        listing = await self._objects.listing(f"{family}/")
        stored = {number_of(entry.name): entry for entry in listing}
        async with self.walking(family) as members:
            record = await self._catalog.families.get(family)
            if record is None or (record.members and not members):
                return  # the record goes after the last segment, so its absence proves nothing
            if await self._has_lost_members(family, state, members):
                return
            borrowed = self._borrowed(family, record)
            live = Marks(stored.keys() - {*borrowed, *_open_segments(members)})
            if len(live.segments):
                await walk(reader, _roots(members), live.add, live.add, skips_base=bool(borrowed))
            if self._reuses_numbers(record):
                state.garbage.trim(0)
                state.etags = {number: entry.etag for number, entry in stored.items()}
            sizes = {number: self._blocks(entry.size_bytes) for number, entry in stored.items()}
            if refuted := state.garbage.replace(live, sizes):
                log.warning("a map leads to dead blocks", family=family, segments=refuted)
            unused = live.segments[~live.used.any(axis=1)].tolist()
            state.garbage.set_sizes(dict.fromkeys(unused, 0))
        for number in unused:  # without reading them, so that damaged ones go too
            await self._objects.delete(stored[number].name, stored[number].etag)
            reader.close(number)
            self._catalog.changed.add(family)
        if not borrowed:
            await self._forget_deleted(family, members)

    def _reuses_numbers(self, record: Family) -> bool:
        """A location in an old map may then name a block of a new segment."""
        return record.serial > self._readers.copies.layout.numbers

    def _borrowed(self, family: str, record: Family) -> range:
        if record.base is None or record.base.origin is None:
            return range(0)
        self.borrowing.add(family)
        return segments_of(record.base.size_bytes)

    async def _forget_deleted(self, family: str, members: Members) -> None:
        """Forget the members that were replaced, and the family if none is left."""
        gone = [ref for ref, register in members.items() if register is None]
        may_end = len(gone) == len(members)

        def forget(record: Family | None) -> Family | None:
            if record is None:
                return None
            kept = {id_: key for id_, key in record.members.items() if (key, id_) not in gone}
            return replace(record, members=kept) if kept else None if may_end else record

        if gone or may_end:
            await self._catalog.families.change(family, forget)
            self.request(family)

    def _limit_memory(self) -> None:
        rows_max = int(self._readers.copies.budget.size_bytes * MEMORY_SHARE) // ROW_BYTES
        rows = sum(len(state.garbage) for state in self.families.values())
        for state in self.families.values() if rows > rows_max else ():
            state.garbage.trim(len(state.garbage) * rows_max // rows)


def _roots(members: Members) -> set[int]:
    return {root for register in members.values() if register for root in register.roots}


def _open_segments(members: Mapping[Ref, Register | None]) -> set[int]:
    return {entry.number for register in members.values() if register for entry in register.log}
