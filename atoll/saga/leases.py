"""Leases on rows, so that only one control process works on each.

Expiry is judged by the database's clock, the only one that all processes share.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import trio
from sqlalchemy import ColumnElement, Connection, Table, delete, update

from atoll.sql.clock import now_ms


@dataclass(frozen=True, slots=True)
class Leases:
    """One process's leases on the rows of a table.

    Attributes:
        table: has the columns `holder` and `held_until_ms`.
        holder: names this process. It survives a restart, which thus need not wait for expiry.
        duration_ms: how long a lease lasts unless it is renewed.
    """

    table: Table
    holder: str
    duration_ms: int

    def columns(self, connection: Connection) -> dict[str, object]:
        """Return the column values of a lease that starts now."""
        return {"holder": self.holder, "held_until_ms": now_ms(connection) + self.duration_ms}

    def is_available(self, connection: Connection) -> ColumnElement[bool]:
        """Return the condition for rows on which no other process has a valid lease."""
        row = self.table.c
        return row.holder.in_(("", self.holder)) | (row.held_until_ms < now_ms(connection))

    def acquire(self, connection: Connection, row: ColumnElement[bool]) -> bool:
        """Lease a row; return False if it is gone or another process holds it."""
        change = update(self.table).where(row, self.is_available(connection))
        return connection.execute(change.values(self.columns(connection))).rowcount > 0

    def renew(self, connection: Connection, *rows: ColumnElement[bool], **values: object) -> bool:
        """Extend our leases and store `values`; return False if we hold no matching row."""
        change = update(self.table).where(*rows, self.table.c.holder == self.holder)
        return connection.execute(change.values(values | self.columns(connection))).rowcount > 0

    def delete(self, connection: Connection, row: ColumnElement[bool]) -> bool:
        """Delete a row; return False if we no longer hold it."""
        is_ours = self.table.c.holder == self.holder
        return connection.execute(delete(self.table).where(row, is_ours)).rowcount > 0


class LeaseTimers:
    """Cancels code whose lease has expired, because another process may have taken it over.

    A process that was frozen, or cut off from the database, thus stops at its next checkpoint.
    Each time passed in is that before the transaction which took or renewed the lease.
    """

    def __init__(self, duration_s: float) -> None:
        self._duration_s = duration_s
        self._scopes: dict[str, trio.CancelScope] = {}

    @property
    def keys(self) -> list[str]:
        """The keys of the blocks that are running."""
        return list(self._scopes)

    @contextmanager
    def limit(self, key: str, started_s: float) -> Iterator[trio.CancelScope]:
        """Cancel the block when the lease of a key expires."""
        with trio.move_on_at(started_s + self._duration_s) as self._scopes[key]:
            try:
                yield self._scopes[key]
            finally:
                del self._scopes[key]

    def extend(self, keys: Iterable[str], started_s: float) -> None:
        """Record that the leases of some keys were renewed."""
        for scope in filter(None, map(self._scopes.get, keys)):
            scope.deadline = max(scope.deadline, started_s + self._duration_s)
