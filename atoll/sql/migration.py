"""Migrates the tables of a service from one revision to another, completely or not at all."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from sqlalchemy import Connection, event, inspect, text
from sqlalchemy.exc import OperationalError

from atoll.errors import RefusedError
from atoll.invariant import invariant
from atoll.sql.changes import SqlStatement
from atoll.sql.engines import Engines
from atoll.sql.errors import DatabaseError, translated_errors
from atoll.sql.mariadb import drop_leftovers
from atoll.sql.outbox import outbox
from atoll.sql.schema import Schema

EMPTY = "base"
LOCK_S_MAX = 600
_ENVIRONMENT = Path(__file__).parent / "alembic"
_REVISION = text("SELECT version_num FROM alembic_version")


def upgrade(engines: Engines, schema: Schema, revision: str = "") -> None:
    """Upgrade the tables to the revision that the code expects. Blocks. Processes take turns.

    Args:
        engines: the database.
        schema: the expected tables.
        revision: an older one to stop at, for tests.

    Raises:
        RefusedError: they are newer than this program.
        DatabaseError: the database cannot be reached.
    """
    with _only_one(engines, schema) as connection:
        _upgrade(connection, schema, revision or schema.revisions[-1])


def record_upgrade(engines: Engines, schema: Schema) -> list[SqlStatement]:
    """Return the statements of `upgrade` on SQLite, without committing them. Blocks."""
    statements = []

    def record(_connection: object, _cursor: object, sql: str, values: Any, *_: object) -> None:
        if not sql.lstrip().upper().startswith(("SELECT", "PRAGMA")):
            statements.append(SqlStatement(sql, values if isinstance(values, list) else [values]))

    with (
        translated_errors(),
        engines.writer.connect() as connection,
        _only_one_sqlite(connection, schema, is_rolled_back=True),
    ):
        event.listen(connection, "after_cursor_execute", record)
        _upgrade(connection, schema, schema.revisions[-1])
    return statements


def _upgrade(connection: Connection, schema: Schema, newest: str) -> None:
    current = current_revision(connection)
    if current not in (EMPTY, *schema.revisions):
        raise RefusedError(
            f"the tables of {schema.name} are of revision {current}, which this version of "
            f"Atoll does not know; its newest is {newest}"
        )
    if current != newest:
        _lead(connection, schema, newest, back=False)
    outbox.create(connection, checkfirst=True)


def downgrade(engines: Engines, schema: Schema, revision: str) -> None:
    """Downgrade the tables to an older revision, or to `EMPTY` for no tables. Blocks.

    Raises:
        RefusedError: there is no such revision, or it is a newer one.
        DatabaseError: the database cannot be reached.
    """
    with _only_one(engines, schema) as connection:
        found = current_revision(connection)
        way = [EMPTY, *schema.revisions]
        if found not in way or revision not in way[: way.index(found) + 1]:
            raise RefusedError(f"{schema.name} cannot go back from {found} to {revision}")
        _lead(connection, schema, revision, back=True)


def current_revision(connection: Connection) -> str:
    """Return the revision of the tables, or `EMPTY`."""
    if not inspect(connection).has_table("alembic_version"):
        return EMPTY
    return str(connection.scalar(_REVISION) or EMPTY)


def _lead(connection: Connection, schema: Schema, revision: str, *, back: bool) -> None:
    from alembic import command  # its import is slow, and it is seldom needed
    from alembic.config import Config

    config = Config(attributes={"connection": connection, "schema": schema})
    config.set_main_option("script_location", str(_ENVIRONMENT).replace("%", "%%"))
    config.set_main_option("version_locations", str(schema.folder).replace("%", "%%"))
    config.set_main_option("path_separator", "newline")
    (command.downgrade if back else command.upgrade)(config, revision)


@contextmanager
def _only_one(engines: Engines, schema: Schema) -> Iterator[Connection]:
    """Open a transaction during which no other migration runs."""
    only_one = _ONLY_ONE[engines.writer.dialect.name]
    try:
        with engines.writer.connect() as connection, only_one(connection, schema):
            yield connection
    except OperationalError as error:
        raise DatabaseError(str(error.orig)) from error


@contextmanager
def _only_one_sqlite(
    connection: Connection, _schema: Schema, *, is_rolled_back: bool = False
) -> Iterator[None]:
    """Begin a transaction without time limit and without enforced foreign keys.

    SQLite alters a table by creating another one and dropping the old one. That would also delete
    the rows that refer to it. So foreign keys are checked at the end instead.
    """
    driver: Any = connection.connection.driver_connection  # this has no effect within a transaction
    driver.execute("PRAGMA foreign_keys=OFF")
    try:
        with connection.begin() as transaction:
            driver.set_progress_handler(None, 0)
            yield
            broken = connection.exec_driver_sql("PRAGMA foreign_key_check").first()
            invariant(broken is None, "a migration keeps references", broken=broken)
            if is_rolled_back:
                transaction.rollback()
    finally:
        driver.execute("PRAGMA foreign_keys=ON")


@contextmanager
def _only_one_postgresql(connection: Connection, schema: Schema) -> Iterator[None]:
    """Begin a transaction without time limit that sees the changes of the migration before it."""
    connection.execution_options(isolation_level="READ COMMITTED")
    lock = text("SELECT pg_advisory_xact_lock(hashtext(:name))")
    with connection.begin():
        connection.execute(lock, {"name": schema.name})
        connection.exec_driver_sql("SET LOCAL statement_timeout = 0")
        connection.exec_driver_sql(f'CREATE SCHEMA IF NOT EXISTS "{schema.name}"')
        yield


@contextmanager
def _only_one_mariadb(connection: Connection, schema: Schema) -> Iterator[None]:
    """Hold a lock until the migration ends: MariaDB commits each change of a table at once."""
    lock = {"name": f"atoll {schema.name}", "wait_s": LOCK_S_MAX}
    with connection.begin():
        connection.exec_driver_sql("SET SESSION max_statement_time=0")
        if not connection.scalar(text("SELECT GET_LOCK(:name, :wait_s)"), lock):
            raise DatabaseError(f"the tables of {schema.name} are being changed by another process")
        try:
            if current_revision(connection) == EMPTY:
                drop_leftovers(connection)
            yield
        finally:
            connection.execute(text("SELECT RELEASE_LOCK(:name)"), lock)
    connection.invalidate()  # drops its session settings


_ONLY_ONE: dict[str, Callable[[Connection, Schema], AbstractContextManager[None]]] = {
    "sqlite": _only_one_sqlite,
    "postgresql": _only_one_postgresql,
    "mariadb": _only_one_mariadb,
}
