"""The tables of images."""

from __future__ import annotations

from sqlalchemy import (
    JSON,
    BigInteger,
    Boolean,
    Column,
    ForeignKey,
    Integer,
    MetaData,
    String,
    Table,
    Text,
)

from atoll.sql import Schema

METADATA = MetaData()
_ID = 36
_TIME = 20

images = Table(
    "images",
    METADATA,
    Column("id", String(_ID), primary_key=True),
    Column("name", String(255), index=True),
    Column("owner", String(64), nullable=False, index=True),
    Column("status", String(16), nullable=False),
    Column("visibility", String(16), nullable=False),
    Column("protected", Boolean, nullable=False),
    Column("os_hidden", Boolean, nullable=False),
    Column("disk_format", String(16)),
    Column("container_format", String(16)),
    Column("min_disk", Integer, nullable=False),
    Column("min_ram", Integer, nullable=False),
    Column("size", BigInteger),
    Column("virtual_size", BigInteger),
    Column("checksum", String(32), index=True),
    Column("os_hash_algo", String(16)),
    Column("os_hash_value", String(128)),
    Column("created_at", String(_TIME), nullable=False, index=True),
    Column("updated_at", String(_TIME), nullable=False),
    Column("data", String(_ID)),
    Column("extra", JSON, nullable=False),
    Column("os_glance_importing_to_stores", Text),
    Column("os_glance_failed_import", Text),
)
"""`data` is the location that a client's bytes came to; `extra` has the properties of users."""

tags = Table(
    "tags",
    METADATA,
    Column("image_id", String(_ID), ForeignKey("images.id", ondelete="CASCADE"), primary_key=True),
    Column("tag", String(255), primary_key=True),
)

members = Table(
    "members",
    METADATA,
    Column("image_id", String(_ID), ForeignKey("images.id", ondelete="CASCADE"), primary_key=True),
    Column("member_id", String(64), primary_key=True),
    Column("status", String(16), nullable=False),
    Column("created_at", String(_TIME), nullable=False),
    Column("updated_at", String(_TIME), nullable=False),
)
"""Projects with which a shared image is shared."""

locations = Table(
    "locations",
    METADATA,
    Column("id", String(_ID), primary_key=True),
    Column("image_id", String(_ID), nullable=False, index=True),
    Column("store", String(32), nullable=False),
    Column("state", String(16), nullable=False, index=True),
    Column("size", BigInteger, nullable=False),
    Column("created_at", String(_TIME), nullable=False),
    Column("touched_at", String(_TIME), nullable=False),
    Column("url", Text),
    Column("upload_id", String(128)),
    Column("part_size", BigInteger),
    Column("host", String(255)),
    Column("hits", BigInteger),
)
"""Copies of an image's bytes. A row is there before the first byte, and until the last is gone."""

deleted_images = Table(
    "deleted_images",
    METADATA,
    Column("id", String(_ID), primary_key=True),
)
"""An id is never used again: servers, bases and other clouds take it to mean the same bytes."""

tasks = Table(
    "tasks",
    METADATA,
    Column("id", String(_ID), primary_key=True),
    Column("image_id", String(_ID), nullable=False, index=True),
    Column("number", Integer, nullable=False),
    Column("type", String(32), nullable=False),
    Column("status", String(16), nullable=False, index=True),
    Column("owner", String(64), nullable=False),
    Column("user_id", String(64), nullable=False),
    Column("request_id", String(64), nullable=False),
    Column("input", JSON, nullable=False),
    Column("plan", JSON, nullable=False),
    Column("attempts", Integer, nullable=False),
    Column("message", Text, nullable=False),
    Column("created_at", String(_TIME), nullable=False),
    Column("updated_at", String(_TIME), nullable=False),
)
"""Imports. `input` is what the client said, `plan` what is done; `number` orders an image's."""

namespaces = Table(
    "namespaces",
    METADATA,
    Column("id", String(80), primary_key=True),
    Column("owner", String(64), nullable=False),
    Column("visibility", String(16), nullable=False),
    Column("protected", Boolean, nullable=False),
    Column("created_at", String(_TIME), nullable=False),
    Column("updated_at", String(_TIME), nullable=False),
    Column("extra", JSON, nullable=False),
)
"""Of metadata definitions. The id is the name; `extra` has the definitions."""

SCHEMA = Schema("image", METADATA, "image.migrations")
