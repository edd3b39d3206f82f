"""The tables of stacks.

What users give may contain secrets, and so may what services answer. Both are sealed with the
cluster's secret.
"""

from __future__ import annotations

from typing import TypedDict

from sqlalchemy import (
    JSON,
    BigInteger,
    Column,
    ForeignKey,
    Integer,
    LargeBinary,
    String,
    Table,
    Text,
)

from atoll.sql import Schema
from atoll.sql.columns import (
    ID_LENGTH,
    flag,
    key,
    new_metadata,
    number,
    text,
)
from atoll.sql.typed_table import TypedTable

METADATA = new_metadata()
SEALED = LargeBinary(2**24 - 1)
"""16 MiB, which MariaDB must be told."""


def _of_stack() -> Column[str]:
    target = ForeignKey("stack.id", ondelete="CASCADE")
    return Column("stack_id", String(ID_LENGTH), target, nullable=False, index=True)


stacks = Table(
    "stack",
    METADATA,
    key(),
    text("name"),
    text("project_id", 64, index=True),
    text("user_name"),
    text("parent_id", ID_LENGTH, index=True),
    text("parent_resource_id", ID_LENGTH),
    Column("about", Text, nullable=False, default=""),
    Column("tags", JSON, nullable=False, default=[]),
    text("action", 16),
    text("status", 16, index=True),
    Column("reason", Text, nullable=False, default=""),
    text("undone", 16),
    Column("cause", Text, nullable=False, default=""),
    text("created_at", 20),
    text("updated_at", 20),
    text("deleted_at", 20, index=True),
    number("revision"),
    number("deadline_ms"),
    number("timeout_min"),
    flag("keeps_failures"),
    Column("rights", JSON, nullable=False, default={}),
    Column("former_rights", JSON, nullable=False, default=[]),
    Column("exports", JSON, nullable=False, default={}),
    Column("sealed_wanted", SEALED, nullable=False),
    Column("sealed_settled", SEALED),
    Column("sealed_outputs", SEALED),
    text("holder"),
    number("held_until_ms"),
)
"""`wanted` is what the stack is to be, `settled` what it last was as a whole. `undone` is the
action that a rollback undoes, and `cause` why. `revision` grows with each action: work for an older
one ends. One process at a time holds a stack and works on it."""

SUMMARY = tuple(column for column in stacks.columns if not column.name.startswith("sealed_"))
"""The columns for lists of stacks; each of the others may hold megabytes."""

resources = Table(
    "resource",
    METADATA,
    key(),
    _of_stack(),
    text("name"),
    text("type", 1024),
    text("thing_id"),
    text("action", 16),
    text("status", 16),
    Column("reason", Text, nullable=False, default=""),
    text("created_at", 20),
    text("updated_at", 20),
    number("revision"),
    number("begun_ms"),
    flag("is_former"),
    flag("is_kept"),
    Column("needs", JSON, nullable=False, default=[]),
    Column("extra_metadata", JSON, nullable=False, default={}),
    Column("sealed_state", SEALED, nullable=False),
)
"""A resource that is replaced has two rows, of which the former one goes when all else is done."""

events = Table(
    "event",
    METADATA,
    Column("number", BigInteger().with_variant(Integer, "sqlite"), primary_key=True),
    Column("id", String(ID_LENGTH), nullable=False, unique=True),
    _of_stack(),
    text("name"),
    text("type", 1024),
    text("thing_id"),
    text("action", 16),
    text("status", 16),
    Column("reason", Text, nullable=False, default=""),
    text("created_at", 20),
)

change_sets = Table(
    "change_set",
    METADATA,
    key(),
    text("name"),
    text("project_id", 64, index=True),
    text("stack_name"),
    text("stack_id", ID_LENGTH),
    text("status", 16),
    text("execution", 32),
    Column("reason", Text, nullable=False, default=""),
    Column("about", Text, nullable=False, default=""),
    Column("changes", JSON, nullable=False, default=[]),
    text("created_at", 20),
    Column("sealed_asked", SEALED, nullable=False),
)
"""Changes of stacks that wait for somebody to want them (CloudFormation)."""


class RequestTokenRow(TypedDict):
    """A CloudFormation request that a stack accepted with a `ClientRequestToken`.

    Attributes:
        id: a hash of the stack's id, the action and the token.
        sealed_digest: a hash of the request's parameters, which may contain secrets.
    """

    id: str
    stack_id: str
    created_at: str
    sealed_digest: bytes


request_tokens = TypedTable[RequestTokenRow](
    "request_token",
    METADATA,
    key(),
    _of_stack(),
    text("created_at", 20),
    Column("sealed_digest", LargeBinary, nullable=False),
)

SCHEMA = Schema("orchestration", METADATA, "orchestration.migrations")
