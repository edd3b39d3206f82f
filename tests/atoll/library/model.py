"""Its tables."""

from sqlalchemy import Column, ForeignKey, Integer, MetaData, String, Table

from atoll.sql import Schema

METADATA = MetaData()
shelves = Table(
    "shelves",
    METADATA,
    Column("id", String(32), primary_key=True),
    Column("name", String(64), nullable=False, unique=True),
    Column("room", Integer, nullable=False, server_default="1"),
)
books = Table(
    "books",
    METADATA,
    Column("id", String(32), primary_key=True),
    Column("shelf_id", String(32), ForeignKey("shelves.id", ondelete="CASCADE"), index=True),
    Column("title", String(255), nullable=False),
    Column("project_id", String(32), nullable=False, server_default=""),
)
SCHEMA = Schema("library", METADATA, "tests.atoll.library.migrations")
