"""Migrations lead to the tables that services declare, and go up and back with data in them."""

from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import pytest
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from sqlalchemy import Connection, MetaData, insert, select

from atoll.registry import SERVICES, load
from atoll.saga.model import SCHEMA as SAGAS
from atoll.sql import DatabaseSettings, Schema
from atoll.sql.engines import Engines
from atoll.sql.migration import EMPTY, downgrade, upgrade
from atoll.sql.opening import open_engines
from atoll.world import real_world

VALUES: dict[type, object] = {
    bool: True,
    int: 1,
    float: 1.0,
    Decimal: 1,
    str: "1",
    bytes: b"x",
    object: {},
}
"""The text is JSON too, which MariaDB knows from other texts by a rule only."""
DECLARED = [load(path).schema for _, path in SERVICES.values()]
SCHEMAS = [SAGAS, *(schema for schema in DECLARED if schema is not None)]


@pytest.fixture(params=SCHEMAS, ids=lambda schema: schema.name)
def schema(request: pytest.FixtureRequest) -> Schema:
    return request.param


@pytest.fixture
def engines(schema: Schema, database_url: str, tmp_path: Path) -> Iterator[Engines]:
    engines = open_engines(schema, DatabaseSettings(url=database_url), tmp_path, real_world())
    yield engines
    engines.dispose()


def test_migrations_lead_to_what_is_declared(schema: Schema, engines: Engines) -> None:
    upgrade(engines, schema)
    with engines.writer.begin() as connection:
        context = MigrationContext.configure(connection, opts={"compare_type": True})
        assert compare_metadata(context, schema.metadata) == []


@pytest.mark.slow
@pytest.mark.sample(database_url=["sqlite"])
def test_data_goes_up_and_back(schema: Schema, engines: Engines) -> None:
    """One row in every table, at every revision but the last; each step back and up again."""
    filled = []  # a revision that only adds columns finds its rows there
    for revision in schema.revisions:
        upgrade(engines, schema, revision)
        with engines.writer.begin() as connection:
            filled += fill(connection)
        before = schema.revisions[schema.revisions.index(revision) - 1]
        downgrade(engines, schema, EMPTY if revision == schema.revisions[0] else before)
        upgrade(engines, schema, revision)
        assert filled
    downgrade(engines, schema, EMPTY)


def fill(connection: Connection) -> list[str]:
    """Put a row into every empty table; all rows refer to each other."""
    there = MetaData()
    there.reflect(connection)
    filled = []
    for table in there.sorted_tables:
        is_ours = table.name != "alembic_version"
        if is_ours and connection.execute(select(table).limit(1)).first() is None:
            row = {one.name: VALUES[one.type.python_type] for one in table.c if not one.nullable}
            connection.execute(insert(table).values(row))
            filled.append(table.name)
    return filled
