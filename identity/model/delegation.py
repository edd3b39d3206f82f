"""Delegated rights (trusts and application credentials), users' keys, and limits of projects."""

from __future__ import annotations

from typing import Any, TypedDict

from sqlalchemy import (
    Boolean,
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

from atoll.sql.columns import (
    json_value,
    text,
)
from atoll.sql.typed_table import TypedTable
from identity.model.base import ID_LENGTH_MAX, METADATA, NAME_LENGTH_MAX, id_column, reference


class CredentialRow(TypedDict):
    """A user's credential, such as an EC2 access key."""

    id: str
    type: str
    user_id: str
    project_id: str | None
    sealed_blob: bytes
    extra: Any


credentials = TypedTable[CredentialRow](
    "credential",
    METADATA,
    id_column(),
    text("type"),
    Column("user_id", String(ID_LENGTH_MAX), nullable=False, index=True),
    Column("project_id", String(ID_LENGTH_MAX), index=True),
    Column("sealed_blob", LargeBinary, nullable=False),
    json_value("extra", dict),
)
"""`sealed_blob` is encrypted. The user may belong to another server's directory."""


class TrustRow(TypedDict):
    """A trust, by which a trustor delegates roles to a trustee."""

    id: str
    trustor_user_id: str
    trustee_user_id: str
    project_id: str | None
    impersonation: bool
    role_ids: str
    expires_s: float | None
    deleted_s: float | None
    remaining_uses: int | None
    redelegated_trust_id: str | None
    redelegation_count: int
    extra: Any


trusts = TypedTable[TrustRow](
    "trust",
    METADATA,
    id_column(),
    Column("trustor_user_id", String(ID_LENGTH_MAX), nullable=False, index=True),
    Column("trustee_user_id", String(ID_LENGTH_MAX), nullable=False, index=True),
    Column("project_id", String(ID_LENGTH_MAX), ForeignKey("project.id", ondelete="CASCADE")),
    Column("impersonation", Boolean, nullable=False),
    Column("role_ids", Text, nullable=False),
    Column("expires_s", Float),
    Column("deleted_s", Float),
    Column("remaining_uses", Integer),
    Column("redelegated_trust_id", String(ID_LENGTH_MAX)),
    Column("redelegation_count", Integer, nullable=False, default=0),
    json_value("extra", dict),
)
"""`role_ids` are separated by spaces.

Deleted trusts are kept, so that their ids are never reused.
"""


class ApplicationCredentialRow(TypedDict):
    """An application credential."""

    id: str
    name: str
    user_id: str
    project_id: str
    description: str | None
    secret_hash: str
    role_ids: str
    expires_s: float | None
    unrestricted: bool


application_credentials = TypedTable[ApplicationCredentialRow](
    "application_credential",
    METADATA,
    id_column(),
    text("name"),
    Column("user_id", String(ID_LENGTH_MAX), nullable=False, index=True),
    reference("project_id", "project.id"),
    Column("description", Text),
    Column("secret_hash", String(255), nullable=False),
    Column("role_ids", Text, nullable=False),
    Column("expires_s", Float),
    Column("unrestricted", Boolean, nullable=False, default=False),
    UniqueConstraint("user_id", "name"),
)

access_rules = Table(
    "access_rule",
    METADATA,
    id_column(),
    Column("user_id", String(ID_LENGTH_MAX), nullable=False, index=True),
    text("service", 64),
    text("method", 16),
    text("path", 128),
    UniqueConstraint("user_id", "service", "method", "path"),
)

application_credential_rules = Table(
    "application_credential_rule",
    METADATA,
    reference("application_credential_id", "application_credential.id", is_key=True),
    Column("access_rule_id", String(ID_LENGTH_MAX), ForeignKey("access_rule.id"), primary_key=True),
)

consumers = Table(
    "consumer",
    METADATA,
    id_column(),
    Column("description", Text),
    Column("sealed_secret", LargeBinary, nullable=False),
    json_value("extra", dict),
)

registered_limits = Table(
    "registered_limit",
    METADATA,
    id_column(),
    reference("service_id", "service.id"),
    Column("region_id", String(NAME_LENGTH_MAX), nullable=False, default=""),
    text("resource_name"),
    Column("default_limit", Integer, nullable=False),
    Column("description", Text),
    UniqueConstraint("service_id", "region_id", "resource_name"),
)

limits = Table(
    "limit",
    METADATA,
    id_column(),
    reference("registered_limit_id", "registered_limit.id"),
    reference("project_id", "project.id"),
    Column("resource_limit", Integer, nullable=False),
    Column("description", Text),
    UniqueConstraint("registered_limit_id", "project_id"),
)
"""`project_id` may also be a domain's, because a domain is a project."""
