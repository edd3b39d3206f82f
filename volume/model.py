"""The tables of volumes. Columns are called by our own words; `volume.api` has Cinder's."""

from __future__ import annotations

from typing import Any

from sqlalchemy import (
    JSON,
    Boolean,
    Column,
    ForeignKey,
    String,
    Table,
)

from atoll.sql import Schema
from atoll.sql.columns import (
    ID_LENGTH,
    flag,
    json_value,
    key,
    long_text,
    new_metadata,
    number,
    serial,
    text,
)

TIME_LENGTH = 26
METADATA = new_metadata()


def _owned() -> tuple[Column[Any], ...]:
    """Return what all has that a user makes. A state that cannot last ends at `deadline_ms`."""
    return (
        key(),
        text("project_id", 64, index=True),
        text("user_id", 64),
        Column("name", String(255)),
        Column("description", String(255)),
        text("status", 32),
        text("created_at", TIME_LENGTH, index=True),
        text("updated_at", TIME_LENGTH),
        number("deadline_ms"),
    )


def _sized() -> tuple[Column[Any], ...]:
    """Return what volumes, snapshots and backups have."""
    return (*_owned(), number("size_gib"), json_value("metadata", {}))


def _type() -> tuple[Column[Any], ...]:
    """Return what the types of volumes and of groups have."""
    return (
        key(),
        Column("name", String(255), nullable=False, unique=True),
        Column("description", String(255)),
        flag("is_public", default=True),
        json_value("extra_specs", {}),
        text("created_at", TIME_LENGTH, index=True),
    )


types = Table(
    "volume_type",
    METADATA,
    *_type(),
    json_value("projects", []),
    text("qos_id", ID_LENGTH),
    Column("encryption", JSON),
)
"""`projects` see a type that is not public."""

group_types = Table("group_type", METADATA, *_type())

default_types = Table(
    "default_type",
    METADATA,
    Column("id", String(64), primary_key=True),
    text("type_id", ID_LENGTH),
)
"""By the id of the project."""

qos_specs = Table(
    "qos_specs",
    METADATA,
    key(),
    Column("name", String(255), nullable=False, unique=True),
    text("consumer", 16),
    json_value("specs", {}),
    text("created_at", TIME_LENGTH),
)

volumes = Table(
    "volume",
    METADATA,
    *_sized(),
    Column("type_id", String(ID_LENGTH), ForeignKey("volume_type.id"), index=True),
    text("zone"),
    flag("is_bootable"),
    flag("is_hidden"),
    json_value("image_metadata", {}),
    text("snapshot_id", ID_LENGTH),
    text("source_id", ID_LENGTH),
    text("disk_id", ID_LENGTH),
    text("host"),
    text("group_id", ID_LENGTH, index=True),
    text("migration_status", 16),
    Column("is_read_only", Boolean),
)
"""`host` is the back end that works on the disk; both are empty if it could not be made. What is
hidden is a server's own."""

snapshots = Table(
    "snapshot",
    METADATA,
    *_sized(),
    Column("volume_id", String(ID_LENGTH), ForeignKey("volume.id"), nullable=False, index=True),
    text("disk_id", ID_LENGTH),
    text("host"),
    text("group_snapshot_id", ID_LENGTH, index=True),
    text("progress", 8),
)

backups = Table(
    "backup",
    METADATA,
    *_sized(),
    text("volume_id", ID_LENGTH, index=True),
    text("snapshot_id", ID_LENGTH),
    text("zone"),
    flag("is_incremental"),
    text("data_at", TIME_LENGTH),
    number("object_count"),
    long_text("problem"),
    text("archive_project_id", 64),
    text("archive_id", ID_LENGTH, index=True),
    flag("is_bootable"),
    json_value("image_metadata", {}),
    json_value("volume_metadata", {}),
    text("rehearsal", 16),
    text("rehearsed_at", TIME_LENGTH),
    long_text("rehearsal_problem"),
)
"""A backup whose record was imported has the archive of the one that was exported."""

groups = Table(
    "volume_group",
    METADATA,
    *_owned(),
    text("type_id", ID_LENGTH),
    json_value("volume_types", []),
    text("host"),
    text("zone"),
    text("source_id", ID_LENGTH),
    text("snapshot_id", ID_LENGTH),
)

group_snapshots = Table(
    "group_snapshot",
    METADATA,
    *_owned(),
    text("type_id", ID_LENGTH),
    text("group_id", ID_LENGTH, index=True),
)

transfers = Table(
    "transfer",
    METADATA,
    key(),
    text("project_id", 64, index=True),
    Column("name", String(255)),
    text("volume_id", ID_LENGTH, index=True),
    text("key_hash", 64),
    flag("no_snapshots"),
    text("created_at", TIME_LENGTH),
)

attachments = Table(
    "attachment",
    METADATA,
    key(),
    Column(
        "volume_id",
        String(ID_LENGTH),
        ForeignKey("volume.id", ondelete="CASCADE"),
        nullable=False,
        index=True,
    ),
    text("status", 32),
    text("server_id", ID_LENGTH, index=True),
    text("host"),
    text("device"),
    text("mode", 8),
    flag("is_served"),
    flag("is_guarded"),
    long_text("uri"),
    long_text("problem"),
    text("attached_at", TIME_LENGTH),
    number("deadline_ms"),
)
"""Volumes in servers. `uri` and `problem` are what the host's agent told of one that is served. One
that is guarded was made by the service of servers, which alone may end it."""

bases = Table(
    "image_base",
    METADATA,
    key(),
    text("image_id", ID_LENGTH, index=True),
    text("pool"),
    text("status", 32),
    long_text("problem"),
    text("created_at", TIME_LENGTH),
    number("size_bytes"),
    number("used_ms"),
)
"""Images as disks, by the id of the disk."""

uploads = Table(
    "volume_upload",
    METADATA,
    key(),
    text("project_id", 64),
    text("volume_id", ID_LENGTH),
    text("host"),
    number("size_bytes"),
    long_text("problem"),
    number("deadline_ms"),
)
"""Volumes that become images, by the id of the image. It has a size once its file is packed."""

orders = Table(
    "disk_order",
    METADATA,
    serial(),
    Column("id", String(ID_LENGTH), nullable=False, unique=True),
    text("host"),
    json_value("body", {}),
    text("subject_id", ID_LENGTH, index=True),
    text("purpose", 32),
    json_value("changes", {}),
    text("request_id", 64),
    number("retry_ms"),
    number("deadline_ms"),
)
"""What back ends have not reported as done yet; see `volume.service.tasks`."""

hosts = Table(
    "host",
    METADATA,
    serial(),
    Column("name", String(255), nullable=False, unique=True),
    flag("is_enabled", default=True),
    text("disabled_reason"),
    number("heard_ms"),
    number("size_bytes"),
    number("free_bytes"),
    text("cluster"),
    text("zone"),
    flag("is_default"),
    flag("is_frozen"),
)
"""The back ends that were heard of; see `volume.service.scheduler.Backend`."""

messages = Table(
    "message",
    METADATA,
    key(),
    text("project_id", 64, index=True),
    text("request_id", 64),
    text("resource_type", 32),
    text("resource_uuid", ID_LENGTH, index=True),
    text("event_id", 32),
    long_text("text"),
    text("created_at", TIME_LENGTH, index=True),
)
"""Why something failed that nobody waited for, in words for its owner."""

SCHEMA = Schema("volume", METADATA, "volume.migrations")
