"""What a service's functions receive as their first argument: a transaction and its caller.

    def rename(tx: Transaction, server_id: str, name: str) -> None:
        server = tx.get(servers, server_id)
        tx.change(servers, server["id"], name=name)

    await compute.write(caller, rename, server_id, "web")

Such a function must act only through the transaction, because it runs again if it loses a conflict.
A service subclasses `Transaction` to collect what it announces on commit, and runs its functions
with a `TransactionRunner` (`atoll.sql.runner`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any, ClassVar, Final, Self, overload

from sqlalchemy import (
    ColumnElement,
    Connection,
    CursorResult,
    Delete,
    Executable,
    Insert,
    Select,
    Table,
    Update,
    bindparam,
    delete,
    func,
    insert,
    literal,
    select,
    update,
)

from atoll.failures import NotFoundError
from atoll.ids import new_uuid
from atoll.json_types import Json
from atoll.sql.prepared import PreparedQuery
from atoll.sql.typed_table import PlainTable, RowT, TypedTable
from atoll.times import TimeFormat, format_time_ms
from atoll.world import Random


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """The user and project that a transaction runs for, after the request was authorized.

    Attributes:
        is_admin: whether the caller may see and change other projects' resources.
        quotas: the project's limits by resource. A missing limit, or -1, means unlimited.
    """

    user_id: str = ""
    project_id: str = ""
    is_admin: bool = False
    quotas: Mapping[str, int] = field(default_factory=dict)
    request_id: str = ""


SYSTEM: Final = Caller(is_admin=True)
"""The cloud itself. It has no project and no quotas, and may do everything."""


@dataclass(kw_only=True, eq=False)
class Transaction:
    """One database transaction. Of the methods that read rows, only `get` checks the caller.

    Rows of a `TypedTable` have its row type; all others are `Json`.

    Attributes:
        now_ms: the time at which the transaction began, since 1970.
        changed: keys for which `TransactionRunner.until` wakes its waiters after the commit.
    """

    TIME_FORMAT: ClassVar[TimeFormat] = TimeFormat.SECONDS
    """How the service stores times."""
    ORDER: ClassVar[tuple[str, ...]] = ()
    """The columns by which `where` sorts, in tables that have all of them."""

    connection: Connection
    random: Random
    now_ms: int
    caller: Caller
    changed: set[str] = field(default_factory=set)

    def finish(self) -> None:
        """Hook that runs last in a writing transaction, before the commit."""

    def not_found(self, kind: str, id_: str) -> NotFoundError:
        """Return the error that `get` raises, in the wording of the service's API."""
        return NotFoundError(kind, id_)

    def with_caller(self, **changes: Any) -> Self:
        """Return a view of this transaction in which some fields of the caller differ."""
        return replace(self, caller=replace(self.caller, **changes))

    def new_id(self) -> str:
        """Return a new unique id."""
        return new_uuid(self.random)

    def now(self, offset_ms: int = 0) -> str:
        """Return the transaction's time, plus an offset, in the format that the service stores."""
        return format_time_ms(self.now_ms + offset_ms, self.TIME_FORMAT)

    def can_see(self, row: Mapping[str, object]) -> bool:
        """Return whether the caller may see a row. Everybody sees rows without a `project_id`."""
        project_id = self.caller.project_id
        return self.caller.is_admin or row.get("project_id", project_id) == project_id

    def execute(
        self, statement: Executable, parameters: Sequence[Json] | None = None
    ) -> CursorResult[*tuple[Any, ...]]:
        """Run a statement once, or once for each set of parameters."""
        return self.connection.execute(statement, parameters)

    @overload
    def rows(self, query: Executable, /) -> list[Json]: ...
    @overload
    def rows(self, query: Executable, row_type: type[RowT], /) -> list[RowT]: ...
    def rows(self, query: Executable, _row_type: object = None, /) -> list[Any]:
        """Return the rows of a query. A row type only tells mypy what the query selects."""
        return _as_dicts(self.connection.execute(query))

    @overload
    def row(self, query: Executable, /) -> Json | None: ...
    @overload
    def row(self, query: Executable, row_type: type[RowT], /) -> RowT | None: ...
    def row(self, query: Executable, _row_type: object = None, /) -> Any:
        """Return the first row of a query, or None."""
        result = self.connection.execute(query)
        names, first = result.keys(), result.first()
        return None if first is None else dict(zip(names, first, strict=True))

    def column(self, query: Executable) -> list[Any]:
        """Return the first column of a query."""
        return list(self.connection.scalars(query))

    def count(self, source: Table | Select[*tuple[Any, ...]], /, **values: object) -> int:
        """Count the rows of a table or query that have the given column values."""
        if isinstance(source, Table) and all(type(value) is str for value in values.values()):
            return int(_count_by(source, *values).rows(self.connection, **values)[0]["count"])
        rows = source if isinstance(source, Table) else source.subquery()
        query = select(func.count()).select_from(rows).filter_by(**values)
        return self.connection.scalar(query) or 0

    def exists(self, *conditions: ColumnElement[bool]) -> bool:
        """Return whether any row meets the conditions."""
        return bool(self.column(select(literal(1)).where(*conditions).limit(1)))

    @overload
    def where(
        self, table: TypedTable[RowT], /, *conditions: ColumnElement[bool], **values: str | int
    ) -> list[RowT]: ...
    @overload
    def where(
        self, table: PlainTable, /, *conditions: ColumnElement[bool], **values: str | int
    ) -> list[Json]: ...
    def where(
        self, table: Any, /, *conditions: ColumnElement[bool], **values: str | int
    ) -> list[Any]:
        """Return the rows that meet the conditions and have the given column values."""
        prepared = _select_by(table, self.ORDER, *values)
        if not conditions:
            return prepared.rows(self.connection, **values)
        return _as_dicts(self.connection.execute(prepared.query.where(*conditions), values))

    def ordered(self, table: TypedTable[RowT], order: str, /, **values: str | int) -> list[RowT]:
        """Return the rows that have the given column values, sorted by the column `order`."""
        return _select_by(table, (order,), *values).rows(self.connection, **values)

    @overload
    def find(self, table: TypedTable[RowT], id_: str) -> RowT | None: ...
    @overload
    def find(self, table: PlainTable, id_: str) -> Json | None: ...
    def find(self, table: Any, id_: str) -> Any:
        """Return the row with an id, or None."""
        return next(iter(self.where(table, id=id_)), None) if id_ else None

    @overload
    def get(self, table: TypedTable[RowT], id_: str, kind: str = "") -> RowT: ...
    @overload
    def get(self, table: PlainTable, id_: str, kind: str = "") -> Json: ...
    def get(self, table: Any, id_: str, kind: str = "") -> Any:
        """Return the row with an id. `kind` names it in the error, instead of the table's name.

        Raises:
            NotFoundError: the row does not exist, or the caller may not see it.
        """
        row = self.find(table, id_)
        if row is None or not self.can_see(row):
            raise self.not_found(kind or table.name, id_)
        return row

    @overload
    def by_id(self, table: TypedTable[RowT], ids: Iterable[str | None]) -> dict[str, RowT]: ...
    @overload
    def by_id(self, table: PlainTable, ids: Iterable[str | None]) -> dict[str, Json]: ...
    def by_id(self, table: Any, ids: Iterable[str | None]) -> dict[str, Any]:
        """Return the rows with the given ids, keyed by id. Empty and unknown ids are skipped."""
        unique = set(filter(None, ids))
        rows = self.where(table, table.c.id.in_(unique)) if unique else []
        return {row["id"]: row for row in rows}

    def insert(self, table: Table, /, **values: object) -> Any:
        """Insert a row, and return the first column of its primary key."""
        key = self.connection.execute(_insert_into(table), values).inserted_primary_key
        return key and key[0]

    @overload
    def create(self, table: TypedTable[RowT], /, **values: object) -> RowT: ...
    @overload
    def create(self, table: PlainTable, /, **values: object) -> Json: ...
    def create(self, table: Any, /, **values: object) -> Any:
        """Insert a row and return it. Its id, times, user and project are filled in by default."""
        defaults = {"project_id": self.caller.project_id, "user_id": self.caller.user_id}
        defaults |= {"id": self.new_id(), "created_at": self.now(), "updated_at": self.now()}
        row: Json = {name: defaults[name] for name in defaults if name in table.c} | values
        self.insert(table, **row)
        return self.where(table, id=row["id"])[0]

    def update(self, table: Table, /, *conditions: ColumnElement[bool], **values: object) -> int:
        """Update the rows that meet the conditions, and return their number."""
        return self.connection.execute(update(table).where(*conditions).values(values)).rowcount

    def change(self, table: Table, id_: str, /, **values: object) -> None:
        """Update the row with an id, and its `updated_at` if it has one."""
        if "updated_at" in table.c:
            values.setdefault("updated_at", self.now())
        self.update_by(table, "id", id_, **values)

    def update_by(self, table: Table, column: str, key: str | int, /, **values: object) -> int:
        """Like `update` for one column's value, but with a cached statement where possible."""
        if any(isinstance(value, ColumnElement) for value in values.values()):
            return self.update(table, table.c[column] == key, **values)
        return self.connection.execute(
            _update_by(table, column), {**values, "row_id": key}
        ).rowcount

    def delete(self, table: Table, *conditions: ColumnElement[bool]) -> int:
        """Delete the rows that meet the conditions, and return their number."""
        return self.connection.execute(delete(table).where(*conditions)).rowcount

    def remove(self, table: Table, *ids: str) -> None:
        """Delete the rows with the given ids."""
        if ids:
            self.connection.execute(_delete_by_ids(table), {"ids": ids})


def _as_dicts(result: CursorResult[*tuple[Any, ...]]) -> list[Json]:
    names = tuple(result.keys())  # a row's own mapping costs a call for each column
    return [dict(zip(names, row, strict=True)) for row in result.all()]


@cache  # building a statement takes longer than running it
def _select_by(table: Table, order: tuple[str, ...], *names: str) -> PreparedQuery:
    query = select(table).where(*(table.c[name] == bindparam(name) for name in names))
    if all(name in table.c for name in order):
        query = query.order_by(*(table.c[name] for name in order))
    return PreparedQuery(query)


@cache
def _count_by(table: Table, *names: str) -> PreparedQuery:
    query = select(func.count().label("count")).select_from(table)
    return PreparedQuery(query.where(*(table.c[name] == bindparam(name) for name in names)))


@cache
def _insert_into(table: Table) -> Insert:
    return insert(table)


@cache
def _update_by(table: Table, column: str) -> Update:
    return update(table).where(table.c[column] == bindparam("row_id"))


@cache
def _delete_by_ids(table: Table) -> Delete:
    return delete(table).where(table.c.id.in_(bindparam("ids", expanding=True)))
