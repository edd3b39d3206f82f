"""The interface of a device's index: sorted tables, snapshots, atomic durable batches.

LMDB does its own I/O, so the index has its own interface beside `atoll.world.Disk`. The
implementations are LMDB (`lmdb_index`) and memory, with and without faults (`memory_index`).

Absence is proven, never assumed. LMDB has no page checksums, so a flipped bit in a key or in a
branch page could make a record vanish without a trace. If a key is not found, `prove_absent` checks
its two neighbours. A damaged key fails its checksum. A damaged branch leads to a leaf whose keys
do not enclose the key that was looked up. `walk` and `walk_back` check both ends of what they
return in the same way.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from storage.model.checksum import DamagedError, DisorderError, has_valid_checksum, verified_body

KEY_SIZE_BYTES_MAX = 511

TABLES = (
    "objects",  # policy, name hash, inverse timestamp -> object record
    "inline",  # write id -> small payload
    "rows",  # collection id, name -> listing row
    "containers",  # name hash -> container record
    "accounts",  # name hash -> account record
    "counters",  # collection id -> counters and digest of its rows
    "digests",  # policy, range -> digest of the records kept
    "outbox",  # destination, source -> what is owed to another device
    "due",  # time, kind, key -> what to do then
    "ledger",  # what was verified, and when
    "events",  # number -> event of an object that must be delivered
    "fragments",  # policy, name hash, write id, index -> fragment of an erasure coded payload
    "fragment_debts",  # policy, name hash, write id -> fragments that must be checked
    "promises",  # name -> ballot of the last round of agreement on it
    "facts",  # the device's own: greatest timestamp, schema
)

LATER_TABLES = ("events", "fragments", "fragment_debts", "promises")
"""Tables that an index from an older program may lack; its writer creates them."""


class IndexFailedError(Exception):
    """The index is unusable. The device has to be failed, and then refilled from its peers."""


class IndexCorruptedError(IndexFailedError):
    """The structure of the index itself is damaged; a retry cannot help."""


class IndexInDoubtError(IndexFailedError):
    """A commit may take effect although it failed, so its writes must not be refused."""


class IndexFullError(Exception):
    """The map, or the disk that holds it, has no room for this batch; none of it was written."""


class Snapshot(Protocol):
    """A consistent view. It must be closed before the next await."""

    def get(self, table: str, key: bytes) -> bytes | None:
        """Return the value stored under a key."""

    def seek(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the first key at or after the one given, with its value."""

    def seek_before(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the last key before the one given, with its value."""

    def scan(self, table: str, start: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Walk keys and values upwards from the first key at or after the start."""

    def scan_back(self, table: str, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Walk keys and values downwards from the last key before the end."""


class Batch(Snapshot, Protocol):
    """A write transaction that sees its own changes."""

    def put(self, table: str, key: bytes, value: bytes) -> None:
        """Store a value, replacing the one there was."""

    def delete(self, table: str, key: bytes) -> bool:
        """Remove a key; tell whether it was there."""


class Index(Protocol):
    """Sorted tables on one device."""

    def snapshot(self, is_cold: bool = False) -> AbstractContextManager[Snapshot]:
        """Open a view. It must be closed before the next await.

        Args:
            is_cold: a hint that its values are probably not in memory.
        """

    def batch(self) -> AbstractContextManager[Batch]:
        """Open the only write transaction. Leaving the context without an error commits it durably.

        Raises:
            IndexFullError: at the commit or before: there is no room; nothing was written.
            IndexFailedError: at the commit or before: the outcome is unknown.
        """

    def is_nearly_full(self) -> bool:
        """Tell whether only the space that is reserved for deletions is left."""

    def keep_snapshots(self, *, wanted: bool) -> None:
        """Have reads avoid writing to the disk, at the expense of commits; call it regularly."""

    def is_half_full(self) -> bool:
        """Tell whether the index ever took half of its maximum size, even if that is free now."""

    def is_detached(self) -> bool:
        """Return whether its path leads to other files than it has open, as after a remount."""

    def commits(self) -> int:
        """Return the number of the last commit. It grows with each; the last may be under way."""

    def measure(self) -> dict[str, int]:
        """Return facts for operators: entries per table, used and free pages."""

    def read_ahead(self) -> None:
        """Read some of the index that is not in memory yet, for callers that will need it all."""

    def reader_check(self) -> int:
        """Release snapshots that dead processes left open; return how many."""

    def close(self) -> None:
        """Close the index. All snapshots and batches must have ended."""


class OpenIndex(Protocol):
    """Opens the index in a folder: LMDB, or its replacement in the simulation."""

    def __call__(
        self, folder: Path, /, *, map_size_bytes: int, writable: bool, create: bool
    ) -> Index:
        """Open the index.

        Args:
            map_size_bytes: from the device's description; the same for every process.
            writable: only for the disk process.
            create: whether to create missing tables.

        Raises:
            IndexFailedError: it cannot be opened.
            IndexFullError: there is no space to replay its journal.
        """


def prove_absent(snapshot: Snapshot, table: str, key: bytes, prefix: bytes | None = None) -> None:
    """Check that a key which was not found is really absent.

    Args:
        snapshot: in which it was not found.
        prefix: if given, check that no key with this prefix exists at or after `key`.

    Raises:
        DamagedError: the place where the key would be is damaged.
    """
    after = snapshot.seek(table, key)
    check_neighbours(snapshot, table, key, after)
    if prefix is None and after is not None and after[0] == key:
        raise DamagedError(table, key, "found on a second look")


def check_neighbours(
    snapshot: Snapshot, table: str, key: bytes, after: tuple[bytes, bytes] | None
) -> None:
    """Do `prove_absent` for a caller whose seek has just returned the next entry."""
    before = snapshot.seek_before(table, key)
    if after is not None and (after[0] < key or not has_valid_checksum(*after)):
        raise DamagedError(table, key, "the next entry is damaged")
    if before is not None and (before[0] >= key or not has_valid_checksum(*before)):
        raise DamagedError(table, key, "the entry before is damaged")


def walk(
    snapshot: Snapshot, table: str, start: bytes, prefix: bytes
) -> Iterator[tuple[bytes, bytes]]:
    """Walk keys and verified bodies upwards from `start`, while keys begin with `prefix`.

    Raises:
        DamagedError: an entry, or the proof that there are no others, failed its check.
    """
    last = snapshot.seek_before(table, start) if start else None
    if last is not None:
        if not has_valid_checksum(*last):
            raise DamagedError(table, start, "the entry before is damaged")
        if last[0] >= start:
            raise DisorderError(table, start, "the entry before comes after it")
    bound = start
    for key, value in snapshot.scan(table, start):
        body = verified_body(table, key, value)
        if key < bound:
            raise DisorderError(table, key, "keys are out of order")
        if not key.startswith(prefix):
            return
        yield key, body
        bound = key + b"\0"


def walk_back(
    snapshot: Snapshot, table: str, end: bytes, prefix: bytes
) -> Iterator[tuple[bytes, bytes]]:
    """Walk keys and verified bodies downwards from before `end`; see `walk`.

    Raises:
        DamagedError: an entry, or the proof that there are no others, failed its check.
    """
    last = snapshot.seek(table, end)
    if last is not None:
        if not has_valid_checksum(*last):
            raise DamagedError(table, end, "the entry after is damaged")
        if last[0] < end:
            raise DisorderError(table, end, "the entry after comes before it")
    bound = end
    for key, value in snapshot.scan_back(table, end):
        body = verified_body(table, key, value)
        if key >= bound:
            raise DisorderError(table, key, "keys are out of order")
        if not key.startswith(prefix):
            return
        yield key, body
        bound = key


def lookup(snapshot: Snapshot, table: str, key: bytes) -> bytes | None:
    """Return the verified body under a key, or None if there is none.

    Raises:
        DamagedError: the value, or the proof of its absence, failed its check.
    """
    value = snapshot.get(table, key)
    if value is None:
        prove_absent(snapshot, table, key)
        return None
    return verified_body(table, key, value)
