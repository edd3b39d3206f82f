"""What a service gets when an older copy of its tables is restored on purpose.

Tables can go back in time, but revocations, guests and stored data cannot. Before the older tables
are used, each service's `after_restore` therefore corrects them from the newest ones, and reports
the differences that remain. It changes nothing outside of the restored tables.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Any, TypeAlias, TypeVar, TypeVarTuple

from sqlalchemy import Connection, Engine, Table, delete, insert, select, update

from atoll.json_types import Json
from atoll.sql import Database
from atoll.sql.transaction import SYSTEM
from atoll.world import World, wall_ms

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")
Key: TypeAlias = tuple[Any, ...]
"""The values of a row's primary key."""


class Fate(StrEnum):
    """What the restore means for a resource."""

    REVOKED = "stays revoked"
    TABLES = "only in the tables"
    HOSTS = "only on the hosts"
    STORE = "only in the store"
    LOST = "no longer exists"
    CHANGED = "changed since"


@dataclass(frozen=True, slots=True)
class Difference:
    """One line of a restore's report.

    Attributes:
        kind: such as "volume".
        advice: its state now, and what the operator can do.
    """

    kind: str
    id: str
    name: str
    fate: Fate
    advice: str


def differences(
    kind: str, rows: Iterable[Mapping[str, Any]], fate: Fate, advice: str
) -> list[Difference]:
    """Return a difference for each row. `advice` may name the row's columns, as in "{host}"."""
    return [
        Difference(kind, row["id"], row.get("name") or "", fate, advice.format_map(row))
        for row in rows
    ]


@dataclass(frozen=True, slots=True)
class Merge:
    """A writing transaction on the restored tables, beside a snapshot of the newest ones."""

    restored: Connection
    newest: Connection
    world: World

    def transaction(self, kind: Callable[..., T], **fields: object) -> T:
        """Return the service's kind of `Transaction` on the restored tables, for `SYSTEM`."""
        random, now_ms = self.world.random, wall_ms(self.world.clock)
        return kind(connection=self.restored, random=random, now_ms=now_ms, caller=SYSTEM, **fields)

    def restored_rows(self, table: Table) -> dict[Key, Json]:
        """Return the restored rows of a table."""
        return _rows(self.restored, table)

    def newest_rows(self, table: Table) -> dict[Key, Json]:
        """Return the newest rows of a table."""
        return _rows(self.newest, table)

    def created(self, table: Table) -> list[Json]:
        """Return the rows that only the newest table has."""
        return _missing(self.newest_rows(table), self.restored_rows(table))

    def deleted(self, table: Table) -> list[Json]:
        """Return the rows that only the restored table has."""
        return _missing(self.restored_rows(table), self.newest_rows(table))

    def keep_deletions(self, table: Table) -> list[Json]:
        """Delete the restored rows that the newest table lacks, and return them."""
        rows = self.deleted(table)
        for row in rows:
            self.restored.execute(delete(table).filter_by(**_key(table, row)))
        return rows

    def keep_columns(
        self, table: Table, *names: str, where: Callable[[Json], object] = bool
    ) -> list[Json]:
        """Copy columns from the newest rows that meet a condition; return those that differed."""
        newest, changed = self.newest_rows(table), []
        for key, row in self.restored_rows(table).items():
            values = {name: newest[key][name] for name in names} if key in newest else {}
            if row | values != row and where(newest[key]):
                self.restored.execute(update(table).filter_by(**_key(table, row)).values(values))
                changed.append(newest[key])
        return changed

    def keep_rows(self, table: Table, where: Callable[[Json], object] = bool) -> None:
        """Replace the rows that meet a condition with the newest ones that do.

        No other table may refer to the replaced rows. A row is skipped if it refers to one that the
        restored tables lack.
        """
        rows = {key: row for key, row in self.newest_rows(table).items() if where(row)}
        for reference in table.foreign_keys:
            targets = {None, *self.restored.scalars(select(reference.column))}
            rows = {key: row for key, row in rows.items() if row[reference.parent.name] in targets}
        for key, row in self.restored_rows(table).items():
            if key in rows or where(row):
                self.restored.execute(delete(table).filter_by(**_key(table, row)))
        if rows:
            self.restored.execute(insert(table), list(rows.values()))


@dataclass(frozen=True, slots=True, kw_only=True)
class Restoration:
    """The context of one service's `after_restore`. Later services go first.

    Attributes:
        data: the data folder of the node, whose store is running.
        restored: the service's restored tables.
        newest: reads the service's newest tables.
        revives_access: whether the operator asked for revoked users, keys and roles to come back.
        in_use: shared by all services. Each adds the ids of its resources that use other
            services, and of what they use, which is kept even if it is newer than the copy.
    """

    data: Path
    world: World
    restored: Database
    newest: Engine
    revives_access: bool = False
    in_use: set[str] = field(default_factory=set)

    async def merge(
        self, function: Callable[[Merge, *Arguments], Sequence[T]], *arguments: *Arguments
    ) -> Sequence[T]:
        """Run a function on both versions of the tables, and commit its changes."""

        def run(connection: Connection) -> Sequence[T]:
            with self.newest.begin() as newest:
                return function(Merge(connection, newest, self.world), *arguments)

        return await self.restored.write(run)


def _key(table: Table, row: Mapping[str, Any]) -> Json:
    return {column.name: row[column.name] for column in table.primary_key}


def _rows(connection: Connection, table: Table) -> dict[Key, Json]:
    rows = (dict(row) for row in connection.execute(select(table)).mappings())
    return {tuple(_key(table, row).values()): row for row in rows}


def _missing(rows: Mapping[Key, Json], others: Mapping[Key, Json]) -> list[Json]:
    return [row for key, row in rows.items() if key not in others]
