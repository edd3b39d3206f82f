"""Tables go up and back down, with data in them, on both databases."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from sqlalchemy import Connection, insert, inspect, text

from atoll.errors import RefusedError
from atoll.sql import DatabaseSettings
from atoll.sql.engines import Engines
from atoll.sql.migration import EMPTY, current_revision, downgrade, upgrade
from atoll.sql.opening import open_engines
from atoll.world import real_world
from tests.atoll.library.model import SCHEMA, books, shelves


@pytest.fixture
def engines(database_url: str, tmp_path: Path) -> Iterator[Engines]:
    engines = open_engines(SCHEMA, DatabaseSettings(url=database_url), tmp_path, real_world())
    yield engines
    engines.dispose()


def fill(connection: Connection) -> None:
    connection.execute(insert(shelves).values(id="s", name="history"))
    connection.execute(insert(books).values(id="b", shelf_id="s", title="Annals"))


def test_data_goes_back_and_forth(engines: Engines) -> None:
    """Also what refers to a table that SQLite must replace."""
    upgrade(engines, SCHEMA)
    with engines.writer.begin() as connection:
        fill(connection)
    downgrade(engines, SCHEMA, "0001")
    with engines.reader.begin() as connection:
        assert current_revision(connection) == "0001"
        assert "room" not in {one["name"] for one in inspect(connection).get_columns("shelves")}
        assert connection.scalar(text("SELECT count(*) FROM books")) == 1
    upgrade(engines, SCHEMA)
    with engines.writer.begin() as connection:
        assert connection.execute(text("SELECT id, name, room FROM shelves")).all() == [
            ("s", "history", 1)
        ]
        assert connection.scalar(text("SELECT title FROM books")) == "Annals"
        connection.exec_driver_sql("DELETE FROM shelves")
        assert connection.scalar(text("SELECT count(*) FROM books")) == 0, "references hold again"
    downgrade(engines, SCHEMA, EMPTY)
    with engines.reader.begin() as connection:
        assert current_revision(connection) == EMPTY


def test_tables_of_a_newer_program_are_refused(engines: Engines) -> None:
    upgrade(engines, SCHEMA)
    with engines.writer.begin() as connection:
        connection.exec_driver_sql("UPDATE alembic_version SET version_num = '0099'")
    with pytest.raises(RefusedError, match="0099"):
        upgrade(engines, SCHEMA)


def test_there_is_no_way_back_to_the_future(engines: Engines) -> None:
    upgrade(engines, SCHEMA)
    downgrade(engines, SCHEMA, "0001")
    with pytest.raises(RefusedError, match="0002"):
        downgrade(engines, SCHEMA, "0002")
