"""SQLAlchemy engines whose transactions are serializable, on every database.

On each, only one writer runs at a time, and readers wait for nobody. A writer first takes a lock:
on SQLite that of the file, on PostgreSQL that of a table. If writers ran side by side, PostgreSQL
would find a conflict between nearly all writers of a small table, and the losers would have to
start over.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

from pydantic_core import from_json
from sqlalchemy import URL, Connection, Engine, create_engine, event, make_url

from atoll.log import get_logger
from atoll.patterns import Pattern

# SQLite calls the progress handler after so many steps of its virtual machine, which is about every
# millisecond.
_STEPS_PER_LOOK = 50_000
_PRAGMAS = ("journal_mode=WAL", "synchronous=FULL", "foreign_keys=ON", "case_sensitive_like=ON")
_compile = lru_cache(maxsize=16)(Pattern)

log = get_logger()


class _DriverLog(logging.Handler):
    """Passes psycopg's warnings to Atoll's log; by default they are printed as plain text."""

    def emit(self, record: logging.LogRecord) -> None:
        """Log one warning."""
        log.warning("the database driver reported a problem", reason=record.getMessage())


_DRIVER_LOG = _DriverLog(logging.WARNING)


@dataclass(frozen=True, slots=True)
class Engines:
    """Provides the connections of one service.

    Attributes:
        reader: for transactions that see a snapshot and cannot write.
        writer: for transactions that may write.
        is_shared: whether several machines share the database; reader and writer then share one
            connection pool.
        wait_for_writers: the first statement of each writer, which takes the lock.
    """

    reader: Engine
    writer: Engine
    is_shared: bool = False
    wait_for_writers: str = ""

    def dispose(self) -> None:
        """Close all connections."""
        self.reader.dispose()
        self.writer.dispose()


def sqlite_engines(
    path: Path, *, connections: int, deadline_s: float, monotonic_s: Callable[[], float]
) -> Engines:
    """Return engines for an SQLite file, which is created if it is missing.

    There is one writer, which never waits for readers (WAL mode). A commit is synced before it is
    acknowledged.
    """

    def engine(size: int, begin: str, pragma: str) -> Engine:
        made = create_engine(
            URL.create("sqlite", database=str(path)),
            connect_args={
                "check_same_thread": False,
                "timeout": deadline_s,
                "cached_statements": 512,
            },
            pool_size=size,
            pool_use_lifo=True,  # the last one has its statements prepared
            max_overflow=0,
            pool_timeout=deadline_s,
            hide_parameters=True,  # keeps secrets out of the log
            json_deserializer=from_json,  # ten times as fast as the standard library
        )

        @event.listens_for(made, "connect")
        def connect(connection: Any, _record: object) -> None:
            connection.isolation_level = None  # we begin transactions, not the driver
            for line in (*_PRAGMAS, pragma):
                connection.execute(f"PRAGMA {line}")
            connection.create_function("regexp", 2, _regexp, deterministic=True)

        @event.listens_for(made, "begin")
        def start(connection: Connection) -> None:
            until_s = monotonic_s() + deadline_s
            driver: Any = connection.connection.driver_connection
            driver.set_progress_handler(lambda: monotonic_s() > until_s, _STEPS_PER_LOOK)
            # Only a writer can fail here, and needs SQLAlchemy's handling of errors.
            (driver.execute if begin == "BEGIN" else connection.exec_driver_sql)(begin)

        return made

    return Engines(
        reader=engine(connections, "BEGIN", "query_only=ON"),
        writer=engine(1, "BEGIN IMMEDIATE", "journal_size_limit=67108864"),
    )


def _regexp(pattern: str, text: str | None) -> bool | None:
    """Implement SQLite's REGEXP. SQLAlchemy's own uses `re`, which users' patterns can stall."""
    return None if text is None else _compile(pattern).search(text)


def postgresql_engines(url: str, schema: str, *, connections: int, deadline_s: float) -> Engines:
    """Return engines for a schema of a PostgreSQL database."""
    logging.getLogger("psycopg").addHandler(_DRIVER_LOG)  # adding it again has no effect
    deadline_ms = round(deadline_s * 1000)
    options = {
        "search_path": schema,
        "statement_timeout": deadline_ms,
        "lock_timeout": deadline_ms,
        "idle_in_transaction_session_timeout": 2 * deadline_ms,
    }
    engine = create_engine(
        make_url(url).set(drivername="postgresql+psycopg"),
        connect_args={
            "options": " ".join(f"-c {name}={value}" for name, value in options.items()),
            "connect_timeout": max(2, round(deadline_s)),
            "tcp_user_timeout": deadline_ms,
        },
        pool_size=connections,
        max_overflow=0,
        pool_timeout=deadline_s,
        pool_pre_ping=True,
        hide_parameters=True,
        json_deserializer=from_json,
    )
    return Engines(
        reader=engine.execution_options(
            isolation_level="REPEATABLE READ", postgresql_readonly=True
        ),
        writer=engine.execution_options(isolation_level="SERIALIZABLE"),
        is_shared=True,
        wait_for_writers="LOCK TABLE alembic_version IN EXCLUSIVE MODE",  # exists in every schema
    )
