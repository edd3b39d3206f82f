"""The compute service's schema migrations, and helpers that add columns to tables with rows."""

from collections.abc import Mapping
from typing import Any, TypeAlias

import sqlalchemy as sa
from alembic import op

Columns: TypeAlias = Mapping[str, Mapping[str, tuple[Any, str]]]
"""Maps table and column names to the column's type and its value for existing rows."""


def add_columns(tables: Columns) -> None:
    """Add columns that are never null."""
    for table, columns in tables.items():
        for name, (kind, value) in columns.items():
            op.add_column(table, sa.Column(name, kind, nullable=False, server_default=value))


def drop_columns(tables: Columns) -> None:
    """Undo `add_columns`."""
    for table, columns in tables.items():
        for name in columns:
            op.drop_column(table, name)
