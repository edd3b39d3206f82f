"""The image service's tables."""

from __future__ import annotations

from typing import Any, TypedDict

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
from atoll.sql.typed_table import TypedTable

METADATA = MetaData()
_ID = 36
_TIME = 20


class ImageRow(TypedDict):
    """An image.

    Attributes:
        data: the id of the location that a client uploaded or staged the data to.
        extra: the custom properties.
    """

    id: str
    name: str | None
    owner: str
    status: str
    visibility: str
    protected: bool
    os_hidden: bool
    disk_format: str | None
    container_format: str | None
    min_disk: int
    min_ram: int
    size: int | None
    virtual_size: int | None
    checksum: str | None
    os_hash_algo: str | None
    os_hash_value: str | None
    created_at: str
    updated_at: str
    data: str | None
    extra: dict[str, str]
    os_glance_importing_to_stores: str | None
    os_glance_failed_import: str | None


class MemberRow(TypedDict):
    """A project that an image is shared with."""

    image_id: str
    member_id: str
    status: str
    created_at: str
    updated_at: str


class LocationRow(TypedDict):
    """A copy of an image's data. The row exists from before the first write until after deletion.

    Attributes:
        url: set for data that stays on a web server.
        upload_id: set for a multipart upload, as is `part_size`.
        host: set for an entry of that host's cache, as is `hits`.
    """

    id: str
    image_id: str
    store: str
    state: str
    size: int
    created_at: str
    touched_at: str
    url: str | None
    upload_id: str | None
    part_size: int | None
    host: str | None
    hits: int | None


class TaskRow(TypedDict):
    """An import.

    Attributes:
        number: orders the imports of one image.
        input: the client's request.
        plan: an `image.service.tasks.Plan`.
    """

    id: str
    image_id: str
    number: int
    type: str
    status: str
    owner: str
    user_id: str
    request_id: str
    input: dict[str, Any]
    plan: dict[str, Any]
    attempts: int
    message: str
    created_at: str
    updated_at: str


images = TypedTable[ImageRow](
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

tags = Table(
    "tags",
    METADATA,
    Column("image_id", String(_ID), ForeignKey("images.id", ondelete="CASCADE"), primary_key=True),
    Column("tag", String(255), primary_key=True),
)

members = TypedTable[MemberRow](
    "members",
    METADATA,
    Column("image_id", String(_ID), ForeignKey("images.id", ondelete="CASCADE"), primary_key=True),
    Column("member_id", String(64), primary_key=True),
    Column("status", String(16), nullable=False),
    Column("created_at", String(_TIME), nullable=False),
    Column("updated_at", String(_TIME), nullable=False),
)

locations = TypedTable[LocationRow](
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

deleted_images = Table(
    "deleted_images",
    METADATA,
    Column("id", String(_ID), primary_key=True),
)
"""Ids are never reused: servers, bases and other clouds assume that an id's data never changes."""

tasks = TypedTable[TaskRow](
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
"""Namespaces of metadata definitions. `id` is the name, and `extra` holds the definitions."""

SCHEMA = Schema("image", METADATA, "image.migrations")
