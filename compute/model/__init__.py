"""The compute service's tables. `rows` describes their columns; `compute.api` has Nova's names.

`compute.service.desired_state` computes the agents' desired state from these tables.
"""

from __future__ import annotations

from typing import Any

from sqlalchemy import (
    JSON,
    BigInteger,
    Column,
    Float,
    ForeignKey,
    Integer,
    LargeBinary,
    String,
    Table,
    Text,
    UniqueConstraint,
)

from atoll.sql import Schema
from atoll.sql.columns import (
    ID_LENGTH,
    flag,
    json_value,
    key,
    new_metadata,
    number,
    serial,
    text,
)
from atoll.sql.typed_table import TypedTable
from compute.model.rows import (
    ActionRow,
    AggregateRow,
    AllocationRow,
    DiskRow,
    FlavorRow,
    GroupRow,
    HostRow,
    InterfaceRow,
    KeyPairRow,
    MigrationRow,
    SagaRow,
    ServerRow,
    TombstoneRow,
)

FLAVOR_ID_LENGTH = 255
TIME_LENGTH = 20
METADATA = new_metadata()


def _server_id(**more: Any) -> Column[str]:
    target = ForeignKey("server.id", ondelete="CASCADE")
    return Column("server_id", String(ID_LENGTH), target, nullable=False, index=True, **more)


flavors = TypedTable[FlavorRow](
    "flavor",
    METADATA,
    Column("id", String(FLAVOR_ID_LENGTH), primary_key=True),
    Column("name", String(255), nullable=False, unique=True),
    Column("vcpus", Integer, nullable=False),
    Column("memory_mib", Integer, nullable=False),
    number("disk_gib"),
    number("ephemeral_gib"),
    number("swap_mib"),
    Column("rxtx_factor", Float, nullable=False, default=1.0),
    flag("is_public", default=True),
    json_value("extra_specs", {}),
    Column("description", Text, nullable=False, default=""),
    text("created_at", TIME_LENGTH),
)

flavor_access = Table(
    "flavor_access",
    METADATA,
    Column(
        "flavor_id",
        String(FLAVOR_ID_LENGTH),
        ForeignKey("flavor.id", ondelete="CASCADE"),
        primary_key=True,
    ),
    Column("project_id", String(64), primary_key=True),
)
"""The projects that may use a private flavor."""


key_pairs = TypedTable[KeyPairRow](
    "key_pair",
    METADATA,
    key(),
    Column("user_id", String(64), nullable=False),
    Column("name", String(255), nullable=False),
    text("kind", 8),
    Column("public_key", Text, nullable=False),
    text("fingerprint"),
    text("created_at", TIME_LENGTH),
    UniqueConstraint("user_id", "name"),
)


groups = TypedTable[GroupRow](
    "server_group",
    METADATA,
    key(),
    text("name"),
    text("project_id", 64, index=True),
    text("user_id", 64),
    text("policy", 32),
    number("per_host_max"),
)


hosts = TypedTable[HostRow](
    "host",
    METADATA,
    serial(),
    Column("name", String(255), nullable=False, unique=True),
    text("zone"),
    flag("is_enabled", default=True),
    text("disabled_reason"),
    number("heard_ms"),
    number("vcpus"),
    number("memory_mib"),
    number("vcpus_used"),
    number("memory_used_mib"),
    json_value("facts", {}),
    json_value("unknown", []),
    text("id", ID_LENGTH),
    flag("is_forced_down"),
    json_value("labels", {}),
    text("baseline", 32, index=True),
)


aggregates = TypedTable[AggregateRow](
    "aggregate",
    METADATA,
    serial(),
    text("id", ID_LENGTH),
    Column("name", String(255), nullable=False, unique=True),
    json_value("hosts", []),
    json_value("metadata", {}),
    number("created_ms"),
    number("updated_ms"),
)


servers = TypedTable[ServerRow](
    "server",
    METADATA,
    key(),
    text("project_id", 64, index=True),
    text("user_id", 64),
    text("name"),
    text("created_at", TIME_LENGTH, index=True),
    text("updated_at", TIME_LENGTH),
    text("launched_at", TIME_LENGTH),
    text("deleted_at", TIME_LENGTH, index=True),
    text("vm_state", 16),
    text("task_state", 32),
    Column("fault", JSON(none_as_null=True)),
    text("host", index=True),
    text("zone"),
    Column("flavor", JSON, nullable=False),
    text("image_id", ID_LENGTH),
    text("key_name"),
    Column("public_key", Text, nullable=False, default=""),
    Column("user_data", Text, nullable=False, default=""),
    json_value("metadata", {}),
    json_value("hints", {}),
    text("group_id", ID_LENGTH, index=True),
    text("reservation_id", 32),
    number("launch_index"),
    text("access_ipv4", 64),
    text("access_ipv6", 64),
    flag("is_auto_disk", default=True),
    text("power", 8),
    number("starts"),
    Column("grace_s", Float, nullable=False, default=0.0),
    flag("is_defined"),
    Column("revision", BigInteger, nullable=False, default=0, index=True),
    json_value("found", {}),
    text("locked_by", 8),
    text("hostname"),
    text("admin_password"),
    Column("password", Text, nullable=False, default=""),
    json_value("first_boot", {}),
    json_value("personality", []),
    text("description"),
    text("locked_reason"),
    flag("has_config_drive"),
    json_value("image_properties", {}),
    text("snapshot_id", ID_LENGTH),
    number("acted_ms"),
    json_value("hardware", {}),
    json_value("rescue_hardware", {}),
)

nvram = Table(
    "nvram",
    METADATA,
    _server_id(primary_key=True),
    Column("part", String(8), primary_key=True),
    Column("sealed", LargeBinary(2**22), nullable=False),
)
"""Servers' UEFI variables and TPM state; see `compute.service.nvram`."""

tags = Table(
    "tag", METADATA, _server_id(primary_key=True), Column("name", String(60), primary_key=True)
)


allocations = TypedTable[AllocationRow](
    "allocation",
    METADATA,
    _server_id(primary_key=True),
    Column("host", String(255), primary_key=True),
    number("vcpus"),
    number("memory_mib"),
)


migrations = TypedTable[MigrationRow](
    "migration",
    METADATA,
    serial(),
    text("id", ID_LENGTH, index=True),
    _server_id(),
    text("kind", 16),
    text("status", 16, index=True),
    text("source"),
    text("destination"),
    json_value("before", {}),
    text("secret", 64),
    flag("is_forced"),
    Column("message", Text, nullable=False, default=""),
    text("user_id", 64),
    text("project_id", 64),
    number("created_ms"),
    number("updated_ms"),
)


disks = TypedTable[DiskRow](
    "disk",
    METADATA,
    key(),
    _server_id(),
    number("number"),
    text("volume_id", ID_LENGTH, index=True),
    Column("source", JSON(none_as_null=True)),
    number("size_gib"),
    text("device", 32),
    flag("is_hidden"),
    flag("dies_with_server"),
    text("state", 8),
    text("tag", 60),
    Column("uri", Text, nullable=False, default=""),
    text("role", 16),
    text("attachment_id", ID_LENGTH),
    text("host"),
    json_value("spare", {}),
    json_value("swap", {}),
    json_value("serial", {}),
    text("home"),
    flag("is_read_only"),
)


interfaces = TypedTable[InterfaceRow](
    "interface",
    METADATA,
    key(),
    _server_id(),
    number("number"),
    json_value("asked", {}),
    flag("dies_with_server"),
    text("state", 8),
    text("tag", 60),
)


actions = TypedTable[ActionRow](
    "action",
    METADATA,
    serial(),
    _server_id(),
    text("request_id", 64),
    text("name", 64),
    text("user_id", 64),
    text("project_id", 64),
    number("began_ms"),
    number("ended_ms"),
    Column("message", Text, nullable=False, default=""),
    text("host"),
    json_value("events", []),
)


sagas = TypedTable[SagaRow](
    "saga",
    METADATA,
    Column("action", BigInteger, primary_key=True, autoincrement=False),
    _server_id(),
    text("name", 32),
    json_value("facts", {}),
    text("course", 8),
    number("position"),
    number("tries"),
    text("holder"),
    number("held_until_ms"),
)

user_quotas = Table(
    "user_quota",
    METADATA,
    Column("project_id", String(64), primary_key=True),
    Column("user_id", String(64), primary_key=True),
    json_value("quotas", {}),
)
"""Quota limits for single users within a project."""


tombstones = TypedTable[TombstoneRow](
    "tombstone",
    METADATA,
    key(),
    Column("host", String(255), primary_key=True),
    Column("revision", BigInteger, nullable=False, index=True),
)

progress = Table(
    "progress",
    METADATA,
    Column("id", Integer, primary_key=True),
    Column("revision", BigInteger, nullable=False),
)
"""One row: the latest revision of all hosts' desired state."""

bundle_keys = Table(
    "bundle_key",
    METADATA,
    Column("id", Integer, primary_key=True),
    Column("sealed", LargeBinary, nullable=False),
)
"""At most one row: the private key that decrypts the keys of bundles."""

SCHEMA = Schema(
    "compute", METADATA, "compute.migrations", recovered="compute.service.hosts.hosts:presume_lost"
)
