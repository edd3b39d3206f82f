"""How a deletion is marked as inferred, and the stored form of a device's trash, version 1.

A trashed payload stays where it was: in the index, in a pack or in its file. Only its record or
fragment entry moves, so one commit does it all. The keys are in the table `facts`:

    "te" ‖ payload name                        the entry
    "to" ‖ sequence number                     the payload name; orders the entries by age
    "tn" ‖ name hash ‖ kind ‖ payload name     nothing; finds the records of a name in any policy
    "tt"                                       the totals

The trash is only a safety net, so readers skip an entry that is damaged.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from storage.model.checksum import has_valid_checksum, pack, unpack
from storage.model.fragments import Fragment
from storage.model.index import Snapshot
from storage.model.mutation import DropFragments, TrashFragments, TrashObject, WithdrawObject
from storage.model.object import POLICY_SIZE_BYTES, ObjectRecord, State, decode_object

TABLE: Final = "facts"
ENTRY_VERSION: Final = 1
ENTRIES: Final = b"te"
ORDER: Final = b"to"
NAMES: Final = b"tn"
TOTALS: Final = b"tt"
WITHDRAWN: Final = b"w"
REPLACED: Final = b"r"
"""The two kinds of records: those that left nothing behind, and those that a tombstone replaced."""
PAGE: Final = 256
_INFERRED: Final = "x-atoll-inferred"


def to_trash(mutation: WithdrawObject | DropFragments) -> TrashObject | TrashFragments:
    """Return a deletion in the form that keeps its data. That needs the feature `trash`."""
    if isinstance(mutation, WithdrawObject):
        return TrashObject(*mutation)
    return TrashFragments(*mutation)


def inferred(write_id: bytes | None) -> dict[str, str]:
    """Return the system metadata of a tombstone that sends a write to the trash.

    Args:
        write_id: None if the name can have only one write.
    """
    return {_INFERRED: (write_id or b"").hex()}


def is_inferred(record: ObjectRecord) -> bool:
    """Return whether a record is a tombstone that no client asked for."""
    return _INFERRED in record.system and record.state == State.TOMBSTONE


def is_trashed_by(record: ObjectRecord, successor: ObjectRecord) -> bool:
    """Return whether the successor is an inferred deletion of exactly this write."""
    return is_inferred(successor) and successor.system[_INFERRED] in ("", record.write_id.hex())


class TrashEntry(NamedTuple):
    """A record with its payload, a fragment, or a file that had neither.

    Attributes:
        name: the name of the payload on its device.
        prefix: the prefix of the keys of its object's records.
        size_bytes: the size of the payload on this device.
        is_replaced: whether a tombstone took the place of the record.
        trashed_ms: the value of `TrashTotals.clock_ms` when it was added.
    """

    name: bytes
    prefix: bytes
    write_id: bytes
    size_bytes: int
    record: ObjectRecord | None = None
    fragment: Fragment | None = None
    is_replaced: bool = False
    sequence: int = 0
    trashed_ms: int = 0

    @property
    def policy(self) -> int:
        """The storage policy that it was in."""
        return int.from_bytes(self.prefix[:POLICY_SIZE_BYTES])

    @property
    def name_hash(self) -> bytes:
        """The hash of account, container and object."""
        return self.prefix[POLICY_SIZE_BYTES:]

    @property
    def name_key(self) -> bytes:
        """The key by which `entries_of_name` finds a record."""
        return NAMES + self.name_hash + (REPLACED if self.is_replaced else WITHDRAWN) + self.name


class TrashTotals(NamedTuple):
    """The state of a device's trash.

    Attributes:
        clock_ms: advances only while the disk process runs, so no wall clock can empty the trash.
        restored: how many records and fragments were ever restored.
        restored_s: the time of the last restore, in seconds since 1970.
    """

    size_bytes: int = 0
    last_sequence: int = 0
    clock_ms: int = 0
    restored: int = 0
    restored_s: int = 0


def order_key(sequence: int) -> bytes:
    """Return the key that orders an entry by age."""
    return ORDER + sequence.to_bytes(8)


def stored_pairs(entry: TrashEntry) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys and values that store an entry."""
    fields: dict[bytes, object] = {
        ENTRIES + entry.name: (ENTRY_VERSION, *entry),
        order_key(entry.sequence): entry.name,
    }
    if entry.record is not None:
        fields[entry.name_key] = None
    return ((key, pack(key, value)) for key, value in fields.items())


def read_totals(snapshot: Snapshot) -> TrashTotals:
    """Return the totals; zeros if they are damaged."""
    value = snapshot.get(TABLE, TOTALS)
    if value is None or not has_valid_checksum(TOTALS, value):
        return TrashTotals()
    return TrashTotals(*unpack(TABLE, TOTALS, value))


def read_entry(snapshot: Snapshot, name: bytes) -> TrashEntry | None:
    """Return the entry of a payload, if it is in the trash."""
    key = ENTRIES + name
    value = snapshot.get(TABLE, key)
    if value is None or not has_valid_checksum(key, value):
        return None
    version, *fields = unpack(TABLE, key, value)
    if version != ENTRY_VERSION:
        return None
    record, fragment = fields[4:6]
    fields[4:6] = record and decode_object(key, record), fragment and Fragment(*fragment)
    return TrashEntry(*fields)


def walk_trash(snapshot: Snapshot, after: int = 0) -> Iterator[TrashEntry]:
    """Yield the entries that follow a sequence number, oldest first."""
    pairs = _scan(snapshot, ORDER, order_key(after + 1))
    return _entries(snapshot, (unpack(TABLE, key, value) for key, value in pairs))


def entries_after(snapshot: Snapshot, after: int) -> list[TrashEntry]:
    """Return a page of `walk_trash`."""
    return list(islice(walk_trash(snapshot, after), PAGE))


def entries_of_name(snapshot: Snapshot, name_hash: bytes, after: bytes) -> list[TrashEntry]:
    """Return a page of a name's records, which begins after a `TrashEntry.name_key`."""
    prefix = NAMES + name_hash
    pairs = _scan(snapshot, prefix, max(prefix, after + b"\0"))
    return list(islice(_entries(snapshot, (key[len(prefix) + 1 :] for key, _ in pairs)), PAGE))


def entries_of_write(snapshot: Snapshot, payload_id: bytes) -> list[TrashEntry]:
    """Return the entries of one payload and of its fragments."""
    return list(walk_by_name(snapshot, payload_id))


def walk_by_name(snapshot: Snapshot, prefix: bytes = b"") -> Iterator[TrashEntry]:
    """Yield the entries whose payload names have a prefix. This needs none of their other keys."""
    pairs = _scan(snapshot, ENTRIES + prefix, ENTRIES + prefix)
    return _entries(snapshot, (key[len(ENTRIES) :] for key, _ in pairs))


def _entries(snapshot: Snapshot, names: Iterable[bytes]) -> Iterator[TrashEntry]:
    return filter(None, (read_entry(snapshot, name) for name in names))


def _scan(snapshot: Snapshot, prefix: bytes, start: bytes) -> Iterator[tuple[bytes, bytes]]:
    for key, value in snapshot.scan(TABLE, start):
        if has_valid_checksum(key, value):
            if not key.startswith(prefix):
                return
            yield key, value
