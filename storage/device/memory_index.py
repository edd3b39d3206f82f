"""Implements the index in memory, for tests and the simulation, with and without faults."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator

from storage.model.index import TABLES, IndexFailedError


class Table:
    """A dictionary with a sorted list of its keys."""

    def __init__(self) -> None:
        self.keys: list[bytes] = []
        self.values: dict[bytes, bytes] = {}

    def copy(self) -> Table:
        """Return an independent copy."""
        other = Table()
        other.keys, other.values = list(self.keys), dict(self.values)
        return other

    def entry(self, position: int) -> tuple[bytes, bytes] | None:
        """Return the key at a position with its value; None if there is no such position."""
        if not 0 <= position < len(self.keys):
            return None
        key = self.keys[position]
        return key, self.values[key]

    def put(self, key: bytes, value: bytes) -> None:
        """Store a value."""
        if key not in self.values:
            insort(self.keys, key)
        self.values[key] = value

    def delete(self, key: bytes) -> bool:
        """Remove a key; return whether it was there."""
        if key not in self.values:
            return False
        del self.values[key]
        del self.keys[bisect_left(self.keys, key)]
        return True


class MemorySnapshot:
    """A view. It stays valid because its user does not await, so nothing is written meanwhile."""

    def __init__(self, tables: dict[str, Table]) -> None:
        self._tables = tables

    def __enter__(self) -> MemorySnapshot:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        return

    def get(self, table: str, key: bytes) -> bytes | None:
        """Return the value stored under a key."""
        return self._tables[table].values.get(key)

    def seek(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the first key at or after the one given, with its value."""
        rows = self._tables[table]
        return rows.entry(bisect_left(rows.keys, key))

    def seek_before(self, table: str, key: bytes) -> tuple[bytes, bytes] | None:
        """Return the last key before the one given, with its value."""
        rows = self._tables[table]
        return rows.entry(bisect_left(rows.keys, key) - 1)

    def scan(self, table: str, start: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Walk keys and values upwards."""
        rows = self._tables[table]
        for key in rows.keys[bisect_left(rows.keys, start) :]:
            yield key, rows.values[key]

    def scan_back(self, table: str, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Walk keys and values downwards."""
        rows = self._tables[table]
        for key in rows.keys[: bisect_left(rows.keys, end)][::-1]:
            yield key, rows.values[key]


class MemoryBatch(MemorySnapshot):
    """A write transaction with an undo log."""

    def __init__(self, index: MemoryIndex) -> None:
        super().__init__(index.tables)
        self._index = index
        self._undo: list[tuple[str, bytes, bytes | None]] = []

    def __enter__(self) -> MemoryBatch:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error is not None:
            self._roll_back()
            return
        try:
            self._index.before_commit()
        except BaseException:
            self._roll_back()
            raise
        self._index.transactions += 1
        self._index.after_commit()

    def _roll_back(self) -> None:
        for table, key, value in reversed(self._undo):
            if value is None:
                self._tables[table].delete(key)
            else:
                self._tables[table].put(key, value)

    def put(self, table: str, key: bytes, value: bytes) -> None:
        """Store a value."""
        self._undo.append((table, key, self.get(table, key)))
        self._tables[table].put(key, value)

    def delete(self, table: str, key: bytes) -> bool:
        """Remove a key."""
        self._undo.append((table, key, self.get(table, key)))
        return self._tables[table].delete(key)


def _no_fault() -> None:
    return


class MemoryIndex:
    """Sorted tables in memory. Committed data survives a simulated crash, other data does not.

    Args:
        before_commit: to inject a fault: raises to abort the batch, like a failing disk.
        after_commit: to inject a fault: raises when the batch is durable, but not yet answered.
    """

    def __init__(
        self,
        before_commit: Callable[[], None] = _no_fault,
        after_commit: Callable[[], None] = _no_fault,
    ) -> None:
        self.tables = {table: Table() for table in TABLES}
        self.before_commit = before_commit
        self.after_commit = after_commit
        self.transactions = 0
        self.failed = False

    def copy(self) -> MemoryIndex:
        """Return a copy of the present state, without the faults."""
        other = MemoryIndex()
        other.tables = {name: table.copy() for name, table in self.tables.items()}
        other.transactions = self.transactions
        return other

    def snapshot(self, is_cold: bool = False) -> MemorySnapshot:
        """Open a view."""
        self._check()
        return MemorySnapshot(self.tables)

    def batch(self) -> MemoryBatch:
        """Open the write transaction."""
        self._check()
        return MemoryBatch(self)

    def _check(self) -> None:
        if self.failed:
            raise IndexFailedError("the index was failed")

    def is_nearly_full(self) -> bool:
        """Return False: there is always room."""
        return False

    def keep_snapshots(self, *, wanted: bool) -> None:
        """Do nothing, because reads write nothing here."""

    def is_half_full(self) -> bool:
        """Return False: there is always room."""
        return False

    def is_detached(self) -> bool:
        """Return False: it has no files."""
        return False

    def commits(self) -> int:
        """Return the number of commits."""
        return self.transactions

    def measure(self) -> dict[str, int]:
        """Return the number of entries per table."""
        return {table: len(rows.keys) for table, rows in self.tables.items()}

    def read_ahead(self) -> None:
        """Do nothing, as everything is in memory."""

    def reader_check(self) -> int:
        """Return 0, as readers leave nothing behind."""
        return 0

    def close(self) -> None:
        """Do nothing, as nothing is open."""
