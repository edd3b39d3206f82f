"""EC2's own tables: short ids, tags, and attributes that the native services cannot store."""

from __future__ import annotations

from typing import TypedDict

from sqlalchemy import Column, String, UniqueConstraint

from atoll.sql import Schema
from atoll.sql.columns import new_metadata
from atoll.sql.typed_table import TypedTable

SHORT_ID_LENGTH = 32
RESOURCE_ID_LENGTH = 64
TAG_KEY_LENGTH, TAG_VALUE_LENGTH = 128, 256
METADATA = new_metadata()


class ShortIdRow(TypedDict):
    """An id such as `i-0123456789abcdef0`. A router has two: as a VPC, and as a route table."""

    id: str
    kind: str
    resource_id: str


short_ids = TypedTable[ShortIdRow](
    "short_id",
    METADATA,
    Column("id", String(SHORT_ID_LENGTH), primary_key=True),
    Column("kind", String(16), nullable=False),
    Column("resource_id", String(RESOURCE_ID_LENGTH), nullable=False),
    UniqueConstraint("kind", "resource_id"),
)


class TagRow(TypedDict):
    """A tag on a short id. Each project sees only its own tags, even on a shared image."""

    project_id: str
    resource_id: str
    key: str
    value: str


tags = TypedTable[TagRow](
    "tag",
    METADATA,
    Column("project_id", String(64), primary_key=True),
    Column("resource_id", String(SHORT_ID_LENGTH), primary_key=True),
    Column("key", String(TAG_KEY_LENGTH), primary_key=True),
    Column("value", String(TAG_VALUE_LENGTH), nullable=False),
)


class FactRow(TypedDict):
    """A further attribute of a resource; see `compute.ec2.records.Fact`."""

    resource_id: str
    name: str
    project_id: str
    value: str


facts = TypedTable[FactRow](
    "fact",
    METADATA,
    Column("resource_id", String(RESOURCE_ID_LENGTH), primary_key=True),
    Column("name", String(16), primary_key=True),
    Column("project_id", String(64), nullable=False, index=True),
    Column("value", String(255), nullable=False),
)

SCHEMA = Schema("ec2", METADATA, "compute.ec2.migrations")
