"""Verifies the live entries of packs, in the order in which they are on the disk.

The ledger treats a device's packs as a ring: the range of a pack is its sequence number modulo
`RANGES`. So packs are scheduled and resumed like everything else, with a fixed amount of state.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing
from itertools import islice

from atoll.branch import Branch
from atoll.world import DiskError, Threads, UnreadableError
from storage.device.pack_format import PackLocation
from storage.device.pack_index import find_place, read_state, walk_entries, walk_packs
from storage.device.payload import PayloadFolder, describe_image, has_trailer, is_intact
from storage.device.references import TABLES, Reference, find_reference, references
from storage.duties.duty import Duty
from storage.model.checksum import DamagedError
from storage.model.index import Index, Snapshot
from storage.model.sums import RANGES
from storage.model.trash import read_entry

SPAN_BYTES = 1024 * 1024
BATCH_BYTES = 8 * SPAN_BYTES
"""How much a thread reads before it returns to the event loop, which is slow in a busy keeper."""
SEARCH_PAGE = 1000
ANONYMOUS_MAX = 50_000
_SEQUENCE_BYTES = 4
_SEARCHED = Branch("audit: the index was searched for the owner of a damaged entry")
_Entry = tuple[bytes, PackLocation]


def range_of_pack(pack: bytes) -> int:
    """Return the range that has the date of a pack's last audit."""
    return int.from_bytes(pack[:_SEQUENCE_BYTES]) % RANGES


def next_used_range(snapshot: Snapshot, number: int) -> int:
    """Return the first range, from `number` on, that has a pack, or may have."""
    try:
        return min(map(range_of_pack, _packs_from(snapshot, number)), default=RANGES)
    except DamagedError:
        return number


def _packs_from(snapshot: Snapshot, number: int) -> Iterator[bytes]:
    """Yield the packs of a range and, in each lap of the sequence, the first pack after them."""
    start = number.to_bytes(_SEQUENCE_BYTES)
    while (state := next(walk_packs(snapshot, start), None)) is not None:
        pack = state[0]
        lap, position = divmod(int.from_bytes(pack[:_SEQUENCE_BYTES]), RANGES)
        if position >= number:
            yield pack
        sequence = (lap + (position > number)) * RANGES + number
        start = pack + b"\0" if position == number else sequence.to_bytes(_SEQUENCE_BYTES)


class PackAudit:
    """One pass over the packs of a device.

    Args:
        quarantine: reports a damaged payload; returns whether the device has recorded that.

    Attributes:
        verified_bytes: the size of the intact payloads.
    """

    def __init__(
        self,
        threads: Threads,
        index: Index,
        payloads: PayloadFolder,
        duty: Duty,
        quarantine: Callable[[Reference], Awaitable[bool]],
    ) -> None:
        self._threads = threads
        self._index = index
        self._payloads = payloads
        self._duty = duty
        self._quarantine = quarantine
        self._anonymous: set[bytes] = set()
        self.verified_bytes = 0

    async def audit_range(self, number: int) -> bool:
        """Return whether each entry in the packs of a range is intact, or was quarantined.

        Raises:
            DamagedError: the index does not list all entries of a pack.
        """
        with self._index.snapshot() as snapshot:
            packs = [one for one in _packs_from(snapshot, number) if range_of_pack(one) == number]
        is_verified = True
        for pack in packs:
            for batch in _spans(await self._threads.run(self._list, pack), BATCH_BYTES):
                spans = list(_spans(batch, SPAN_BYTES))
                size_bytes = sum(span[-1][1].end - span[0][1].offset for span in spans)
                await self._duty.spend(size_bytes, len(batch))
                try:
                    damaged = await self._threads.run(self._read_spans, spans)
                except DiskError:  # for example, too many files are open; the next pass reads it
                    is_verified = False
                    continue
                for (name, place), image in damaged:
                    is_verified &= await self._report(name, place, image)
            if len(self._anonymous) >= ANONYMOUS_MAX:
                await self.report_anonymous()
        return is_verified

    async def report_anonymous(self) -> None:
        """Quarantine the entries whose descriptions are lost too, in one search of the index."""
        for table in TABLES:
            start: bytes | None = b""
            while self._anonymous and start is not None:
                _SEARCHED.reached()
                owners, start = await self._threads.run(self._search, table, start)
                for reference in owners:
                    self._anonymous.discard(reference.name)
                    await self._quarantine(reference)
                await self._duty.spend(0, SEARCH_PAGE)
        self._anonymous.clear()

    def _search(self, table: str, start: bytes) -> tuple[list[Reference], bytes | None]:
        with self._index.snapshot() as snapshot:
            page = list(islice(snapshot.scan(table, start), SEARCH_PAGE))
            owners = [one for one in references(table, page) if one.name in self._anonymous]
            has_more = len(page) == SEARCH_PAGE and page[-1][0] > start
            return owners, page[-1][0] + b"\0" if has_more else None

    def _list(self, pack: bytes) -> list[_Entry]:
        with self._index.snapshot() as snapshot:
            entries, state = list(walk_entries(snapshot, pack)), read_state(snapshot, pack)
        if sum(place.entry_bytes for _, place in entries) != state.live_bytes:
            raise DamagedError("packs", pack, "its entries do not add up")
        return entries

    def _read_spans(self, spans: list[list[_Entry]]) -> list[tuple[_Entry, memoryview]]:
        return [damage for span in spans for damage in self._find_damage(span)]

    def _find_damage(self, span: list[_Entry]) -> list[tuple[_Entry, memoryview]]:
        """Read neighbouring entries at once; return the damaged ones, with what is left of them."""
        first = span[0][1]
        data = memoryview(bytearray(span[-1][1].end - first.offset))
        try:
            with closing(self._payloads.disk.open(self._payloads.pack_path(first.pack))) as file:
                file.read_into(data, first.offset)
        except (FileNotFoundError, UnreadableError):
            if len(span) == 1:
                return [(span[0], data[:0])]
            return [damage for entry in span for damage in self._find_damage([entry])]
        damaged = []
        for name, place in span:
            image = data[place.offset - first.offset : place.end - first.offset]
            if is_intact(image, place.checksum):
                self.verified_bytes += place.size_bytes
            else:
                damaged.append(((name, place), image))
        return damaged

    async def _report(self, name: bytes, place: PackLocation, image: memoryview) -> bool:
        description = describe_image(image) if has_trailer(image, place.checksum) else {}
        with self._index.snapshot() as snapshot:
            current = find_place(snapshot, name)
            reference = find_reference(snapshot, name, description)
            is_trashed = reference is None and read_entry(snapshot, name) is not None
        if current != place or is_trashed:
            return True  # it was deleted, or compaction has verified and moved it
        if reference is None:
            self._anonymous.add(name)
            return False
        return await self._quarantine(reference)


def _spans(entries: list[_Entry], size_bytes_max: int) -> Iterator[list[_Entry]]:
    first = 0
    for position, (_, place) in enumerate(entries):
        if position > first and place.end - entries[first][1].offset > size_bytes_max:
            yield entries[first:position]
            first = position
    if entries:
        yield entries[first:]
