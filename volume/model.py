"""The tables of volumes. Columns are called by our own words; `volume.api` has Cinder's."""

from __future__ import annotations

from typing import Any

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

ID_LENGTH = 36
TIME_LENGTH = 26
METADATA = MetaData(
    naming_convention={
        "ix": "ix_%(column_0_N_label)s",
        "uq": "uq_%(table_name)s_%(column_0_N_name)s",
        "fk": "fk_%(table_name)s_%(column_0_N_name)s_%(referred_table_name)s",
        "pk": "pk_%(table_name)s",
    }
)


def _text(name: str, length: int = 255, **more: Any) -> Column[str]:
    return Column(name, String(length), nullable=False, default="", **more)


def _number(name: str) -> Column[int]:
    return Column(name, BigInteger, nullable=False, default=0)


def _flag(name: str, *, default: bool = False) -> Column[bool]:
    return Column(name, Boolean, nullable=False, default=default)


def _json(name: str, default: object) -> Column[Any]:
    return Column(name, JSON, nullable=False, default=default)


def _prose(name: str) -> Column[str]:
    return Column(name, Text, nullable=False, default="")


def _id() -> Column[str]:
    return Column("id", String(ID_LENGTH), primary_key=True)


def _serial() -> Column[int]:
    return Column("number", BigInteger().with_variant(Integer, "sqlite"), primary_key=True)


def _owned() -> tuple[Column[Any], ...]:
    """Return what all has that a user makes. A state that cannot last ends at `deadline_ms`."""
    return (
        _id(),
        _text("project_id", 64, index=True),
        _text("user_id", 64),
        Column("name", String(255)),
        Column("description", String(255)),
        _text("status", 32),
        _text("created_at", TIME_LENGTH, index=True),
        _text("updated_at", TIME_LENGTH),
        _number("deadline_ms"),
    )


def _sized() -> tuple[Column[Any], ...]:
    """Return what volumes, snapshots and backups have."""
    return (*_owned(), _number("size_gib"), _json("metadata", {}))


def _type() -> tuple[Column[Any], ...]:
    """Return what the types of volumes and of groups have."""
    return (
        _id(),
        Column("name", String(255), nullable=False, unique=True),
        Column("description", String(255)),
        _flag("is_public", default=True),
        _json("extra_specs", {}),
        _text("created_at", TIME_LENGTH, index=True),
    )


types = Table(
    "volume_type",
    METADATA,
    *_type(),
    _json("projects", []),
    _text("qos_id", ID_LENGTH),
    Column("encryption", JSON),
)
"""`projects` see a type that is not public."""

group_types = Table("group_type", METADATA, *_type())

default_types = Table(
    "default_type",
    METADATA,
    Column("id", String(64), primary_key=True),
    _text("type_id", ID_LENGTH),
)
"""By the id of the project."""

qos_specs = Table(
    "qos_specs",
    METADATA,
    _id(),
    Column("name", String(255), nullable=False, unique=True),
    _text("consumer", 16),
    _json("specs", {}),
    _text("created_at", TIME_LENGTH),
)

volumes = Table(
    "volume",
    METADATA,
    *_sized(),
    Column("type_id", String(ID_LENGTH), ForeignKey("volume_type.id"), index=True),
    _text("zone"),
    _flag("is_bootable"),
    _flag("is_hidden"),
    _json("image_metadata", {}),
    _text("snapshot_id", ID_LENGTH),
    _text("source_id", ID_LENGTH),
    _text("disk_id", ID_LENGTH),
    _text("host"),
    _text("group_id", ID_LENGTH, index=True),
    _text("migration_status", 16),
    Column("is_read_only", Boolean),
)
"""`host` is the back end that works on the disk; both are empty if it could not be made. What is
hidden is a server's own."""

snapshots = Table(
    "snapshot",
    METADATA,
    *_sized(),
    Column("volume_id", String(ID_LENGTH), ForeignKey("volume.id"), nullable=False, index=True),
    _text("disk_id", ID_LENGTH),
    _text("host"),
    _text("group_snapshot_id", ID_LENGTH, index=True),
    _text("progress", 8),
)

backups = Table(
    "backup",
    METADATA,
    *_sized(),
    _text("volume_id", ID_LENGTH, index=True),
    _text("snapshot_id", ID_LENGTH),
    _text("zone"),
    _flag("is_incremental"),
    _text("data_at", TIME_LENGTH),
    _number("object_count"),
    _prose("problem"),
    _text("archive_project_id", 64),
    _text("archive_id", ID_LENGTH, index=True),
    _flag("is_bootable"),
    _json("image_metadata", {}),
    _json("volume_metadata", {}),
    _text("rehearsal", 16),
    _text("rehearsed_at", TIME_LENGTH),
    _prose("rehearsal_problem"),
)
"""A backup whose record was imported has the archive of the one that was exported."""

groups = Table(
    "volume_group",
    METADATA,
    *_owned(),
    _text("type_id", ID_LENGTH),
    _json("volume_types", []),
    _text("host"),
    _text("zone"),
    _text("source_id", ID_LENGTH),
    _text("snapshot_id", ID_LENGTH),
)

group_snapshots = Table(
    "group_snapshot",
    METADATA,
    *_owned(),
    _text("type_id", ID_LENGTH),
    _text("group_id", ID_LENGTH, index=True),
)

transfers = Table(
    "transfer",
    METADATA,
    _id(),
    _text("project_id", 64, index=True),
    Column("name", String(255)),
    _text("volume_id", ID_LENGTH, index=True),
    _text("key_hash", 64),
    _flag("no_snapshots"),
    _text("created_at", TIME_LENGTH),
)

attachments = Table(
    "attachment",
    METADATA,
    _id(),
    Column(
        "volume_id",
        String(ID_LENGTH),
        ForeignKey("volume.id", ondelete="CASCADE"),
        nullable=False,
        index=True,
    ),
    _text("status", 32),
    _text("server_id", ID_LENGTH, index=True),
    _text("host"),
    _text("device"),
    _text("mode", 8),
    _flag("is_served"),
    _flag("is_guarded"),
    _prose("uri"),
    _prose("problem"),
    _text("attached_at", TIME_LENGTH),
    _number("deadline_ms"),
)
"""Volumes in servers. `uri` and `problem` are what the host's agent told of one that is served. One
that is guarded was made by the service of servers, which alone may end it."""

bases = Table(
    "image_base",
    METADATA,
    _id(),
    _text("image_id", ID_LENGTH, index=True),
    _text("pool"),
    _text("status", 32),
    _prose("problem"),
    _text("created_at", TIME_LENGTH),
    _number("size_bytes"),
    _number("used_ms"),
)
"""Images as disks, by the id of the disk."""

uploads = Table(
    "volume_upload",
    METADATA,
    _id(),
    _text("project_id", 64),
    _text("volume_id", ID_LENGTH),
    _text("host"),
    _number("size_bytes"),
    _prose("problem"),
    _number("deadline_ms"),
)
"""Volumes that become images, by the id of the image. It has a size once its file is packed."""

orders = Table(
    "disk_order",
    METADATA,
    _serial(),
    Column("id", String(ID_LENGTH), nullable=False, unique=True),
    _text("host"),
    _json("body", {}),
    _text("subject_id", ID_LENGTH, index=True),
    _text("purpose", 32),
    _json("changes", {}),
    _text("request_id", 64),
    _number("retry_ms"),
    _number("deadline_ms"),
)
"""What back ends have not reported as done yet; see `volume.service.orders`."""

hosts = Table(
    "host",
    METADATA,
    _serial(),
    Column("name", String(255), nullable=False, unique=True),
    _flag("is_enabled", default=True),
    _text("disabled_reason"),
    _number("heard_ms"),
    _number("size_bytes"),
    _number("free_bytes"),
    _text("cluster"),
    _text("zone"),
    _flag("is_default"),
    _flag("is_frozen"),
)
"""The back ends that were heard of; see `volume.scheduler.Backend`."""

messages = Table(
    "message",
    METADATA,
    _id(),
    _text("project_id", 64, index=True),
    _text("request_id", 64),
    _text("resource_type", 32),
    _text("resource_uuid", ID_LENGTH, index=True),
    _text("event_id", 32),
    _prose("text"),
    _text("created_at", TIME_LENGTH, index=True),
)
"""Why something failed that nobody waited for, in words for its owner."""

SCHEMA = Schema("volume", METADATA, "volume.migrations")
