"""Column types that the network service's tables share."""

from __future__ import annotations

from typing import Any

from sqlalchemy import (
    Column,
    ForeignKey,
    Integer,
    String,
)

from atoll.sql.columns import (
    ID_LENGTH,
    json_value,
    key,
    new_metadata,
    text,
)

METADATA = new_metadata()


def array(name: str) -> Column[Any]:
    """Return a column with a JSON list."""
    return json_value(name, [])


def reference(
    target: str, *, name: str = "", dies_with: bool = True, is_key: bool = False
) -> Column[str]:
    """Return a non-null foreign key to `target`; with `dies_with`, deletion cascades."""
    return Column(
        name or f"{target}_id",
        String(ID_LENGTH),
        ForeignKey(f"{target}.id", ondelete="CASCADE" if dies_with else None),
        nullable=False,
        primary_key=is_key,
        index=not is_key,
    )


def standard() -> tuple[Column[Any], ...]:
    """Return the columns that every API resource has."""
    return (
        key(),
        Column("project_id", String(64), nullable=False, default="", index=True),
        text("name"),
        text("description"),
        Column("revision_number", Integer, nullable=False, default=0),
        text("created_at", 20),
        text("updated_at", 20),
    )


def mapping(name: str) -> Column[Any]:
    """Return a column with a JSON object."""
    return json_value(name, {})


def link(name: str) -> Column[str]:
    """Return a nullable, indexed id column without a foreign key constraint."""
    return Column(name, String(ID_LENGTH), index=True)
