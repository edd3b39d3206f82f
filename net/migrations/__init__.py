"""The network service's migrations. Past ones use the helpers below, so those must not change."""

from typing import Any

import sqlalchemy as sa
from alembic import op

NewColumns = list[tuple[str, Any, object]]
"""Name, type and default of each column; a column without a default is nullable."""


def column(name: str, type_: Any, *, nullable: bool = False, **more: Any) -> sa.Column[Any]:
    """Return a column that is not nullable by default."""
    return sa.Column(name, type_, nullable=nullable, **more)


def reference(
    name: str, table: str, *, dies_with: bool = True, is_key: bool = False
) -> sa.Column[str]:
    """Return a foreign key column."""
    target = sa.ForeignKey(f"{table}.id", ondelete="CASCADE" if dies_with else None)
    return sa.Column(
        name, sa.String(36), target, nullable=False, primary_key=is_key, index=not is_key
    )


def standard() -> list[sa.Column[Any]]:
    """Return the columns that every API resource has."""
    return [
        column("id", sa.String(36), primary_key=True),
        column("project_id", sa.String(64), index=True),
        column("name", sa.String(255)),
        column("description", sa.String(255)),
        column("revision_number", sa.Integer),
        column("created_at", sa.String(20)),
        column("updated_at", sa.String(20)),
    ]


def add_columns(table: str, columns: NewColumns) -> None:
    """Add columns to a table that has rows."""
    for name, type_, value in columns:
        default = (
            None if value is None else sa.literal(value) if isinstance(value, int) else str(value)
        )
        op.add_column(table, column(name, type_, nullable=value is None, server_default=default))
