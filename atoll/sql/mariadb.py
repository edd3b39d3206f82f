"""MariaDB: one database per service, with the same results as SQLite and PostgreSQL.

Names are compared byte by byte, as there. Texts, binaries and numbers use column types with the
same capacity as there.
"""

from __future__ import annotations

from typing import Any

from pydantic_core import from_json
from sqlalchemy import (
    Connection,
    Float,
    LargeBinary,
    MetaData,
    Text,
    create_engine,
    event,
    make_url,
)
from sqlalchemy.ext.compiler import compiles

from atoll.sql.engines import Engines

_COLLATION = "utf8mb4_nopad_bin"
_UNKNOWN_DATABASE = 1049


def mariadb_engines(url: str, schema: str, *, connections: int, deadline_s: float) -> Engines:
    """Return engines for a service's own database, which is created if it is missing.

    Args:
        url: a database URL; the service's database is named after it, followed by the service's
            name.
        schema: the service's name.
        connections: the maximum number of open connections.
        deadline_s: limit for connecting, for waiting for a lock, and for a statement.
    """
    wanted = make_url(url)
    name = f"{wanted.database}_{schema}"
    settings = {
        "max_statement_time": deadline_s,
        "innodb_lock_wait_timeout": max(1, round(deadline_s)),
        "sql_mode": "'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO'",
    }
    engine = create_engine(
        wanted.set(drivername="mariadb+pymysql", database=name),
        connect_args={
            "charset": "utf8mb4",
            "init_command": "SET " + ", ".join(f"{key}={value}" for key, value in settings.items()),
            "connect_timeout": max(2, round(deadline_s)),
            "read_timeout": 2 * deadline_s,
            "write_timeout": 2 * deadline_s,
        },
        pool_size=connections,
        max_overflow=0,
        pool_timeout=deadline_s,
        pool_pre_ping=True,
        hide_parameters=True,
        json_deserializer=from_json,
    )

    @event.listens_for(engine, "do_connect")
    def connect(dialect: Any, _record: object, words: Any, named: Any) -> Any:
        """Connect, and create the database if it is missing."""
        try:
            return dialect.connect(*words, **named)
        except dialect.dbapi.OperationalError as error:
            if error.args[0] != _UNKNOWN_DATABASE:
                raise
        found = dialect.connect(*words, **{**named, "database": None})
        with found, found.cursor() as cursor:
            quoted = dialect.identifier_preparer.quote_identifier(name)
            cursor.execute(f"CREATE DATABASE IF NOT EXISTS {quoted} COLLATE {_COLLATION}")
        return dialect.connect(*words, **named)

    reader = engine.execution_options()

    @event.listens_for(reader, "begin")
    def begin(connection: Connection) -> None:
        connection.exec_driver_sql("START TRANSACTION READ ONLY")

    return Engines(
        reader=reader,
        writer=engine.execution_options(),
        is_shared=True,
        wait_for_writers="SELECT * FROM alembic_version FOR UPDATE",  # it has exactly one row
    )


def drop_leftovers(connection: Connection) -> None:
    """Drop tables of a first migration that was interrupted: MariaDB commits each table at once."""
    left = MetaData()
    left.reflect(connection)
    connection.exec_driver_sql("SET foreign_key_checks=0")
    left.drop_all(connection)
    connection.exec_driver_sql("SET foreign_key_checks=1")


@compiles(Text, "mariadb")
def _text(_type: Text, _compiler: object, **_: object) -> str:
    return "LONGTEXT"  # TEXT is limited to 64 KiB


@compiles(LargeBinary, "mariadb")
def _binary(_type: LargeBinary, _compiler: object, **_: object) -> str:
    return "LONGBLOB"


@compiles(Float, "mariadb")
def _float(_type: object, _compiler: object, **_: object) -> str:
    return "DOUBLE"  # FLOAT has only seven digits
