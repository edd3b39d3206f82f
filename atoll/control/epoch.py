"""The epoch of the services' tables: a number that grows with each restore.

Restored tables do not contain what was written after their copy was made. An agent, or whatever
else carries out the services' orders, therefore obeys the highest epoch that it has seen and
refuses lower ones. It reports things that the tables of a new epoch do not know, and never removes
them.
"""

from __future__ import annotations

from pathlib import Path

from sqlalchemy import Connection, func, insert, select

from atoll.registry import SERVICES, load
from atoll.saga.model import SCHEMA, epochs
from atoll.sql import DatabaseSettings, Schema, open_database
from atoll.sql.journal import remove_mark
from atoll.sql.opening import FOLDER
from atoll.world import World, wall_s


def read_epoch(connection: Connection, now_s: int) -> int:
    """Return the epoch of the tables. New tables begin their first epoch."""
    found = connection.scalar(select(func.max(epochs.c.number)))
    return begin_epoch(connection, now_s, "first start") if found is None else int(found)


def is_first(connection: Connection) -> bool:
    """Return whether the tables were never restored from a copy."""
    return connection.scalar(select(func.count()).select_from(epochs)) == 1


def begin_epoch(connection: Connection, now_s: int, reason: str) -> int:
    """Begin a new epoch and return it: the current time, or the last epoch plus one if higher."""
    last = connection.scalar(select(func.max(epochs.c.number))) or 0
    number = max(now_s, int(last) + 1)
    connection.execute(insert(epochs).values(number=number, reason=reason))
    return number


async def renew(
    settings: DatabaseSettings, data: Path, world: World, reason: str, *, above: int = 0
) -> int:
    """Begin a new epoch in restored tables; return it.

    Args:
        settings: the database that holds the tables.
        data: the folder with the database files, if there are any.
        world: provides clock and threads.
        reason: stored with the epoch, as information for operators.
        above: a past epoch; the new one is higher.
    """
    remove_mark(world.disk, data / FOLDER)  # they no longer follow the commit log
    schemas: list[Schema | None] = [load(path).schema for _, path in SERVICES.values()]
    for schema in schemas:
        if schema is not None and schema.restored:
            async with open_database(schema, settings, data, world) as database:
                await database.write(load(schema.restored))
    async with open_database(SCHEMA, settings, data, world) as database:
        return await database.write(begin_epoch, max(int(wall_s(world.clock)), above + 1), reason)


async def record_recovery(data: Path, world: World) -> None:
    """Tell the services whose files are in a folder that nodes were given up."""
    files = world.disk.entries(data / FOLDER)
    for _, path in SERVICES.values():
        schema: Schema | None = load(path).schema
        if schema is not None and schema.recovered and f"{schema.name}.sqlite" in files:
            async with open_database(schema, DatabaseSettings(), data, world) as database:
                await database.write(load(schema.recovered))
