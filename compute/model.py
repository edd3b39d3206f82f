"""The tables of servers. Columns are called by our own words; `compute.api` has Nova's.

`compute.service.desired_state` computes the agents' desired state from these tables.
"""

from __future__ import annotations

from typing import Any, TypedDict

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

FLAVOR_ID_LENGTH = 255
TIME_LENGTH = 20
METADATA = new_metadata()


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
    key(),
    Column("user_id", String(64), nullable=False),
    Column("name", String(255), nullable=False),
    text("kind", 8),
    Column("public_key", Text, nullable=False),
    text("fingerprint"),
    text("created_at", TIME_LENGTH),
    UniqueConstraint("user_id", "name"),
)

groups = Table(
    "server_group",
    METADATA,
    key(),
    text("name"),
    text("project_id", 64, index=True),
    text("user_id", 64),
    text("policy", 32),
    number("per_host_max"),
)

hosts = Table(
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
)
"""Hosts that were heard of. What is used sums up their allocations; `zone` and `labels` sum up
their aggregates. Each changes in the transaction that changes what it sums up."""

aggregates = Table(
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

servers = Table(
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
    number("vcpus"),
    number("memory_mib"),
)
"""What servers hold of hosts. One that moves holds its share of both."""

migrations = Table(
    "migration",
    METADATA,
    serial(),
    text("id", ID_LENGTH, index=True),
    _of_server(),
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
"""Moves and resizes of servers. `before` has the flavor that a server had."""

disks = Table(
    "disk",
    METADATA,
    key(),
    _of_server(),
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
    text("home"),
    flag("is_read_only"),
)
"""Volumes that servers have. `source` is what a volume is to be made of that is not there yet; one
that is hidden is the server's own, and its user sees none. `attachment_id`, `host` and `uri` say
where it is served, `spare` has the same of a second attachment while the server moves. `home` is
the only host that can have it, if it is not in the store."""

interfaces = Table(
    "interface",
    METADATA,
    key(),
    _of_server(),
    number("number"),
    json_value("asked", {}),
    flag("dies_with_server"),
    text("state", 8),
    text("tag", 60),
)
"""Ports that servers have, by the ids that they have as ports. `asked` is what a port is to be that
is not there yet."""

actions = Table(
    "action",
    METADATA,
    serial(),
    _of_server(),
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
"""What was done to servers, by which steps, and how it ended."""

sagas = Table(
    "saga",
    METADATA,
    Column("action", BigInteger, primary_key=True, autoincrement=False),
    _of_server(),
    text("name", 32),
    json_value("facts", {}),
    text("course", 8),
    number("position"),
    number("tries"),
    text("holder"),
    number("held_until_ms"),
)
"""Actions of several steps that are not over; see `compute.service.sagas.base`."""

user_quotas = Table(
    "user_quota",
    METADATA,
    Column("project_id", String(64), primary_key=True),
    Column("user_id", String(64), primary_key=True),
    json_value("quotas", {}),
)
"""What a user may have of a project's quotas."""

tombstones = Table(
    "tombstone",
    METADATA,
    key(),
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
