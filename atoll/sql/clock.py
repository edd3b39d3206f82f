"""The database's clock, the only one that processes on several machines agree on."""

from __future__ import annotations

from typing import Final

from sqlalchemy import Connection, literal_column, select

from atoll.sql.prepared import PreparedQuery

_EXPRESSIONS: Final = {
    "sqlite": "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)",
    "postgresql": "CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)",
    "mariadb": "CAST(UNIX_TIMESTAMP(SYSDATE(3)) * 1000 AS SIGNED)",
}
_NOW: Final = {
    name: PreparedQuery(select(literal_column(sql).label("ms")))
    for name, sql in _EXPRESSIONS.items()
}


def now_ms(connection: Connection) -> int:
    """Return the time in milliseconds since 1970, for deciding whether leases have expired."""
    return int(_NOW[connection.dialect.name].rows(connection)[0]["ms"])
