"""The volume service's tables. `volume.api` maps their columns to Cinder's field names."""

from __future__ import annotations

from typing import Any, TypedDict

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
from atoll.sql.typed_table import TypedTable

TIME_LENGTH = 26
METADATA = new_metadata()


class OwnedRow(TypedDict):
    """The columns of all resources that users create.

    A transitional status expires at `deadline_ms`, unless that is 0.
    """

    id: str
    project_id: str
    user_id: str
    name: str | None
    description: str | None
    status: str
    created_at: str
    updated_at: str
    deadline_ms: int


class SizedRow(OwnedRow):
    """The columns that volumes, snapshots and backups share."""

    size_gib: int
    metadata: dict[str, str]


class DiskRow(SizedRow):
    """A volume or snapshot. `host` is the back end. Both are empty if creation failed."""

    disk_id: str
    host: str


class VolumeRow(DiskRow):
    """A volume. A hidden one is a server's root or ephemeral disk, which the API does not show."""

    type_id: str | None
    zone: str
    is_bootable: bool
    is_hidden: bool
    image_metadata: dict[str, str]
    snapshot_id: str
    source_id: str
    group_id: str
    migration_status: str
    is_read_only: bool | None


class SnapshotRow(DiskRow):
    """A snapshot of a volume."""

    volume_id: str
    group_snapshot_id: str
    progress: str


class BackupRow(SizedRow):
    """A backup. An imported backup record refers to the archive of the exported backup."""

    volume_id: str
    snapshot_id: str
    zone: str
    is_incremental: bool
    data_at: str
    object_count: int
    problem: str
    archive_project_id: str
    archive_id: str
    is_bootable: bool
    image_metadata: dict[str, str]
    volume_metadata: dict[str, str]
    rehearsal: str
    rehearsed_at: str
    rehearsal_problem: str


class TypeRow(TypedDict):
    """A group type, or the columns that a volume type shares with one."""

    id: str
    name: str
    description: str | None
    is_public: bool
    extra_specs: dict[str, str | None]
    created_at: str


class VolumeTypeRow(TypeRow):
    """A volume type. `projects` have access to it if it is not public."""

    projects: list[str]
    qos_id: str
    encryption: dict[str, str | int | None] | None


class QosRow(TypedDict):
    """A set of QoS specs."""

    id: str
    name: str
    consumer: str
    specs: dict[str, str]
    created_at: str


class GroupRow(OwnedRow):
    """A group of volumes."""

    type_id: str
    volume_types: list[str]
    host: str
    zone: str
    source_id: str
    snapshot_id: str


class GroupSnapshotRow(OwnedRow):
    """A snapshot of a group."""

    type_id: str
    group_id: str


class TransferRow(TypedDict):
    """An offer of a volume to another project."""

    id: str
    project_id: str
    name: str | None
    volume_id: str
    key_hash: str
    no_snapshots: bool
    created_at: str


class AttachmentRow(TypedDict):
    """An attachment of a volume to a server.

    Attributes:
        is_served: whether `host` has an NBD export for it, or was asked to open one.
        is_guarded: whether the compute service created it. Only that service may then delete it.
        uri: the address of the export, once the agent has opened it.
        problem: why the agent could not open the export.
    """

    id: str
    volume_id: str
    status: str
    server_id: str
    host: str
    device: str
    mode: str
    is_served: bool
    is_guarded: bool
    uri: str
    problem: str
    attached_at: str
    deadline_ms: int


class BaseRow(TypedDict):
    """An image converted to a disk, which volumes are cloned from. `id` is the disk's id."""

    id: str
    image_id: str
    pool: str
    status: str
    problem: str
    created_at: str
    size_bytes: int
    used_ms: int


class UploadRow(TypedDict):
    """An upload of a volume to the image `id`. `size_bytes` is set once the file is written."""

    id: str
    project_id: str
    volume_id: str
    host: str
    size_bytes: int
    problem: str
    deadline_ms: int


class TaskRow(TypedDict):
    """A task that its back end has not reported as finished; see `volume.service.tasks`."""

    number: int
    id: str
    host: str
    body: dict[str, Any]
    subject_id: str
    purpose: str
    changes: dict[str, Any]
    request_id: str
    retry_ms: int
    deadline_ms: int


class MessageRow(TypedDict):
    """A user message: why an asynchronous operation failed."""

    id: str
    project_id: str
    request_id: str
    resource_type: str
    resource_uuid: str
    event_id: str
    text: str
    created_at: str


def _owned() -> tuple[Column[Any], ...]:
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
    return (*_owned(), number("size_gib"), json_value("metadata", {}))


def _type() -> tuple[Column[Any], ...]:
    return (
        key(),
        Column("name", String(255), nullable=False, unique=True),
        Column("description", String(255)),
        flag("is_public", default=True),
        json_value("extra_specs", {}),
        text("created_at", TIME_LENGTH, index=True),
    )


types = TypedTable[VolumeTypeRow](
    "volume_type",
    METADATA,
    *_type(),
    json_value("projects", []),
    text("qos_id", ID_LENGTH),
    Column("encryption", JSON),
)

group_types = TypedTable[TypeRow]("group_type", METADATA, *_type())

default_types = Table(
    "default_type",
    METADATA,
    Column("id", String(64), primary_key=True),
    text("type_id", ID_LENGTH),
)
"""Each project's default volume type; `id` is the project's id."""

qos_specs = TypedTable[QosRow](
    "qos_specs",
    METADATA,
    key(),
    Column("name", String(255), nullable=False, unique=True),
    text("consumer", 16),
    json_value("specs", {}),
    text("created_at", TIME_LENGTH),
)

volumes = TypedTable[VolumeRow](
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

snapshots = TypedTable[SnapshotRow](
    "snapshot",
    METADATA,
    *_sized(),
    Column("volume_id", String(ID_LENGTH), ForeignKey("volume.id"), nullable=False, index=True),
    text("disk_id", ID_LENGTH),
    text("host"),
    text("group_snapshot_id", ID_LENGTH, index=True),
    text("progress", 8),
)

backups = TypedTable[BackupRow](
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

groups = TypedTable[GroupRow](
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

group_snapshots = TypedTable[GroupSnapshotRow](
    "group_snapshot",
    METADATA,
    *_owned(),
    text("type_id", ID_LENGTH),
    text("group_id", ID_LENGTH, index=True),
)

transfers = TypedTable[TransferRow](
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

attachments = TypedTable[AttachmentRow](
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

bases = TypedTable[BaseRow](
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

uploads = TypedTable[UploadRow](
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

tasks = TypedTable[TaskRow](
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
"""The back ends that have reported; see `volume.service.scheduler.Backend`."""

messages = TypedTable[MessageRow](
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

SCHEMA = Schema("volume", METADATA, "volume.migrations")
