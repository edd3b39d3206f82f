"""Frees the space of deleted entries, with holes or by copying the live ones to another pack."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from atoll.branch import Branch
from atoll.buffers import allocate
from atoll.log import get_logger
from atoll.world import DiskError, DiskFullError
from storage.device.pack_appender import PackAppender
from storage.device.pack_format import Place
from storage.device.pack_index import read_state, walk_entries, walk_sparse_packs
from storage.device.payload import PayloadDamagedError, PayloadFolder, is_intact
from storage.device.transaction import Transaction
from storage.model.index import Index, Snapshot
from storage.model.seal import DamagedError
from storage.writer.pack_holes import punch_holes

BUSY_LEVEL: Final = 16
QUIET_LEVEL: Final = 29
URGENT_LEVEL: Final = 31
"""Packs are compacted up to these values of `PackState.level`: from 50, 9 and 3 % of garbage."""
STEP_BYTES: Final = 4 * 1024 * 1024
STEP_ENTRIES: Final = 512
STEP_PACKS: Final = 8
"""Writes wait for a step, so these limits bound their delay."""
_MOVED: Final = Branch("packs: compaction moved live entries")
_DELETED: Final = Branch("packs: an unused pack was deleted")
log = get_logger()

Transact = Callable[[Callable[[Transaction], object]], None]
"""Runs a function in a transaction of the device's writer, and commits."""


class _Live(NamedTuple):
    name: bytes
    place: Place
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
        """Work on the emptiest pack up to a level; return whether there was one. Blocks."""
        appender = self._appender
        if appender.sizes:  # a pack with deferred fragments looks emptier than it is
            self._transact(lambda _: None)
        filling = appender.pack if level_max <= BUSY_LEVEL else b""
        with self._index.snapshot() as snapshot:
            sparse = walk_sparse_packs(snapshot, level_max)
            usable = (one for one in sparse if one not in self.skipped and one != filling)
            packs = list(islice(usable, STEP_PACKS))
            holes = self._punch(snapshot, packs)
        if holes:
            self._transact(partial(_record_holes, holes))
        elif packs:
            self._copy(packs[0])
        return bool(packs)

    def _punch(self, snapshot: Snapshot, packs: list[bytes]) -> list[tuple[bytes, int]]:
        """Punch holes until a pack needs copying; return the packs and the size of their holes."""
        holes: list[tuple[bytes, int]] = []
        freed_bytes = 0
        with suppress(DamagedError, DiskError, FileNotFoundError):  # `_copy` tries, and reports it
            for pack in packs:
                if pack == self._appender.pack:
                    self._appender.close()
                if pack in self._copying:
                    break
                hole_bytes = punch_holes(snapshot, self._payloads, pack)
                if hole_bytes:
                    holes.append((pack, hole_bytes))
                    freed_bytes += hole_bytes - read_state(snapshot, pack).hole_bytes
                if not hole_bytes or freed_bytes >= STEP_BYTES:
                    break
        return holes

    def _copy(self, pack: bytes) -> None:
        """Move some entries of a closed pack, or delete it if it has none."""
        with self._index.snapshot() as snapshot:
            try:
                live_bytes = read_state(snapshot, pack).live_bytes
                entries = self._read(snapshot, pack)
            except (DamagedError, DiskError, FileNotFoundError, PayloadDamagedError) as error:
                self._skip(pack, str(error))
                return
        if entries:
            if not self._make_room(live_bytes):
                raise DiskFullError("compact", self._payloads.pack_path(pack), "no space left")
            self._transact(partial(self._move, entries))
            self.moved_bytes += sum(one.place.entry_bytes for one in entries)
            self._copying.add(pack)
            _MOVED.reached()
        elif live_bytes:
            self._skip(pack, "the index lacks some of its entries")
        else:
            self._delete(pack)

    def _skip(self, pack: bytes, reason: str) -> None:
        path = self._payloads.pack_path(pack)
        log.warning("pack cannot be compacted", path=str(path), reason=reason)
        self.skipped.add(pack)

    def _read(self, snapshot: Snapshot, pack: bytes) -> list[_Live]:
        """Return the first live entries of a pack."""
        places: list[tuple[bytes, Place]] = []
        for name, place in islice(walk_entries(snapshot, pack), STEP_ENTRIES):
            if places and place.end - places[0][1].offset > STEP_BYTES:
                break
            places.append((name, place))
        if not places:
            return []
        start = places[0][1].offset
        span = self._read_span(pack, start, places[-1][1].end - start)
        entries: list[_Live] = []
        for name, place in places:
            image = span[place.offset - start : place.end - start]
            if not is_intact(image, place.seal):
                image = self._payloads.read_image(place)
                if not is_intact(image, place.seal):  # it stays until the audit reports it
                    path = self._payloads.pack_path(pack)
                    raise PayloadDamagedError(path, f"{name.hex()} is damaged")
            entries.append(_Live(name, place, image))
        return entries

    def _read_span(self, pack: bytes, start: int, size_bytes: int) -> memoryview:
        """Read entries and the garbage between them at once; nothing if there is a bad sector."""
        span = allocate(size_bytes)
        with closing(self._payloads.disk.open(self._payloads.pack_path(pack))) as file:
            try:
                return span[: file.read_into(span, start)]
            except DiskError:
                return span[:0]

    def _move(self, entries: list[_Live], txn: Transaction) -> None:
        for name, place, image in entries:
            txn.put_image(name, image, place.size_bytes, place.seal)

    def _delete(self, pack: bytes) -> None:
        self._payloads.disk.unlink(self._payloads.pack_path(pack))
        self._payloads.disk.sync_folder(self._payloads.packs)
        self._transact(lambda txn: txn.packs.forget(pack))
        self._copying.discard(pack)
        self.deleted += 1
        _DELETED.reached()


def _record_holes(holes: list[tuple[bytes, int]], txn: Transaction) -> None:
    for pack, hole_bytes in holes:
        txn.packs.set_holes(pack, hole_bytes)
