"""Opens a service's database, and upgrades its tables to the revision that the code expects."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from atoll.config.database import MARIADB, DatabaseSettings
from atoll.sql.database import Database
from atoll.sql.engines import Engines, postgresql_engines, sqlite_engines
from atoll.sql.mariadb import mariadb_engines
from atoll.sql.migration import upgrade
from atoll.sql.schema import Schema
from atoll.world import World

FOLDER = "sql"


def open_engines(schema: Schema, settings: DatabaseSettings, data: Path, world: World) -> Engines:
    """Return the engines for a service's configured database. Blocks.

    Args:
        schema: the service's tables.
        settings: the database and its limits.
        data: the data folder; SQLite's file is `sql/<service>.sqlite` in it.
        world: provides clock and disk.
    """
    connections, deadline_s = settings.connections, settings.deadline_s
    if settings.url:
        make = mariadb_engines if settings.url.startswith(MARIADB) else postgresql_engines
        return make(settings.url, schema.name, connections=connections, deadline_s=deadline_s)
    world.disk.make_folder(data / FOLDER)
    return sqlite_engines(
        data / FOLDER / f"{schema.name}.sqlite",
        connections=connections,
        deadline_s=deadline_s,
        monotonic_s=world.clock.monotonic_s,
    )


@asynccontextmanager
async def open_database(
    schema: Schema, settings: DatabaseSettings, data: Path, world: World
) -> AsyncIterator[Database]:
    """Open a service's database, with its tables at the revision that the code expects.

    Raises:
        RefusedError: the tables are newer than this program.
        DatabaseError: the database cannot be reached.
    """
    engines = await world.threads.run(open_engines, schema, settings, data, world)
    database = Database(
        engines, world, connections=settings.connections, deadline_s=settings.deadline_s
    )
    try:
        await world.threads.run(upgrade, engines, schema)
        yield database
    finally:
        await database.aclose()
