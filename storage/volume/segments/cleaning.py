"""Stores sealed segments as objects, and owns the parts that free their dead blocks later.

Of a sealed segment ever fewer blocks are needed, so several nodes may close it at once, and with
old knowledge.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

import numpy as np
import trio
from numpy.typing import NDArray

from atoll.locks import Locks
from atoll.log import get_logger
from native.volume import BLOCK_BYTES, SEGMENT_BLOCKS_MAX, SEGMENT_SHIFT, SUM_BITS
from storage.volume.catalog.register import Family, Listing, Phase, Ref, Register
from storage.volume.cluster import Found
from storage.volume.errors import DamagedError, MissingError, UnreachableError
from storage.volume.segments.adoption import Adoption
from storage.volume.segments.base import BaseSegment, segments_of
from storage.volume.segments.compaction import Compactor
from storage.volume.segments.layout import PIECE_BLOCKS, ClosedHead, object_name
from storage.volume.segments.liveness import Liveness
from storage.volume.segments.paging import SECOND_LOOK_S
from storage.volume.segments.reading import Readers
from storage.volume.segments.walking import Places, distinct, walk
from storage.volume.waiting import gather

AT_ONCE: Final = 2
"""Segments of a volume that are closed together."""

log = get_logger()


class Cleaner:
    """Closes and cleans segments. On cancel, and on any error: the next call does the rest."""

    def __init__(self, readers: Readers) -> None:
        self.liveness = Liveness(readers)
        self.compactor = Compactor(readers, self.liveness)
        self.cleaned_bytes = self.compactor.cleaned_bytes
        self.copied_bytes = self.compactor.copied_bytes
        self._adoption = Adoption(readers.copies)
        self._readers = readers
        self._copies = readers.copies
        self._catalog = readers.catalog
        self._objects = readers.copies.cluster.segments
        self.piece_bytes_max: Callable[[], int] = lambda: PIECE_BLOCKS * BLOCK_BYTES
        self._closing = Locks()

    def debt_bytes(self, family: str) -> int:
        """Return the size of a family's dead blocks, as far as this node knows them."""
        state = self.liveness.families.get(family)
        return state.garbage.blocks * BLOCK_BYTES if state else 0

    async def close(
        self,
        register: Register,
        on_progress: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
    ) -> None:
        """Store the sealed segments of a volume as objects, the oldest first.

        1. The blocks that its roots lead to are stored.
        2. The register forgets the segment.
        3. Its copies are removed.
        """
        async with self._closing[register.family]:
            now = await self._catalog.find(register.ref)
            if now is None or not now.sealed:
                return
            places, sealed = await self._needed(now), now.sealed
            reader = self._readers.of(now.family)
            for at in range(0, len(sealed), AT_ONCE):
                some = sealed[at : at + AT_ONCE]
                await gather(partial(self.store, now, places), some)
                change = partial(Register.closed_through, serial=some[-1].serial)
                await self._catalog.change(now.ref, change, tuple(Phase))
                self.liveness.request(now.family)
                for listing in some:
                    reader.forget(listing.number)
                await self._copies.discard([copy for one in some for copy in one.copies])
                await on_progress()

    async def _needed(self, register: Register) -> Places:
        """Return what is in use of the open segments. No page of an older one leads there."""
        reader, found = self._readers.of(register.family), [np.zeros(0, np.uint64)]
        for listing in register.log:
            reader.expect(listing)
        roots, numbers = {register.root, *register.shared}, [one.number for one in register.log]
        await walk(reader, roots, found.append, found.append, numbers)
        state = self.liveness.families[register.family]
        pinned = (state.dropped | state.pinned) - roots  # so that closing need not wait for a walk
        with suppress(DamagedError):  # another node has dropped them; the walker will learn it
            await walk(reader, pinned, None, found.append, numbers)
        return distinct(np.concatenate(found))

    async def store(self, register: Register, needed: Places, listing: Listing) -> None:
        """Make an object of those among some sorted places that lie in a segment."""
        family, first = register.family, listing.number << SEGMENT_SHIFT
        edges = np.array([first - 1, first + (1 << SEGMENT_SHIFT) - 1], np.uint64)
        places = needed[slice(*np.searchsorted(needed, edges, "right"))]
        if not len(places):
            return
        name, reader = object_name(family, listing.number), self._readers.of(family)
        has = np.zeros(SEGMENT_BLOCKS_MAX, np.bool_)
        has[(places >> np.uint64(SUM_BITS)) % np.uint64(SEGMENT_BLOCKS_MAX)] = True
        old = await self._objects.find(name)
        if await self._accept_existing(family, listing, has, old):
            return
        if plan := self._adoption.plan(name, listing, places):
            if await self._adoption.store(name, listing, plan, old.etag if old else None):
                self._mark_unused(family, listing, has)
                return
            # An attempt that failed may still have committed its record.
            if await self._accept_existing(family, listing, has, await self._objects.find(name)):
                return
        async with self._copies.budget.buffer(len(places) * BLOCK_BYTES):
            pieces = [ClosedHead(listing.serial, has).dump()]
            count = min(PIECE_BLOCKS, self.piece_bytes_max() // BLOCK_BYTES)
            for at in range(0, len(places), count):
                some = places[at : at + count].tolist()
                data, lost = await reader.fetch(some)
                if lost:
                    await trio.sleep(SECOND_LOOK_S)
                    data, lost = await reader.fetch(some)
                if lost and not await self._is_listed(register, listing):
                    return  # the volume was deleted, or another node has closed the segment
                if lost:  # they stay errors for who reads them, and hold up nothing else
                    log.error("blocks of a volume are lost", segment=name, blocks=len(lost))
                pieces.append(bytes(data))
                await trio.lowlevel.checkpoint()
            if not await self._objects.put(name, pieces, old.etag if old else None):
                raise UnreachableError(f"another node closes segment {name}")

    async def _accept_existing(
        self, family: str, listing: Listing, live: NDArray[np.bool_], stored: Found | None
    ) -> bool:
        """Return whether a segment is closed already. If it was adopted, mark its dead blocks."""
        if stored is None:
            return False
        head = ClosedHead.parse(await stored.read(0, BLOCK_BYTES))
        if head.gap and head.serial == listing.serial:
            self._mark_unused(family, listing, live)
        return head.serial >= listing.serial

    def _mark_unused(self, family: str, listing: Listing, live: NDArray[np.bool_]) -> None:
        """Mark the blocks of an adopted segment that copying would have left out."""
        layout, first = self._copies.layout, np.uint64(listing.number << SEGMENT_SHIFT)
        dead = np.flatnonzero(~live[: layout.stored_blocks(layout.size_bytes)]).astype(np.uint64)
        self.liveness.families[family].garbage.add(dead << np.uint64(SUM_BITS) | first)

    async def _is_listed(self, register: Register, listing: Listing) -> bool:
        now = await self._catalog.find(register.ref)
        return now is not None and any(one.serial == listing.serial for one in now.log)

    async def remove(self, register: Register) -> None:
        """Forget a deleted volume, once its clones do not need its open segments."""
        if register.shared and await self._catalog.refs(register.family) != [register.ref]:
            await self.close(register)
        elif register.log:  # so that a repetition closes nothing after the family has ended
            change = partial(Register.closed_through, serial=register.log[-1].serial)
            await self._catalog.change(register.ref, change, (Phase.DELETED,))
        await self.leave(register.family, register.ref)

        def drop(now: Register | None) -> Register | None:
            return None if now and now.id == register.id else now

        await self._catalog.registers.change(register.key, drop)
        await self._copies.discard([copy for one in register.log for copy in one.copies])

    async def leave(self, family: str, ref: Ref) -> None:
        """Remove a volume from its family, and have the blocks freed that only it needed."""
        await self._catalog.leave(family, ref)
        self.liveness.request(family)

    async def is_deleted(self, family: str, ref: Ref) -> bool:
        """Return whether a volume that has no register was deleted, and not lost."""
        if await self._catalog.is_replaced(ref):
            return True
        if record := await self._catalog.families.get(family):
            return ref.id not in record.members
        # The record goes after the last segment. If any is left, the record was lost too.
        return not await self._objects.listing(f"{family}/")

    async def copy_base(self, family: str) -> None:
        """Store the image that a family began with as its own segments, and give it back."""
        base, lender = await self._catalog.base(family), self._copies.cluster.lender
        if base is None or base.origin is None:
            return
        members = await self._catalog.members(family)
        if {one.phase for one in members.values() if one} == {Phase.MAKING}:
            raise MissingError("the image may not be borrowed yet")
        record, stored = await self._catalog.families.get(family), []
        for number in segments_of(base.size_bytes):
            name = object_name(family, number)
            if not _is_borrowing(record):
                break
            if not await self._objects.find(name):
                image = await lender.find(base.origin)
                if image is None or image.etag != base.etag:
                    raise DamagedError(f"the image {base.origin.name} is gone")
                async with self._copies.budget.buffer(SEGMENT_BLOCKS_MAX * BLOCK_BYTES):
                    pieces = await BaseSegment(image, number).closed()
                    if await self._objects.put(name, pieces, None):
                        stored.append(name)
                self._readers.of(family).close(number)
            record = await self._catalog.families.get(family)
        if not (record and record.members) and not any(await gather(self._catalog.find, members)):
            # Another node may have ended the family without seeing these copies. If the records
            # were lost instead, the image stays on loan, and the other segments must stay too.
            for name in stored:
                if late := await self._objects.find(name):
                    await self._objects.delete(name, late.etag)
        if record:
            await lender.give_back(base.origin, family)
            copied = partial(replace, base=replace(base, origin=None))
            await self._catalog.families.change(family, lambda now: now and copied(now))
        self.liveness.request(family, walks=True)

    async def clean(self, family: str, live_share_max: float, *, walks: bool = False) -> None:
        """Find a family's dead blocks now, and compact segments with at most this share live."""
        await self.liveness.update(family)
        if walks or self.liveness.families[family].needs_walk:
            await self.liveness.walk(family)
        while await self.compactor.step(live_share_max) is not None:
            pass


def _is_borrowing(record: Family | None) -> bool:
    return bool(record and record.members and record.base and record.base.origin)
