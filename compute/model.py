"""The tables of servers. Columns are called by our own words; `compute.api` has Nova's.

What agents are to make is computed from these tables when they ask (`compute.service.documents`).
"""

from __future__ import annotations

from typing import Any, TypedDict

from sqlalchemy import (
    JSON,
    BigInteger,
    Boolean,
    Column,
    Float,
    ForeignKey,
    Integer,
    LargeBinary,
    MetaData,
    String,
    Table,
    Text,
    UniqueConstraint,
)

from atoll.sql import Schema
from atoll.sql.typed_table import TypedTable

ID_LENGTH = 36
FLAVOR_ID_LENGTH = 255
TIME_LENGTH = 20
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


def _number(name: str, default: int = 0) -> Column[int]:
    return Column(name, BigInteger, nullable=False, default=default)


def _flag(name: str, *, default: bool = False) -> Column[bool]:
    return Column(name, Boolean, nullable=False, default=default)


def _serial() -> Column[int]:
    return Column("number", BigInteger().with_variant(Integer, "sqlite"), primary_key=True)


def _json(name: str, default: object) -> Column[Any]:
    return Column(name, JSON, nullable=False, default=default)


def _of_server(**more: Any) -> Column[str]:
    target = ForeignKey("server.id", ondelete="CASCADE")
    return Column("server_id", String(ID_LENGTH), target, nullable=False, index=True, **more)


flavors = Table(
    "flavor",
    METADATA,
    Column("id", String(FLAVOR_ID_LENGTH), primary_key=True),
    Column("name", String(255), nullable=False, unique=True),
    Column("vcpus", Integer, nullable=False),
    Column("memory_mib", Integer, nullable=False),
    _number("disk_gib"),
    _number("ephemeral_gib"),
    _number("swap_mib"),
    Column("rxtx_factor", Float, nullable=False, default=1.0),
    _flag("is_public", default=True),
    _json("extra_specs", {}),
    Column("description", Text, nullable=False, default=""),
    _text("created_at", TIME_LENGTH),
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
"""The projects that see a flavor which is not public."""


class KeyPairRow(TypedDict):
    """A user's public key or certificate."""

    id: str
    user_id: str
    name: str
    kind: str
    public_key: str
    fingerprint: str
    created_at: str


key_pairs = TypedTable[KeyPairRow](
    "key_pair",
    METADATA,
    Column("id", String(ID_LENGTH), primary_key=True),
    Column("user_id", String(64), nullable=False),
    Column("name", String(255), nullable=False),
    _text("kind", 8),
    Column("public_key", Text, nullable=False),
    _text("fingerprint"),
    _text("created_at", TIME_LENGTH),
    UniqueConstraint("user_id", "name"),
)

groups = Table(
    "server_group",
    METADATA,
    Column("id", String(ID_LENGTH), primary_key=True),
    _text("name"),
    _text("project_id", 64, index=True),
    _text("user_id", 64),
    _text("policy", 32),
    _number("per_host_max"),
)

hosts = Table(
    "host",
    METADATA,
    _serial(),
    Column("name", String(255), nullable=False, unique=True),
    _text("zone"),
    _flag("is_enabled", default=True),
    _text("disabled_reason"),
    _number("heard_ms"),
    _number("vcpus"),
    _number("memory_mib"),
    _number("vcpus_used"),
    _number("memory_used_mib"),
    _json("facts", {}),
    _json("unknown", []),
    _text("id", ID_LENGTH),
    _flag("is_forced_down"),
    _json("labels", {}),
)
"""Hosts that were heard of. What is used sums up their allocations; `zone` and `labels` sum up
their aggregates. Each changes in the transaction that changes what it sums up."""

aggregates = Table(
    "aggregate",
    METADATA,
    _serial(),
    _text("id", ID_LENGTH),
    Column("name", String(255), nullable=False, unique=True),
    _json("hosts", []),
    _json("metadata", {}),
    _number("created_ms"),
    _number("updated_ms"),
)

servers = Table(
    "server",
    METADATA,
    Column("id", String(ID_LENGTH), primary_key=True),
    _text("project_id", 64, index=True),
    _text("user_id", 64),
    _text("name"),
    _text("created_at", TIME_LENGTH, index=True),
    _text("updated_at", TIME_LENGTH),
    _text("launched_at", TIME_LENGTH),
    _text("deleted_at", TIME_LENGTH, index=True),
    _text("vm_state", 16),
    _text("task_state", 32),
    Column("fault", JSON(none_as_null=True)),
    _text("host", index=True),
    _text("zone"),
    Column("flavor", JSON, nullable=False),
    _text("image_id", ID_LENGTH),
    _text("key_name"),
    Column("public_key", Text, nullable=False, default=""),
    Column("user_data", Text, nullable=False, default=""),
    _json("metadata", {}),
    _json("hints", {}),
    _text("group_id", ID_LENGTH, index=True),
    _text("reservation_id", 32),
    _number("launch_index"),
    _text("access_ipv4", 64),
    _text("access_ipv6", 64),
    _flag("is_auto_disk", default=True),
    _text("power", 8),
    _number("starts"),
    Column("grace_s", Float, nullable=False, default=0.0),
    _flag("is_defined"),
    Column("revision", BigInteger, nullable=False, default=0, index=True),
    _json("found", {}),
    _text("locked_by", 8),
    _text("hostname"),
    _text("admin_password"),
    Column("password", Text, nullable=False, default=""),
    _json("first_boot", {}),
    _json("personality", []),
    _text("description"),
    _text("locked_reason"),
    _flag("has_config_drive"),
    _json("image_properties", {}),
    _text("snapshot_id", ID_LENGTH),
    _number("acted_ms"),
)
"""Servers, also deleted ones, whose hours are told for some time. `power`, `starts`, `grace_s` and
`is_defined` are what the host's agent is told; `found` is what it told last. `snapshot_id` is the
image that was last made of it, `acted_ms` when its power or state was last to change."""

tags = Table(
    "tag", METADATA, _of_server(primary_key=True), Column("name", String(60), primary_key=True)
)

allocations = Table(
    "allocation",
    METADATA,
    _of_server(primary_key=True),
    Column("host", String(255), primary_key=True),
    _number("vcpus"),
    _number("memory_mib"),
)
"""What servers hold of hosts. One that moves holds its share of both."""

migrations = Table(
    "migration",
    METADATA,
    _serial(),
    _text("id", ID_LENGTH, index=True),
    _of_server(),
    _text("kind", 16),
    _text("status", 16, index=True),
    _text("source"),
    _text("destination"),
    _json("before", {}),
    _text("secret", 64),
    _flag("is_forced"),
    Column("message", Text, nullable=False, default=""),
    _text("user_id", 64),
    _text("project_id", 64),
    _number("created_ms"),
    _number("updated_ms"),
)
"""Moves and resizes of servers. `before` has the flavor that a server had."""

disks = Table(
    "disk",
    METADATA,
    Column("id", String(ID_LENGTH), primary_key=True),
    _of_server(),
    _number("number"),
    _text("volume_id", ID_LENGTH, index=True),
    Column("source", JSON(none_as_null=True)),
    _number("size_gib"),
    _text("device", 32),
    _flag("is_hidden"),
    _flag("dies_with_server"),
    _text("state", 8),
    _text("tag", 60),
    Column("uri", Text, nullable=False, default=""),
    _text("role", 16),
    _text("attachment_id", ID_LENGTH),
    _text("host"),
    _json("spare", {}),
    _text("home"),
    _flag("is_read_only"),
)
"""Volumes that servers have. `source` is what a volume is to be made of that is not there yet; one
that is hidden is the server's own, and its user sees none. `attachment_id`, `host` and `uri` say
where it is served, `spare` has the same of a second attachment while the server moves. `home` is
the only host that can have it, if it is not in the store."""

interfaces = Table(
    "interface",
    METADATA,
    Column("id", String(ID_LENGTH), primary_key=True),
    _of_server(),
    _number("number"),
    _json("asked", {}),
    _flag("dies_with_server"),
    _text("state", 8),
    _text("tag", 60),
)
"""Ports that servers have, by the ids that they have as ports. `asked` is what a port is to be that
is not there yet."""

actions = Table(
    "action",
    METADATA,
    _serial(),
    _of_server(),
    _text("request_id", 64),
    _text("name", 64),
    _text("user_id", 64),
    _text("project_id", 64),
    _number("began_ms"),
    _number("ended_ms"),
    Column("message", Text, nullable=False, default=""),
    _text("host"),
    _json("events", []),
)
"""What was done to servers, by which steps, and how it ended."""

sagas = Table(
    "saga",
    METADATA,
    Column("action", BigInteger, primary_key=True, autoincrement=False),
    _of_server(),
    _text("name", 32),
    _json("facts", {}),
    _text("course", 8),
    _number("position"),
    _number("tries"),
    _text("holder"),
    _number("held_until_ms"),
)
"""Actions of several steps that are not over; see `compute.service.sagas.running`."""

user_quotas = Table(
    "user_quota",
    METADATA,
    Column("project_id", String(64), primary_key=True),
    Column("user_id", String(64), primary_key=True),
    _json("quotas", {}),
)
"""What a user may have of a project's quotas."""

tombstones = Table(
    "tombstone",
    METADATA,
    Column("id", String(ID_LENGTH), primary_key=True),
    Column("host", String(255), primary_key=True),
    Column("revision", BigInteger, nullable=False, index=True),
)
"""Guests that are to be gone from a host, until it has told that they are."""

progress = Table(
    "progress",
    METADATA,
    Column("id", Integer, primary_key=True),
    Column("revision", BigInteger, nullable=False),
)
"""One row: the revision of the last change of all."""

bundle_keys = Table(
    "bundle_key",
    METADATA,
    Column("id", Integer, primary_key=True),
    Column("sealed", LargeBinary, nullable=False),
)
"""At most one row: the private key that decrypts the keys of bundles."""

SCHEMA = Schema("compute", METADATA, "compute.migrations")
