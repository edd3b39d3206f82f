"""Records the rows that SQLite transactions change, and applies them to another copy of the file.

Temporary triggers record each inserted, updated or deleted row with its values. So the result of
applying them depends neither on the time, nor on random numbers, nor on SQLite's query plans.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from atoll.sql.errors import DatabaseError, translated_errors

POSITION_TABLE = "commit_log_position"
LOCK_S_MAX = 30.0


class SqlStatement(NamedTuple):
    """A statement that runs once for each set of parameters.

    Attributes:
        is_exact: whether each run must change exactly one row.
    """

    sql: str
    parameters: Sequence[Sequence[object]] = ((),)
    is_exact: bool = False


class LogPosition(NamedTuple):
    """An entry of the commit log.

    Attributes:
        history: identifies the tables that the entry belongs to. A restore starts another history.
        sequence: the entry's number, from 1.
    """

    history: str
    sequence: int


class RowRecorder:
    """Records the changes on one connection. Create it outside of a transaction. Methods block."""

    def __init__(self, driver: sqlite3.Connection) -> None:
        self._driver = driver
        schema = driver.execute(
            "SELECT type, name, sql FROM main.sqlite_master WHERE substr(name, 1, 7) != 'sqlite_'"
        ).fetchall()
        tables = [name for kind, name, _ in schema if kind == "table" and name != POSITION_TABLE]
        self._kinds = [kind for table in tables for kind in _kinds_of_changes(driver, table)]
        # The effects of the schema's own triggers are recorded, so they must not fire again.
        triggers = [(name, sql) for kind, name, sql in schema if kind == "trigger"]
        self._first = [SqlStatement(f"DROP TRIGGER {_quoted(name)}") for name, _ in triggers]
        self._last = [SqlStatement(sql) for _, sql in triggers]
        self._has_deferred_keys = any(
            "INITIALLY DEFERRED" in (sql or "").upper() for _, _, sql in schema
        )
        width = max((len(kind.values) for kind in self._kinds), default=1)
        driver.execute("PRAGMA temp_store=MEMORY")
        driver.execute("PRAGMA recursive_triggers=ON")  # or REPLACE deletes rows unnoticed
        driver.execute(f"CREATE TEMP TABLE IF NOT EXISTS recorded_rows (kind, {_slots(width)})")
        for number, (event, _, values) in enumerate(self._kinds):
            driver.execute(
                f"CREATE TEMP TRIGGER IF NOT EXISTS record_{number} AFTER {event} BEGIN "  # noqa: S608
                f"INSERT INTO recorded_rows (kind, {_slots(len(values))}) "
                f"VALUES ({number}, {', '.join(values)}); END"
            )
        self.start()

    def start(self) -> None:
        """Accept the present schema version; recreating the triggers elsewhere advances it."""
        self._schema_version = self._read_schema_version()

    def collect(self) -> list[SqlStatement]:
        """Return the changes of the open transaction since the last call.

        Raises:
            DatabaseError: they could not be committed, or not be repeated.
        """
        driver = self._driver
        if self._read_schema_version() != self._schema_version:
            raise DatabaseError("only a migration may change the schema")
        rows = driver.execute("SELECT * FROM temp.recorded_rows ORDER BY rowid").fetchall()
        if not rows:
            return []
        if self._has_deferred_keys and driver.execute("PRAGMA foreign_key_check").fetchall():
            raise DatabaseError("a deferred foreign key is violated")
        driver.execute("DELETE FROM temp.recorded_rows")
        statements = []
        for number, run in groupby(rows, lambda row: row[0]):
            _, sql, values = self._kinds[number]
            statements.append(SqlStatement(sql, [row[1 : 1 + len(values)] for row in run], True))
        return [*self._first, *statements, *self._last]

    def _read_schema_version(self) -> int:
        return int(self._driver.execute("PRAGMA main.schema_version").fetchone()[0])


class _ChangeKind(NamedTuple):
    """The event of a trigger, the statement that repeats it, and that statement's parameters."""

    event: str
    sql: str
    values: Sequence[str]


def _kinds_of_changes(driver: sqlite3.Connection, name: str) -> Iterator[_ChangeKind]:
    info = driver.execute("SELECT name, pk FROM pragma_table_info(?, 'main')", (name,)).fetchall()
    table, columns = _quoted(name), [_quoted(column) for column, _ in info]
    key = [_quoted(column) for column, is_key in info if is_key]
    if not key:
        key = ["rowid"]
        columns += key
    new, old = [f"NEW.{column}" for column in columns], [f"OLD.{column}" for column in key]
    where = " AND ".join(f"{column} IS ?" for column in key)
    names, marks = ", ".join(columns), ", ".join("?" * len(columns))
    on = f"ON main.{table}"
    yield _ChangeKind(f"INSERT {on}", f"INSERT INTO {table} ({names}) VALUES ({marks})", new)  # noqa: S608
    update = f"UPDATE {table} SET ({names}) = ({marks}) WHERE {where}"  # noqa: S608
    yield _ChangeKind(f"UPDATE {on}", update, new + old)
    yield _ChangeKind(f"DELETE {on}", f"DELETE FROM {table} WHERE {where}", old)  # noqa: S608


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _slots(count: int) -> str:
    return ", ".join(f"v{number}" for number in range(count))


def create_position_table(driver: sqlite3.Connection) -> None:
    """Create the table that says which entry of the commit log last changed the file. Blocks."""
    driver.execute(
        f"CREATE TABLE IF NOT EXISTS {POSITION_TABLE} (id INTEGER PRIMARY KEY, history, sequence)"
    )


def store_position(driver: sqlite3.Connection, position: LogPosition) -> None:
    """Store the position in the open transaction. Blocks."""
    driver.execute(f"REPLACE INTO {POSITION_TABLE} VALUES (1, ?, ?)", position)  # noqa: S608


def read_position(file: Path) -> LogPosition | None:
    """Return the entry that last changed a file, if one has. Blocks.

    Raises:
        DatabaseError: the file is missing, or cannot be read.
    """
    uri = f"{file.absolute().as_uri()}?mode=rw"
    with (
        translated_errors(),
        closing(sqlite3.connect(uri, timeout=LOCK_S_MAX, uri=True)) as driver,
    ):
        if not driver.execute("SELECT 1 FROM pragma_table_info(?)", (POSITION_TABLE,)).fetchall():
            return None
        return _position(driver)


def _position(driver: sqlite3.Connection) -> LogPosition | None:
    rows = driver.execute(f"SELECT history, sequence FROM {POSITION_TABLE}").fetchall()  # noqa: S608
    return LogPosition(*rows[0]) if rows else None


def apply_changes(
    file: Path, changes: Iterable[tuple[LogPosition, Sequence[SqlStatement]]]
) -> None:
    """Apply those changes that a file lacks, all or none. Creates a missing file. Blocks.

    Foreign keys are not enforced, because the changes include the effects of their cascades.

    Raises:
        DatabaseError: the file cannot be written, or is not the one that the changes apply to.
    """
    with _transaction(file) as driver:
        create_position_table(driver)
        last = _position(driver)
        for position, statements in changes:
            if (
                last is None
                or last.history != position.history
                or last.sequence < position.sequence
            ):
                for statement in statements:
                    _execute(driver, statement)
                store_position(driver, position)
        driver.execute("COMMIT")


def check_changes(file: Path, statements: Sequence[SqlStatement]) -> None:
    """Raise DatabaseError if `apply_changes` would; change nothing. Blocks."""
    with _transaction(file) as driver:
        for statement in statements:
            _execute(driver, statement)


@contextmanager
def _transaction(file: Path) -> Iterator[sqlite3.Connection]:
    """Start a writing transaction, which is rolled back unless the block commits it."""
    with (
        translated_errors(),
        closing(sqlite3.connect(file, timeout=LOCK_S_MAX, isolation_level=None)) as driver,
    ):
        for pragma in ("journal_mode=WAL", "synchronous=FULL", "case_sensitive_like=ON"):
            driver.execute(f"PRAGMA {pragma}")
        driver.execute("BEGIN IMMEDIATE")
        yield driver


def _execute(driver: sqlite3.Connection, statement: SqlStatement) -> None:
    for parameters in statement.parameters:
        cursor = driver.execute(statement.sql, parameters)
        cursor.fetchall()
        if statement.is_exact and cursor.rowcount != 1:
            raise DatabaseError(f"{cursor.rowcount} rows instead of 1 match: {statement.sql}")
