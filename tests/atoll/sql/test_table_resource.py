"""Rows of a table as resources: every refusal names its cause, on each database."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from sqlalchemy import Connection

from atoll.failures import ConflictError, InvalidError, NotFoundError
from atoll.listing import Filter, Page
from atoll.sql import Database, DatabaseSettings, open_database
from atoll.world import real_world
from tests.atoll.library.model import SCHEMA
from tests.atoll.library.service import BOOKS, SHELVES

HISTORY = {"id": "1", "name": "history", "room": 1}


@pytest.fixture
async def database(database_url: str, tmp_path: Path) -> AsyncIterator[Database]:
    settings = DatabaseSettings(url=database_url)
    async with open_database(SCHEMA, settings, tmp_path, real_world()) as database:
        await database.write(SHELVES.create, HISTORY)
        yield database


async def test_the_life_of_a_resource(database: Database) -> None:
    await database.write(SHELVES.create, {"id": "2", "name": "art"})
    both = await database.read(SHELVES.list)
    assert [one["name"] for one in both] == ["art", "history"], "people expect them by name"
    assert both[0]["room"] == 1, "the table's own default"
    page = Page(filters=(Filter("name", "startswith", ("his",)),))
    assert await database.read(SHELVES.list, page) == [HISTORY]
    changed = await database.write(SHELVES.update, "1", {"room": 3})
    assert changed == await database.read(SHELVES.get, "1") == HISTORY | {"room": 3}
    await database.write(SHELVES.delete, "1")
    assert await database.read(SHELVES.find, "1") is None
    for work in (SHELVES.get, SHELVES.delete):
        with pytest.raises(NotFoundError, match="Could not find shelf: 1"):
            await database.write(work, "1")


@pytest.mark.parametrize(
    ("kind", "ref", "error", "says"),
    [
        (SHELVES, {"id": "2", "name": "history"}, ConflictError, "a shelf history already"),
        (SHELVES, {"id": "1", "name": "art"}, ConflictError, "a shelf art already"),
        (SHELVES, {"id": "2", "name": None}, InvalidError, "lacks a value"),
        (BOOKS, {"id": "2", "title": "Emma", "shelf_id": "9"}, InvalidError, "not there"),
    ],
)
async def test_what_breaks_a_rule_of_the_table(
    database: Database, kind: type, ref: dict[str, object], error: type[Exception], says: str
) -> None:
    def create(connection: Connection) -> None:
        kind.create(connection, ref)  # type: ignore[attr-defined]

    with pytest.raises(error, match=says):
        await database.write(create)
    assert await database.read(SHELVES.list) == [HISTORY]
