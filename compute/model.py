"""The compute service's tables and row types. `compute.api` maps columns to Nova's field names.

`compute.service.desired_state` computes the agents' desired state from these tables.
"""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict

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

from atoll.json_types import Json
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


def _server_id(**more: Any) -> Column[str]:
    target = ForeignKey("server.id", ondelete="CASCADE")
    return Column("server_id", String(ID_LENGTH), target, nullable=False, index=True, **more)


class FlavorRow(TypedDict):
    """A flavor: the vCPUs, memory and disks of a server."""

    id: str
    name: str
    vcpus: int
    memory_mib: int
    disk_gib: int
    ephemeral_gib: int
    swap_mib: int
    rxtx_factor: float
    is_public: bool
    extra_specs: dict[str, str]
    description: str
    created_at: str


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


class GroupRow(TypedDict):
    """A server group and its affinity policy."""

    id: str
    name: str
    project_id: str
    user_id: str
    policy: str
    per_host_max: int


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


class HostRow(TypedDict):
    """A compute host whose agent has reported at least once.

    `vcpus_used` and `memory_used_mib` are the sums of its allocations, and `zone` and `labels` are
    derived from its aggregates. Each is updated in the transaction that changes its source.

    Attributes:
        heard_ms: the time of the agent's last report.
        facts: the host's description from that report.
        unknown: ids of reported guests that no server on this host accounts for.
    """

    number: int
    name: str
    zone: str
    is_enabled: bool
    disabled_reason: str
    heard_ms: int
    vcpus: int
    memory_mib: int
    vcpus_used: int
    memory_used_mib: int
    facts: Json
    unknown: list[str]
    id: str
    is_forced_down: bool
    labels: dict[str, list[str]]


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
)


class AggregateRow(TypedDict):
    """A host aggregate."""

    number: int
    id: str
    name: str
    hosts: list[str]
    metadata: dict[str, str]
    created_ms: int
    updated_ms: int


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


class ServerFlavor(TypedDict):
    """A server's own copy of its flavor. `since` is the time of its last resize."""

    id: str
    name: str
    vcpus: int
    memory_mib: int
    disk_gib: int
    ephemeral_gib: int
    swap_mib: int
    extra_specs: dict[str, str]
    since: NotRequired[str]


class Fault(TypedDict):
    """A server's last error, as the API shows it."""

    code: int
    message: str
    created: str


class ServerRow(TypedDict):
    """A server. Deleted servers are kept for a time, for usage reports.

    `power`, `starts`, `grace_s` and `is_defined` are the desired state of the server's guest.

    Attributes:
        starts: how often the guest was to be started. Incrementing it reboots the guest.
        grace_s: how long the guest may take to shut down before it is powered off.
        is_defined: whether the host should have a guest for this server.
        revision: the revision at which the desired state last changed.
        found: the guest's state in the host's last report.
        snapshot_id: the id of the server's latest image.
        acted_ms: when the last power action was requested.
    """

    id: str
    project_id: str
    user_id: str
    name: str
    created_at: str
    updated_at: str
    launched_at: str
    deleted_at: str
    vm_state: str
    task_state: str
    fault: Fault | None
    host: str
    zone: str
    flavor: ServerFlavor
    image_id: str
    key_name: str
    public_key: str
    user_data: str
    metadata: dict[str, str]
    hints: Json
    group_id: str
    reservation_id: str
    launch_index: int
    access_ipv4: str
    access_ipv6: str
    is_auto_disk: bool
    power: str
    starts: int
    grace_s: float
    is_defined: bool
    revision: int
    found: Json
    locked_by: str
    hostname: str
    admin_password: str
    password: str
    first_boot: Json
    personality: list[dict[str, str]]
    description: str
    locked_reason: str
    has_config_drive: bool
    image_properties: Json
    snapshot_id: str
    acted_ms: int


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
)

tags = Table(
    "tag", METADATA, _server_id(primary_key=True), Column("name", String(60), primary_key=True)
)


class AllocationRow(TypedDict):
    """The capacity that a server uses on a host. A migrating server has one on each host."""

    server_id: str
    host: str
    vcpus: int
    memory_mib: int


allocations = TypedTable[AllocationRow](
    "allocation",
    METADATA,
    _server_id(primary_key=True),
    Column("host", String(255), primary_key=True),
    number("vcpus"),
    number("memory_mib"),
)


class MigrationRow(TypedDict):
    """A resize, migration or evacuation. `before` holds the previous flavor."""

    number: int
    id: str
    server_id: str
    kind: str
    status: str
    source: str
    destination: str
    before: dict[str, ServerFlavor]
    secret: str
    is_forced: bool
    message: str
    user_id: str
    project_id: str
    created_ms: int
    updated_ms: int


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


class DiskRow(TypedDict):
    """A volume that is attached to a server.

    Attributes:
        source: the initial content, if the compute service creates the volume; otherwise None.
        is_hidden: whether this is a local disk in Nova's terms, which Cinder's API does not show.
        uri: the address at which `attachment_id` is exported to `host`.
        spare: `attachment_id`, `host` and `uri` of a second attachment, during a migration.
        home: the only host that can reach the volume; empty if any host can.
    """

    id: str
    server_id: str
    number: int
    volume_id: str
    source: dict[str, str] | None
    size_gib: int
    device: str
    is_hidden: bool
    dies_with_server: bool
    state: str
    tag: str
    uri: str
    role: str
    attachment_id: str
    host: str
    spare: dict[str, str]
    home: str
    is_read_only: bool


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
    text("home"),
    flag("is_read_only"),
)


class PortSettings(TypedDict):
    """The network, fixed IP and security groups with which to create a port."""

    network_id: str
    address: str
    groups: list[str]


class InterfaceRow(TypedDict):
    """A port that is attached to a server. `id` is the port's id."""

    id: str
    server_id: str
    number: int
    asked: PortSettings
    dies_with_server: bool
    state: str
    tag: str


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


class ActionEvent(TypedDict):
    """One step of an action. `message` is empty unless the step failed."""

    name: str
    began_ms: int
    ended_ms: int
    message: str


class ActionRow(TypedDict):
    """An entry in a server's action log. `ended_ms` is 0 while the action runs."""

    number: int
    server_id: str
    request_id: str
    name: str
    user_id: str
    project_id: str
    began_ms: int
    ended_ms: int
    message: str
    host: str
    events: list[ActionEvent]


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


class SagaRow(TypedDict):
    """An unfinished saga; see `compute.service.sagas.base`."""

    action: int
    server_id: str
    name: str
    facts: Json
    course: str
    position: int
    tries: int
    holder: str
    held_until_ms: int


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


class TombstoneRow(TypedDict):
    """An order to destroy a guest. It is kept until the host confirms that the guest is gone."""

    id: str
    host: str
    revision: int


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

SCHEMA = Schema("compute", METADATA, "compute.migrations")
