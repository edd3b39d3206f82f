"""Frees the space of deleted entries, with holes or by copying the live ones to another pack."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from typing import Final, NamedTuple

from atoll.branch import Branch
from atoll.log import get_logger
from atoll.world import DiskError, DiskFullError
from storage.device.pack_appender import PackAppender
from storage.device.pack_format import PackLocation
from storage.device.pack_index import read_state, walk_entries, walk_sparse_packs
from storage.device.payload import PayloadDamagedError, PayloadFolder, is_intact
from storage.device.transaction import Transaction
from storage.model.checksum import DamagedError
from storage.model.index import Index, Snapshot
from storage.writer.pack_holes import punch_holes

BUSY_LEVEL: Final = 16
QUIET_LEVEL: Final = 29
URGENT_LEVEL: Final = 31
"""Packs are compacted up to these values of `PackState.level`: from 50, 9 and 3 % of garbage."""
STEP_BYTES: Final = 4 * 1024 * 1024
STEP_ENTRIES: Final = 512
STEP_PACKS: Final = 16
STEP_SEEKS: Final = 32
STEP_HOLE_BYTES: Final = 16 * 1024 * 1024
"""Writes wait for a step, so these limits bound their delay."""
GAP_BYTES_MAX: Final = 256 * 1024
"""Shorter gaps between live entries are read, which is faster than a seek."""
_MOVED: Final = Branch("packs: compaction moved live entries")
_DELETED: Final = Branch("packs: an unused pack was deleted")
log = get_logger()

Transact = Callable[[Callable[[Transaction], object]], None]
"""Runs a function in a transaction of the device's writer, and commits."""


class _Live(NamedTuple):
    name: bytes
    place: PackLocation
    image: memoryview


class Compaction:
    """Compacts the packs of one device, between the batches of its writer.

    Args:
        make_room: returns whether this many bytes may be written.

    Attributes:
        skipped: packs that are not tried again until the owner clears this set.
        moved_bytes: how much was copied.
        deleted: the number of deleted packs.
    """

    def __init__(
        self,
        index: Index,
        payloads: PayloadFolder,
        appender: PackAppender,
        transact: Transact,
        make_room: Callable[[int], bool],
    ) -> None:
        self._index = index
        self._payloads = payloads
        self._appender = appender
        self._transact = transact
        self._make_room = make_room
        self.skipped: set[bytes] = set()
        self._copying: set[bytes] = set()  # holes there would hit cached locations of volumes
        self.moved_bytes = 0
        self.deleted = 0

    def step(self, level_max: int) -> bool:
        """Work on the emptiest packs up to a level; return whether there was one. Blocks.

        Deletions, holes and copies share one commit, because syncs take most of the time.
        """
        appender = self._appender
        if level_max > BUSY_LEVEL:  # the open pack may be closed below
            appender.abandon_early()
        if appender.sizes:  # a pack with deferred fragments looks emptier than it is
            self._transact(lambda _: None)
        filling = appender.pack if level_max <= BUSY_LEVEL else b""
        with self._index.snapshot() as snapshot:
            sparse = walk_sparse_packs(snapshot, level_max)
            usable = (one for one in sparse if one not in self.skipped and one != filling)
            packs = list(islice(usable, STEP_PACKS))
            unused, holes, sources = self._sort_out(snapshot, packs)
        if unused:
            self._delete(unused)
        entries = self._collect(sources, is_needed=not (unused or holes))
        if unused or holes or entries:
            self._commit(unused, holes, entries)
        return bool(packs)

    def _sort_out(
        self, snapshot: Snapshot, packs: list[bytes]
    ) -> tuple[list[bytes], dict[bytes, int], list[bytes]]:
        """Punch holes; return the unused packs, the sizes of the holes, and the packs to copy."""
        unused: list[bytes] = []
        holes: dict[bytes, int] = {}
        sources: list[bytes] = []
        freed_bytes = copied_bytes = 0
        for pack in packs:
            if freed_bytes >= STEP_HOLE_BYTES or copied_bytes >= STEP_BYTES:
                break
            if pack == self._appender.pack:
                self._appender.close()
            with suppress(DamagedError, DiskError, FileNotFoundError):  # copying reports it
                state = read_state(snapshot, pack)
                if not state.live_bytes and not any(walk_entries(snapshot, pack)):
                    unused.append(pack)
                    continue
                may_punch = pack not in self._copying
                if may_punch and (hole_bytes := punch_holes(snapshot, self._payloads, pack)):
                    holes[pack] = hole_bytes
                    freed_bytes += hole_bytes - state.hole_bytes
                    continue
                copied_bytes += state.live_bytes
            sources.append(pack)
        return unused, holes, sources

    def _collect(self, packs: list[bytes], *, is_needed: bool) -> list[_Live]:
        """Read the next entries to move. A pack is begun only if there is space to finish it.

        Raises:
            DiskFullError: no pack can be begun, and the step has no other way to free space.
        """
        entries: list[_Live] = []
        live_bytes = 0
        for pack in packs:
            try:
                with self._index.snapshot() as snapshot:
                    live_bytes += read_state(snapshot, pack).live_bytes
                    if entries and live_bytes > min(STEP_BYTES, self._appender.size_bytes_max):
                        break  # a full disk has space for one pack
                    more = self._read(snapshot, pack)
            except (DamagedError, DiskError, FileNotFoundError, PayloadDamagedError) as error:
                self._skip(pack, str(error))
                break
            if not more:
                self._skip(pack, "the index lacks some of its entries")
            elif self._make_room(live_bytes):
                entries += more
            elif is_needed and not entries:
                raise DiskFullError("compact", self._payloads.pack_path(pack), "no space left")
            is_finished = sum(one.place.entry_bytes for one in entries) == live_bytes
            if not is_finished or len(entries) >= STEP_SEEKS:
                break
        return entries

    def _commit(self, unused: list[bytes], holes: dict[bytes, int], entries: list[_Live]) -> None:
        def record(txn: Transaction) -> None:
            for pack in unused:
                txn.packs.forget(pack)
            for pack, hole_bytes in holes.items():
                txn.packs.set_holes(pack, hole_bytes)
            if entries:
                self._move(entries, txn)
                _MOVED.reached()

        self._transact(record)
        self._copying = self._copying.difference(unused) | {one.place.pack for one in entries}
        self.moved_bytes += sum(one.place.entry_bytes for one in entries)
        self.deleted += len(unused)

    def _skip(self, pack: bytes, reason: str) -> None:
        path = self._payloads.pack_path(pack)
        log.warning("pack cannot be compacted", path=str(path), reason=reason)
        self.skipped.add(pack)

    def _read(self, snapshot: Snapshot, pack: bytes) -> list[_Live]:
        """Return the first live entries of a pack."""
        runs: list[list[tuple[bytes, PackLocation]]] = []
        end = size_bytes = 0
        for name, place in islice(walk_entries(snapshot, pack), STEP_ENTRIES):
            if size_bytes >= STEP_BYTES or len(runs) >= STEP_SEEKS:
                break
            if not runs or place.offset - end > GAP_BYTES_MAX:
                runs.append([])
                end = place.offset
            runs[-1].append((name, place))
            size_bytes, end = size_bytes + place.end - end, place.end
        return [entry for run in runs for entry in self._read_run(pack, run)]

    def _read_run(self, pack: bytes, places: list[tuple[bytes, PackLocation]]) -> list[_Live]:
        start = places[0][1].offset
        span = self._read_span(pack, start, places[-1][1].end - start)
        entries: list[_Live] = []
        for name, place in places:
            image = span[place.offset - start : place.end - start]
            if not is_intact(image, place.checksum):
                image = self._payloads.read_image(place)
                if not is_intact(image, place.checksum):  # it stays until the audit reports it
                    path = self._payloads.pack_path(pack)
                    raise PayloadDamagedError(path, f"{name.hex()} is damaged")
            entries.append(_Live(name, place, image))
        return entries

    def _read_span(self, pack: bytes, start: int, size_bytes: int) -> memoryview:
        """Read entries and the garbage between them at once; nothing if there is a bad sector."""
        path = self._payloads.pack_path(pack)
        try:
            return memoryview(self._payloads.disk.read_range(path, start, size_bytes))
        except DiskError:
            return memoryview(b"")

    def _move(self, entries: list[_Live], txn: Transaction) -> None:
        for name, place, image in entries:
            txn.put_image(name, image, place.size_bytes, place.checksum)

    def _delete(self, packs: list[bytes]) -> None:
        for pack in packs:
            self._payloads.disk.unlink(self._payloads.pack_path(pack))
        self._payloads.disk.sync_folder(self._payloads.packs)
        _DELETED.reached()
