"""What the index stores about pack files.

The entries are in the table `facts`, so that an index of an earlier release opens unchanged:

    "pn" ‖ name             the place of a payload
    "pe" ‖ pack ‖ offset    the name of a live entry
    "ps" ‖ pack             the size, live bytes and holes of a pack
    "pg" ‖ level ‖ pack     nothing; orders the packs by their live share
    "pt"                    the totals of all packs
    "pq" ‖ name             a payload that waits for `storage.writer.conversion`
    "pc"                    the cursor of the conversion

Functions raise DamagedError if an entry fails its check.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from storage.device.pack_format import PACK_ID_BYTES, PackLocation
from storage.model import checksum
from storage.model.index import Batch, Snapshot, walk
from storage.model.tuples import tuple_of

TABLE: Final = "facts"
NAMES: Final = b"pn"
_ENTRIES: Final = b"pe"
_STATES: Final = b"ps"
_LEVELS: Final = b"pg"
_TOTALS: Final = b"pt"
QUEUE: Final = b"pq"
CURSOR: Final = b"pc"
PREFIXES: Final = (NAMES, _ENTRIES, _STATES, _LEVELS, _TOTALS, QUEUE, CURSOR)
LEVEL_MAX: Final = 32


class PackState(NamedTuple):
    """The size of a pack, how much of it is in use, and how much was returned as holes."""

    size_bytes: int = 0
    live_bytes: int = 0
    hole_bytes: int = 0

    @property
    def held_bytes(self) -> int:
        """The space that it takes."""
        return self.size_bytes - self.hole_bytes

    @property
    def level(self) -> int:
        """The live share in parts of `LEVEL_MAX`, rounded up: only an unused pack has 0."""
        return -(-max(0, self.live_bytes) * LEVEL_MAX // max(1, self.held_bytes, self.live_bytes))


class Totals(NamedTuple):
    """The sums over all packs, without holes, and the greatest ID that a pack ever had."""

    size_bytes: int = 0
    live_bytes: int = 0
    newest: bytes = b""

    @property
    def garbage_bytes(self) -> int:
        """The most that compaction could free."""
        return max(0, self.size_bytes - self.live_bytes)


def find_place(snapshot: Snapshot, name: bytes) -> PackLocation | None:
    """Return the place of a payload, if it is packed. Its absence is not proven."""
    key = NAMES + name
    value = snapshot.get(TABLE, key)
    return None if value is None else tuple_of(PackLocation, checksum.unpack(TABLE, key, value))


def read_state(snapshot: Snapshot, pack: bytes) -> PackState:
    """Return the state of a pack; zeros for an unknown one."""
    key = _STATES + pack
    value = snapshot.get(TABLE, key)
    return PackState() if value is None else tuple_of(PackState, checksum.unpack(TABLE, key, value))


def read_totals(snapshot: Snapshot) -> Totals:
    """Return the totals; zeros if they are damaged, because no data depends on them."""
    value = snapshot.get(TABLE, _TOTALS)
    if value is None or not checksum.has_valid_checksum(_TOTALS, value):
        return Totals()
    return tuple_of(Totals, checksum.unpack_body(value[checksum.CHECKSUM_SIZE_BYTES :]))


def walk_packs(snapshot: Snapshot, start: bytes = b"") -> Iterator[tuple[bytes, PackState]]:
    """Yield the packs from an ID on, oldest first."""
    for key, body in walk(snapshot, TABLE, _STATES + start, _STATES):
        yield key[-PACK_ID_BYTES:], tuple_of(PackState, checksum.unpack_body(body))


def walk_sparse_packs(snapshot: Snapshot, level_max: int) -> Iterator[bytes]:
    """Yield the packs up to a `PackState.level`, emptiest first."""
    for key, _ in walk(snapshot, TABLE, _LEVELS, _LEVELS):
        if key[len(_LEVELS)] > level_max:
            return
        yield key[-PACK_ID_BYTES:]


def walk_entries(
    snapshot: Snapshot, pack: bytes, offset: int = 0
) -> Iterator[tuple[bytes, PackLocation]]:
    """Yield the names and places of a pack's live entries from an offset on, in disk order."""
    for key, body in walk(snapshot, TABLE, _entry_key(pack, offset), _ENTRIES + pack):
        name = checksum.unpack_body(body)
        place = find_place(snapshot, name)
        if place is None or _entry_key(place.pack, place.offset) != key:
            raise checksum.DamagedError(TABLE, key, "the place of a pack's entry is missing")
        yield name, place


def _entry_key(pack: bytes, offset: int) -> bytes:
    return _ENTRIES + pack + offset.to_bytes(4)


def _level_key(pack: bytes, state: PackState) -> bytes:
    return _LEVELS + bytes([state.level]) + pack


class PackUpdates:
    """Changes places in one transaction, and keeps the other entries consistent with them.

    Attributes:
        has_removed: whether an entry became garbage.
        has_queued: whether a payload was queued.
        orphaned_bytes: after `finish`, how much the packs grew beyond the added entries.
    """

    def __init__(self, batch: Batch) -> None:
        self._batch = batch
        self._states: dict[bytes, PackState] = {}
        self._forgotten: set[bytes] = set()
        self.has_removed = False
        self.has_queued = False
        self.orphaned_bytes = 0

    def add(self, name: bytes, place: PackLocation) -> None:
        """Store the place of a payload; an earlier entry of it becomes garbage."""
        self.remove(name)
        self._change(place.pack, place.end, place.entry_bytes)
        self.orphaned_bytes -= place.entry_bytes
        self._put(NAMES + name, place)
        self._put(_entry_key(place.pack, place.offset), name)

    def remove(self, name: bytes) -> PackLocation | None:
        """Turn the entry of a payload into garbage; return its place, if it had one."""
        place = find_place(self._batch, name)
        if place is not None:
            self._change(place.pack, 0, -place.entry_bytes)
            self._batch.delete(TABLE, NAMES + name)
            self._batch.delete(TABLE, _entry_key(place.pack, place.offset))
            self.has_removed = True
        return place

    def resize(self, pack: bytes, size_bytes: int) -> None:
        """Record that a pack has at least this size."""
        self._change(pack, size_bytes, 0)

    def set_holes(self, pack: bytes, hole_bytes: int) -> None:
        """Record the total size of a pack's holes."""
        self._states[pack] = self._state(pack)._replace(hole_bytes=hole_bytes)

    def forget(self, pack: bytes) -> None:
        """Remove a pack whose file was deleted."""
        self._states[pack] = PackState()
        self._forgotten.add(pack)

    def enqueue(self, name: bytes, details: bytes | dict[str, str]) -> None:
        """Queue a payload file with its checksum, or an inline payload with its description."""
        self._put(QUEUE + name, details)
        self.has_queued = True

    def dequeue(self, name: bytes) -> bool:
        """Remove a payload from the queue; return whether it was there."""
        return self._batch.delete(TABLE, QUEUE + name)

    def finish(self) -> None:
        """Write the states and totals."""
        if not self._states:
            return
        size_bytes, live_bytes, newest = read_totals(self._batch)
        for pack, new in self._states.items():
            old = read_state(self._batch, pack)
            size_bytes += new.held_bytes - old.held_bytes
            live_bytes += new.live_bytes - old.live_bytes
            if pack in self._forgotten:
                self._batch.delete(TABLE, _level_key(pack, old))
                self._batch.delete(TABLE, _STATES + pack)
                continue
            self.orphaned_bytes += new.size_bytes - old.size_bytes
            self._put(_STATES + pack, new)
            if new.level != old.level or not old.size_bytes:
                self._batch.delete(TABLE, _level_key(pack, old))
                self._put(_level_key(pack, new), None)
        self._put(_TOTALS, (size_bytes, live_bytes, max([newest, *self._states])))

    def _change(self, pack: bytes, size_bytes_min: int, added_bytes: int) -> None:
        size_bytes, live_bytes, hole_bytes = self._state(pack)
        size_bytes = max(size_bytes, size_bytes_min)
        self._states[pack] = PackState(size_bytes, live_bytes + added_bytes, hole_bytes)

    def _state(self, pack: bytes) -> PackState:
        return self._states.get(pack) or read_state(self._batch, pack)

    def _put(self, key: bytes, fields: object) -> None:
        self._batch.put(TABLE, key, checksum.pack(key, fields))
