"""Reads the blocks that a map points to, and verifies each against the checksum in its place.

So a block can come from anywhere. Native code reads it from the nearest device that has it. If that
fails, it is read through the store or from each copy of its open segment, and then from wherever
the segment has moved.
"""

from __future__ import annotations

from array import array
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

import numpy as np
import trio
from typing_extensions import Buffer

from atoll.locks import Locks
from atoll.ticking import rest
from native.blocks import LocationTable
from native.volume import BLOCK_BYTES, PAGE_WORDS, SEGMENT_SHIFT, PageMap, Place, count_intact
from native.volume_cipher import VolumeCipher
from native.volume_log import BLOCKS_MAX
from native.volume_map import Skip
from storage.volume.catalog.catalog import Catalog
from storage.volume.catalog.register import Listing
from storage.volume.cluster import Site
from storage.volume.errors import DamagedError, MissingError, UnreachableError
from storage.volume.keys import DataKeys
from storage.volume.segments.base import is_implied, leaf_place, segments_of, upper_page
from storage.volume.segments.block_client import RETRY_S, Devices
from storage.volume.segments.copies import Copies
from storage.volume.segments.layout import PIECE_BLOCKS, ClosedHead, FileName, object_name
from storage.volume.segments.sources import ClosedSource, ImageSource, OpenSource, ReadSlots, Source
from storage.volume.waiting import AT_ONCE, Signal, gather

SEARCH_WAIT_S_MAX = 0.1
"""Another task's search that takes longer may be waiting for a node that hangs."""
BUDGET_BYTES_PER_SOURCE: Final = 2**16
"""Locations get a sixteenth of the memory budget. Each takes a few KiB, and no descriptor."""
SOURCE_S_MAX: Final = 3600.0
"""Then a segment is looked up again, since a nearer device may have it."""
GAP_BLOCKS_MAX: Final = 16
"""A fallback reads blocks that are no further apart in one call."""
FILL_PAGES_MAX: Final = 512
RETURN_INTERVAL_S: Final = 0.1
RETURNS_MAX: Final = 64
MOVES_MAX: Final = 8
AROUND_BLOCKS: Final = 32 * PAGE_WORDS
"""The leaves for so many blocks are loaded together: most of the cost is for each call."""


class Readers:
    """The readers of all families, and the limit of what they cache."""

    def __init__(self, copies: Copies, catalog: Catalog, nursery: trio.Nursery) -> None:
        self.copies = copies
        self.catalog = catalog
        self.keys = DataKeys(copies.world.random)
        self.devices = Devices(copies, nursery)
        self.opened: OrderedDict[tuple[Reader, int], float] = OrderedDict()
        self._readers: WeakValueDictionary[str, Reader] = WeakValueDictionary()
        self._local_devices: set[int] = set()
        self.detours: dict[tuple[Reader, int], Site] = {}
        self.detoured = Signal()
        self.postponed: set[tuple[Reader, int]] = set()  # segments to relocate in the background
        copies.on_remove = self._forget
        if self.devices.is_native:
            nursery.start_soon(self._end_detours)

    async def _end_detours(self) -> None:
        """Return segments to nearer devices that were avoided; few at first, as a trial."""
        limit = 1
        while True:
            await self.detoured.until(lambda: self.detours or self.postponed)
            await rest(RETURN_INTERVAL_S)
            usable = {one for one in set(self.detours.values()) if not self.devices.is_avoided(one)}
            due = [key for key, site in self.detours.items() if site in usable][:limit]
            postponed, self.postponed = self.postponed, set()
            await gather(lambda key: key[0].relocate(key[1]), postponed.union(due))
            limit = min(4 * limit, RETURNS_MAX) if due and self.detours else 1

    def of(self, family: str) -> Reader:
        """Return the reader of a family."""
        return self._readers.get(family) or self._readers.setdefault(family, Reader(family, self))

    def _forget(self, name: FileName) -> None:
        if reader := self._readers.get(name.family):
            reader.forget(self.copies.layout.number(name.serial))

    def expire(self, age_s: float = SOURCE_S_MAX) -> None:
        """Forget old locations, and close all files: a deleted one takes space until then."""
        before, self._local_devices = self._local_devices, set(self.copies.cluster.folders())
        self.evict(age_s if before <= self._local_devices else 0)  # so it can be unmounted
        self.devices.client.close_files()

    def evict(self, age_s: float = SOURCE_S_MAX) -> None:
        """Forget the locations that are this old, or exceed the limit."""
        count_max = self.copies.budget.size_bytes // BUDGET_BYTES_PER_SOURCE
        while self.opened:
            (reader, number), opened_at = next(iter(self.opened.items()))
            if len(self.opened) <= count_max and opened_at + age_s > trio.current_time():
                return
            reader.close(number)


class Reader:
    """Reads from the segments of a family.

    Methods raise DamagedError if no device has a block, and UnreachableError if one that does not
    answer may have it.

    Attributes:
        files: where native code finds the segments.
    """

    def __init__(self, family: str, readers: Readers) -> None:
        self.files = LocationTable(readers.devices.client)
        self._family = family
        self._readers = readers
        self._copies = readers.copies
        self._devices = readers.devices
        self._sources: dict[int, Source] = {}
        self._listings: dict[int, Listing] = {}
        self._locks = Locks()

    def expect(self, listing: Listing) -> None:
        """Record where the copies of an open segment are."""
        known = self._listings.get(listing.number)
        if known is None or known.copies != listing.copies:
            self.close(listing.number)
            self._listings[listing.number] = listing

    def forget(self, number: int) -> None:
        """Record that a segment has moved."""
        self._listings.pop(number, None)
        self.close(number)

    def close(self, number: int) -> None:
        """Forget the location of a segment, and close its files."""
        if self._sources.pop(number, None):
            del self._readers.opened[self, number]
            self._readers.detours.pop((self, number), None)
            self.files.set(number, None)

    async def fill(
        self, page_map: PageMap, address: int, count: int, *, clears: bool = False
    ) -> None:
        """Load the pages that a range needs. Until the next wait, the range has no gap."""
        skips = Skip.COVERED if clears else Skip.NOTHING
        while page_map.gap(address, count, clears=clears):
            gaps = page_map.gaps(address, count, skips, FILL_PAGES_MAX)
            pages, lost = await self._fetch_pages(gaps["place"].tolist())
            intact = min(lost, default=len(gaps))
            page_map.load_all(gaps[:intact], memoryview(pages)[: intact * BLOCK_BYTES], keeps=True)
            gap = page_map.gap(address, count, clears=clears)
            if lost and gap and gap == gaps[intact].item():  # else the map went on
                raise DamagedError(f"a page of the map is damaged: {_name(gap.place)}")

    async def read(
        self, page_map: PageMap, address: int, count: int, cipher: VolumeCipher | None = None
    ) -> bytearray:
        """Return blocks of a volume."""
        if self._devices.is_native and page_map.gap(address, 1):
            await self._fill_around(page_map, address)
        while True:
            await self.fill(page_map, address, count)
            places = page_map.read(address, count)
            data, lost = await self.fetch(places)
            if not lost:
                return _decrypted(places, data, cipher)
            await self.fill(page_map, address, count)
            block, place = address + lost[0], places[lost[0]]
            if page_map.read(block, 1)[0] == place:  # else it was overwritten, and cleaned away
                raise DamagedError(f"block {block} is damaged: {_name(place)}")

    async def prepare(self, page_map: PageMap, address: int) -> None:
        """If memory allows, load the leaves of `AROUND_BLOCKS` and locate their first segments."""
        if address + AROUND_BLOCKS > BLOCKS_MAX or not self._has_spare_memory(page_map):
            return
        await self.fill(page_map, address, AROUND_BLOCKS)
        places = np.frombuffer(page_map.read(address, AROUND_BLOCKS), np.uint64)
        numbers = dict.fromkeys((places >> np.uint64(SEGMENT_SHIFT)).tolist())
        unknown = [one for one in numbers if one and one not in self._sources]
        await gather(self._source, unknown[:AT_ONCE])

    def _has_spare_memory(self, page_map: PageMap) -> bool:
        return page_map.size_bytes // BLOCK_BYTES <= self._copies.budget.pages_max // 2

    async def _fill_around(self, page_map: PageMap, address: int) -> None:
        """While memory is plentiful, load a leaf and those neighbours that native code can read."""
        if not self._has_spare_memory(page_map):
            return
        first = address - address % AROUND_BLOCKS
        async with self._locks[f"{id(page_map)}/{first}"]:
            if not page_map.gap(address, 1):
                return
            await self.fill(page_map, address, 1)
            found = (page_map.gap(at, 1) for at in range(first, first + AROUND_BLOCKS, PAGE_WORDS))
            gaps = [one for one in found if one and not is_implied(one.place)]
            places, data = (
                array("Q", (one.place for one in gaps)),
                bytearray(len(gaps) * BLOCK_BYTES),
            )
            missing = await self._devices.read(self.files, places, data)
            for index, gap in enumerate(gaps):
                if index not in missing:
                    page_map.load(gap, _block(data, index))

    def read_now(
        self, page_map: PageMap, address: int, count: int, cipher: VolumeCipher | None = None
    ) -> bytearray | None:
        """Return blocks if memory has them, and they are what they should be; else None."""
        if page_map.gap(address, count):
            return None
        places = page_map.read(address, count)
        data = bytearray(count * BLOCK_BYTES)
        is_cached = self.files.read_cached(places, data)
        is_intact = is_cached and count_intact(data, places) == count
        return _decrypted(places, data, cipher) if is_intact else None

    async def blocks(self, places: Sequence[int]) -> bytearray:
        """Return the blocks at some places."""
        return _whole(places, *await self.fetch(places))

    async def pages(self, words: Sequence[int]) -> bytearray:
        """Return the pages that some words of a map name."""
        return _whole(words, *await self._fetch_pages(words))

    async def _fetch_pages(self, words: Sequence[int]) -> tuple[bytearray, list[int]]:
        if words and not is_implied(min(words)):
            return await self.fetch(words)
        data, lost = await self.fetch([0 if is_implied(one) else one for one in words])
        leaves: dict[int, dict[int, int]] = {}
        for index, word in enumerate(words):
            if place := leaf_place(word):
                leaves.setdefault(place >> SEGMENT_SHIFT, {})[index] = place
            elif word and is_implied(word):
                if base := await self._readers.catalog.base(self._family):
                    _block(data, index)[:] = upper_page(word, base.size_bytes)
                else:
                    lost.append(index)
        for number, places in leaves.items():
            if not await self._read_leaves(number, places, data):
                lost += places
        return data, lost

    async def _read_leaves(self, number: int, places: dict[int, int], data: bytearray) -> bool:
        """Read implied leaves through the store, which verifies them: their words cannot."""
        for attempt in range(MOVES_MAX):
            source = await self._source(number, is_fresh=attempt > 0)
            slots = {index: source.slot(place) or 0 for index, place in places.items()}
            if (fallbacks := source.fallbacks()) and (first := min(slots.values())):
                with suppress(MissingError, DamagedError):  # it may have moved meanwhile
                    found = await fallbacks[0](first, max(slots.values()) + 1 - first)
                    for index, slot in slots.items():
                        _block(data, index)[:] = _block(found, slot - first)
                    return True
        return False

    async def fetch(self, places: Sequence[int] | array[int]) -> tuple[bytearray, list[int]]:
        """Return the blocks at some places, zeroes for 0, and the indexes of the lost ones."""
        data, words = bytearray(len(places) * BLOCK_BYTES), array("Q", places)
        numbers = {one >> SEGMENT_SHIFT for one in places if one}
        await gather(self._source, [one for one in numbers if one not in self._sources])
        missing = await self._read_native(words, data)
        moved = [number for number in missing if not self._postpone_relocation(number)]
        if self._devices.is_native and any(await gather(self.relocate, moved)):
            missing = await self._read_native(words, data)
        lost = await gather(partial(self._search, places, data), missing.items())
        return data, sorted(index for some in lost for index in some)

    async def _read_native(self, places: array[int], data: bytearray) -> dict[int, list[int]]:
        """Return the indexes of the blocks that native code could not read, by segment."""
        missing: dict[int, list[int]] = {}
        for index in await self._devices.read(self.files, places, data):
            missing.setdefault(places[index] >> SEGMENT_SHIFT, []).append(index)
        return missing

    async def relocate(self, number: int) -> bool:
        """Look for a segment's files; return whether another native read is worth trying.

        The search is skipped if it was just done, and the same device would be bypassed.
        """
        if (source := self._sources.get(number)) is None:
            return False
        began_s = trio.current_time()
        lock = self._locks[f"relocate/{number}"]
        with trio.move_on_after(SEARCH_WAIT_S_MAX) as patience:
            await lock.acquire()
        if patience.cancelled_caught:
            return False
        try:
            if source.located_at > began_s:  # another task has done it meanwhile
                return True
            if not source.update_bypassed(self._devices) and began_s < source.located_at + RETRY_S:
                return False
            location = await source.locate(self._devices)
            source.located_at = trio.current_time()
            if self._sources.get(number) is source:
                self._note_detour(number, source)
                if location:
                    self.files.set(number, location)
            return location is not None
        finally:
            lock.release()

    def _postpone_relocation(self, number: int) -> bool:
        """Leave a segment to `Readers` if a bypassed device explains a miss; return whether so."""
        site = self._readers.detours.get((self, number))
        if site is None:
            return False
        if self._devices.is_avoided(site) and not self._sources[number].lacks_fragments:
            return False
        self._readers.postponed.add((self, number))
        return True

    def _note_detour(self, number: int, source: Source) -> None:
        self._readers.detours.pop((self, number), None)
        if not source.bypassed:  # a device may have failed while the files were looked for
            source.update_bypassed(self._devices)
        if source.bypassed:
            self._readers.detours[self, number] = source.bypassed
            self._readers.detoured.notify()

    async def _search(
        self, places: Sequence[int], data: bytearray, wanted: tuple[int, list[int]]
    ) -> list[int]:
        """Look everywhere for some blocks of one segment; return those that are lost."""
        number, missing = wanted
        source = await self._source(number)
        for _ in range(MOVES_MAX):
            unreachable = None
            for read in source.fallbacks():
                try:
                    missing = await _read_fallback(source, read, places, data, missing)
                except UnreachableError as error:
                    unreachable = error
                if not missing:
                    return []
            tried, source = source, await self._source(number, is_fresh=True)
            if source.version == tried.version:
                if unreachable:
                    raise unreachable
                return missing
        raise UnreachableError(f"segment {number:06x} moves all the time")

    async def _source(self, number: int, *, is_fresh: bool = False) -> Source:
        async with self._locks[str(number)]:
            if is_fresh:
                self.forget(number)
            if source := self._sources.get(number):
                return source
            source = await self._find(number)
            if self._devices.is_native:
                self.files.set(number, await source.locate(self._devices))
            self._sources[number] = source
            self._note_detour(number, source)
            source.located_at = self._readers.opened[self, number] = trio.current_time()
            self._readers.evict()
            return source

    async def _find(self, number: int) -> Source:
        """Find a segment. It is an object before its register forgets it, so that is asked last."""
        if number not in self._listings and (closed := await self._find_closed(number)):
            return closed
        if number not in self._listings and (lent := await self._find_lent(number)):
            return lent
        listing = self._listings.get(number) or await self._find_open(number)
        if listing is None:
            return await self._find_closed(number) or Source()
        return OpenSource(listing.copies, self._copies, self._devices)

    async def _find_lent(self, number: int) -> Source | None:
        base = await self._readers.catalog.base(self._family)
        if not base or not base.origin or number not in segments_of(base.size_bytes):
            return None
        image = await self._copies.cluster.lender.find(base.origin)
        if image is None or image.etag != base.etag:
            return None
        return ImageSource(image, number)

    async def _find_open(self, number: int) -> Listing | None:
        catalog = self._readers.catalog
        for ref in await catalog.refs(self._family):
            register = await catalog.find(ref)
            for listing in register.log if register else ():
                if listing.number == number:
                    return listing
        return None

    async def _find_closed(self, number: int) -> Source | None:
        while found := await self._copies.cluster.segments.find(object_name(self._family, number)):
            with suppress(MissingError):  # it was cleaned meanwhile
                return ClosedSource(found, ClosedHead.parse(await found.read(0, BLOCK_BYTES)))
        return None


def _block(data: Buffer, index: int) -> memoryview:
    return memoryview(data)[index * BLOCK_BYTES : (index + 1) * BLOCK_BYTES]


def _decrypted(places: array[int], data: bytearray, cipher: VolumeCipher | None) -> bytearray:
    if cipher:
        cipher.decrypt(places, data)
    return data


def _whole(places: Sequence[int], data: bytearray, lost: Sequence[int]) -> bytearray:
    if lost:
        raise DamagedError(f"{_name(places[lost[0]])} is damaged")
    return data


async def _read_fallback(
    source: Source, read: ReadSlots, places: Sequence[int], data: bytearray, missing: list[int]
) -> list[int]:
    """Read some blocks in one way; return those that are still missing."""
    slots = ((source.slot(places[index]), index) for index in missing)
    spans: list[list[tuple[int, int]]] = []
    for slot, index in sorted((slot, index) for slot, index in slots if slot is not None):
        if not spans or slot > min(
            spans[-1][-1][0] + GAP_BLOCKS_MAX, spans[-1][0][0] + PIECE_BLOCKS
        ):
            spans.append([])
        spans[-1].append((slot, index))
    found = set()

    async def read_span(span: list[tuple[int, int]]) -> None:
        first = span[0][0]
        with suppress(DamagedError, MissingError):
            view = memoryview(await read(first, span[-1][0] + 1 - first))
            for slot, index in span:
                block = view[(slot - first) * BLOCK_BYTES :][:BLOCK_BYTES]
                if count_intact(block, [places[index]]):
                    data[index * BLOCK_BYTES : (index + 1) * BLOCK_BYTES] = block
                    found.add(index)

    await gather(read_span, spans)
    return [index for index in missing if index not in found]


def _name(place: int) -> str:
    segment, block = Place.of(leaf_place(place) or place)
    return f"block {block} of segment {segment:06x}"
