"""The settings of the services' databases."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config.setting import setting

MARIADB = "mariadb://"


def _url_error(url: str) -> str | None:
    if url and not url.startswith(("postgresql://", "postgres://", MARIADB)):
        return 'must be "postgresql://user:password@host/database", "mariadb://…", or empty'
    if url.startswith(MARIADB) and not url.partition("://")[2].partition("?")[0].partition("/")[2]:
        return 'must name a database: "mariadb://user:password@host/atoll"'
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class DatabaseSettings:
    """Where services keep their tables."""

    url: str = setting(
        "",
        "PostgreSQL as postgresql://user:password@host/atoll, in which each service has a schema; "
        "or MariaDB as mariadb://user:password@host/atoll, where each has a database, such as "
        "`atoll_identity`. Empty keeps a SQLite file for each below the data folder.",
        check=_url_error,
    )
    connections: int = setting(
        8, "Connections that each service may have open; more transactions wait.", low=1, high=1000
    )
    deadline_s: float = setting(
        10.0,
        "Longest wait for a connection, for a lock, and for a statement; then the request fails "
        "and nothing has changed.",
        low=0.1,
        high=3600,
    )
    copy_interval_s: float = setting(
        60.0,
        "How often SQLite's files are copied into the store, where something has changed; 0 is "
        "never.",
        low=0,
        high=86_400,
    )
    copy_days: int = setting(
        30,
        "How long copies are kept: all of the last hour, one an hour of the last day, and then one "
        "a day.",
        low=1,
        high=3650,
    )
