"""Leases on rows, so that only one control process works on each.

Expiry is judged by the database's clock, the only one that all processes share.
"""

from __future__ import annotations

from dataclasses import dataclass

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
