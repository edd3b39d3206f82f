"""EC2's own tables: short ids, tags, and facts that the native services cannot store."""

from __future__ import annotations

from sqlalchemy import Column, String, Table, UniqueConstraint

from atoll.sql import Schema
from atoll.sql.columns import new_metadata

SHORT_ID_LENGTH = 32
RESOURCE_ID_LENGTH = 64
TAG_KEY_LENGTH, TAG_VALUE_LENGTH = 128, 256
METADATA = new_metadata()

short_ids = Table(
    "short_id",
    METADATA,
    Column("id", String(SHORT_ID_LENGTH), primary_key=True),
    Column("kind", String(16), nullable=False),
    Column("resource_id", String(RESOURCE_ID_LENGTH), nullable=False),
    UniqueConstraint("kind", "resource_id"),
)
"""Ids such as `i-0123456789abcdef0`. A router has two: as a VPC, and as a route table."""

tags = Table(
    "tag",
    METADATA,
    Column("project_id", String(64), primary_key=True),
    Column("resource_id", String(SHORT_ID_LENGTH), primary_key=True),
    Column("key", String(TAG_KEY_LENGTH), primary_key=True),
    Column("value", String(TAG_VALUE_LENGTH), nullable=False),
)
"""Tags by short id. Each project sees only its own tags, even on a shared image."""

facts = Table(
    "fact",
    METADATA,
    Column("resource_id", String(RESOURCE_ID_LENGTH), primary_key=True),
    Column("name", String(16), primary_key=True),
    Column("project_id", String(64), nullable=False, index=True),
    Column("value", String(255), nullable=False),
)
"""Further attributes of resources; see `compute.ec2.records.Fact`."""

SCHEMA = Schema("ec2", METADATA, "compute.ec2.migrations")
