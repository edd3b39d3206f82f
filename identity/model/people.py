"""Projects, domains, users, groups, roles and role assignments."""

from __future__ import annotations

from typing import TypedDict

from sqlalchemy import (
    JSON,
    BigInteger,
    Boolean,
    Column,
    Float,
    Index,
    Integer,
    LargeBinary,
    String,
    Table,
    Text,
    UniqueConstraint,
)

from atoll.sql.columns import (
    json_value,
    text,
)
from atoll.sql.typed_table import TypedTable
from identity.model.base import ID_LENGTH_MAX, METADATA, id_column, reference

projects = Table(
    "project",
    METADATA,
    id_column(),
    text("name"),
    text("domain_id", ID_LENGTH_MAX),
    Column("parent_id", String(ID_LENGTH_MAX), nullable=False, default="", index=True),
    Column("is_domain", Boolean, nullable=False, default=False),
    Column("enabled", Boolean, nullable=False, default=True),
    Column("description", Text, nullable=False, default=""),
    Column("tags", JSON, nullable=False, default=list),
    json_value("options", dict),
    json_value("extra", dict),
    UniqueConstraint("domain_id", "name"),
)
"""Projects with `is_domain` are domains. They have no parent and no domain of their own."""

domain_options = Table(
    "domain_option",
    METADATA,
    reference("domain_id", "project.id", is_key=True),
    Column("group", String(64), primary_key=True),
    Column("option", String(64), primary_key=True),
    Column("sealed_value", LargeBinary, nullable=False),
)
"""`identity.driver.options` lists the options. Values are encrypted JSON."""

users = Table(
    "user",
    METADATA,
    id_column(),
    text("name"),
    text("domain_id", ID_LENGTH_MAX),
    Column("enabled", Boolean, nullable=False, default=True),
    Column("default_project_id", String(ID_LENGTH_MAX)),
    json_value("options", dict),
    json_value("extra", dict),
    Column("passwords", JSON, nullable=False),
    Column("created_s", Float, nullable=False),
    Column("active_s", Float, nullable=False),
    Column("valid_from_s", Integer, nullable=False, default=0),
    Column("failures", Integer, nullable=False, default=0),
    Column("failed_s", Float, nullable=False, default=0),
    UniqueConstraint("domain_id", "name"),
)
"""`passwords`: for each password the fields of `identity.driver.interface.Password`.

The last one is the current one. `valid_from_s`: older tokens are invalid. `failures`: wrong
passwords in a row, the last of them at `failed_s`.
"""


groups = Table(
    "group",
    METADATA,
    id_column(),
    text("name"),
    text("domain_id", ID_LENGTH_MAX),
    Column("description", Text, nullable=False, default=""),
    json_value("extra", dict),
    UniqueConstraint("domain_id", "name"),
)

memberships = Table(
    "membership",
    METADATA,
    reference("user_id", "user.id", is_key=True),
    reference("group_id", "group.id", is_key=True),
    Index("ix_membership_group_id", "group_id"),
)

outsiders = Table(
    "outsider",
    METADATA,
    id_column(),
    reference("domain_id", "project.id"),
    Column("is_group", Boolean, nullable=False),
    Column("own_id", Text, nullable=False),
    Column("name", Text, nullable=False),
    Column("enabled", Boolean, nullable=False),
    Column("default_project_id", Text),
    Column("group_ids", JSON(none_as_null=True)),
    Column("valid_from_s", Integer, nullable=False, default=0),
)
"""Last known state of users and groups on other servers, where their id is `own_id`.

`group_ids` are those of a user's last login: null for groups, and for users who never logged in.
"""


class FederatedUserRow(TypedDict):
    """The link from a subject of an OpenID Connect provider to its user.

    Attributes:
        id: the SHA-256 of issuer and subject.
        issued_ms: when the newest token that was presented was issued.
        granted: target and role id of each grant that the user has only because of its claims.
    """

    id: str
    user_id: str
    issued_ms: int
    granted: list[list[str]]


federated_users = TypedTable[FederatedUserRow](
    "federated_user",
    METADATA,
    id_column(),
    Column("user_id", String(ID_LENGTH_MAX), nullable=False, unique=True),
    Column("issued_ms", BigInteger, nullable=False),
    Column("granted", JSON, nullable=False),
)
"""`user_id` is no foreign key, because a driver may keep users outside of these tables."""

roles = Table(
    "role",
    METADATA,
    id_column(),
    text("name"),
    text("domain_id", ID_LENGTH_MAX),
    Column("description", Text),
    json_value("options", dict),
    json_value("extra", dict),
    UniqueConstraint("domain_id", "name"),
)

implied_roles = Table(
    "implied_role",
    METADATA,
    reference("prior_role_id", "role.id", is_key=True),
    reference("implied_role_id", "role.id", is_key=True),
)


class GrantRow(TypedDict):
    """A role granted to a user or group on a project, a domain or the system."""

    actor_id: str
    target: str
    role_id: str
    is_inherited: bool
    is_group: bool


grants = TypedTable[GrantRow](
    "grant",
    METADATA,
    Column("actor_id", String(ID_LENGTH_MAX), primary_key=True),
    Column("target", String(ID_LENGTH_MAX + 1), primary_key=True),
    reference("role_id", "role.id", is_key=True),
    Column("is_inherited", Boolean, primary_key=True),
    Column("is_group", Boolean, nullable=False),
    Index("ix_grant_target", "target"),
)
"""Which user or group (`actor_id`) has a role on which target.

`identity.rbac.roles` explains targets.
"""


directory_entries = Table(
    "directory_entry",
    METADATA,
    Column("hex_key", String(300), primary_key=True),
    Column("value", LargeBinary(2**24 - 1), nullable=False),
)
"""The users and groups of domains with the driver `kvs`; see `identity.driver.kvs_table`."""
