"""The table `due`: entries sorted by time, so that a pass reads only those that are due."""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import Any, Final, NamedTuple

from storage.model.checksum import has_valid_checksum, unpack
from storage.model.index import Snapshot
from storage.model.timestamp import HybridClock, milliseconds

TABLE: Final = "due"
ROW_PATIENCE_S: Final = 60
"""How long the writer of a record may take to have it listed."""


class DueKind(IntEnum):
    """What to do when the time has come."""

    EXPIRE = 1  # delete an object
    RECLAIM_OBJECT = 2  # forget a tombstone
    RECLAIM_ROW = 3  # forget a deleted row
    RECLAIM_PARTS = 4  # remove a deleted composite's parts, unless a manifest still names them
    LIST = 5  # check whether the names of a range are listed
    LIST_NAME = 6  # check whether one name is listed
    RECLAIM_TIER = 7  # remove a tier object, unless a record still points to it


class Due(NamedTuple):
    """One entry.

    Attributes:
        kind: see `DueKind`.
        subject: prefix and write id of an object, owner and name of a row, policy and number of a
            range, or prefix and timestamp of a write.
        names: the names that the entry is about.
    """

    key: bytes
    kind: int
    subject: bytes
    names: tuple[Any, ...]

    @property
    def time_s(self) -> int:
        """When it is due, in seconds since 1970."""
        return int.from_bytes(self.key[:8])


def due_key(time_s: int, kind: int, subject: bytes) -> bytes:
    """Return the key of an entry: time, kind, subject."""
    return time_s.to_bytes(8) + bytes([kind]) + subject


def owed_row_key(prefix: bytes, changed: bytes) -> bytes:
    """Return the key of a device's note that the row of a write may be missing.

    Args:
        prefix: the prefix of the keys of the object's records.
        changed: timestamp of the write.
    """
    at_s = milliseconds(changed) // 1000 + ROW_PATIENCE_S
    return due_key(at_s, DueKind.LIST_NAME, prefix + changed)


def last_owed_row_s(clock: HybridClock, now_ms: int) -> int:
    """Return when the notes of all writes so far are due, also those from a clock that is ahead."""
    return (max(now_ms, clock.latest_ms) + clock.margin_ms) // 1000 + ROW_PATIENCE_S


def read_due(snapshot: Snapshot, now_s: int, limit: int, start: bytes = b"") -> Iterator[Due]:
    """Walk the entries that are due by now, oldest first, from the key `start` on.

    A damaged entry is skipped, so that it does not block the others. Readers do not see expired
    objects in any case.
    """
    for key, value in snapshot.scan(TABLE, start):
        if not has_valid_checksum(key, value):
            continue
        if limit <= 0 or int.from_bytes(key[:8]) > now_s:
            return
        limit -= 1
        yield Due(key, key[8], key[9:], tuple(unpack(TABLE, key, value)))
