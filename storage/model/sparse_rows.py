"""Scans of listing rows that skip deleted ones without decoding them.

A *sparse* scan returns all living rows and a sample of the deleted ones. The sample lets a walk see
that it has passed its bound, and lets a page limit its work.

The checksums of skipped rows are not verified. To hide a living row, damage would have to give it
both the size and the fields of a deleted one. The order of all keys is checked, which finds wrong
pages.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from storage.model.checksum import pack
from storage.model.index import Snapshot
from storage.model.row import Row
from storage.model.timestamp import ZERO

SAMPLE_INTERVAL = 512
_DELETED: Final = pack(b"", Row(ZERO, deleted=True, objects=0))
_FIELDS_OFFSET: Final = _DELETED.rindex(ZERO) + len(ZERO)
_DELETED_FIELDS: Final = frozenset(
    pack(b"", Row(ZERO, deleted=True, objects=0, policy=policy))[_FIELDS_OFFSET:]
    for policy in range(256)
)
Entries = Iterator[tuple[bytes, bytes]]


class SparseSnapshot:
    """A view of the table of rows whose scans are sparse; see `Snapshot`."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot

    def get(self, table: str, key: bytes) -> bytes | None:
        """Return the value stored under a key."""
        return self._snapshot.get(table, key)

    def seek(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the first entry at or after a key."""
        return self._snapshot.seek(table, key)

    def seek_before(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the last entry before a key."""
        return self._snapshot.seek_before(table, key)

    def scan(self, table: str, start: bytes) -> Entries:
        """Walk upwards."""
        return _sparse(self._snapshot.scan(table, start), False)

    def scan_back(self, table: str, end: bytes) -> Entries:
        """Walk downwards."""
        return _sparse(self._snapshot.scan_back(table, end), True)


def _sparse(entries: Entries, backwards: bool) -> Entries:
    """Skip deleted rows, in runs that grow, so that a short walk does not read far past its end."""
    interval = 1
    for last in entries:
        yield last
        while last[1][_FIELDS_OFFSET:] in _DELETED_FIELDS:
            interval = min(16 * interval, SAMPLE_INTERVAL)
            run = list(chain(last, chain.from_iterable(islice(entries, interval))))
            keys, values = run[::2], run[1::2]
            if len(keys) == 1:
                return
            is_ordered = keys == sorted(keys, reverse=backwards)  # else the walk finds the damage
            if not (is_ordered and _have_equal_fields(values)):
                for at in range(1, len(keys) - 1):
                    if not is_ordered or values[at][_FIELDS_OFFSET:] not in _DELETED_FIELDS:
                        yield keys[at], values[at]
            last = keys[-1], values[-1]
            yield last


def _have_equal_fields(values: list[bytes]) -> bool:
    """Return whether rows differ only in checksums and timestamps, without a loop over them."""
    joined, size, count = b"".join(values), len(values[0]), len(values)
    return len(joined) == size * count and all(
        joined[at::size] == joined[at : at + 1] * count for at in range(_FIELDS_OFFSET, size)
    )
