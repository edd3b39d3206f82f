"""The size and last use of the bases of images."""

from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0004"
down_revision = "0003"


def _added() -> list[tuple[str, sa.Column[Any]]]:
    return [
        ("image_base", sa.Column("size_bytes", sa.BigInteger, nullable=False, server_default="0")),
        ("image_base", sa.Column("used_ms", sa.BigInteger, nullable=False, server_default="0")),
    ]


def upgrade() -> None:
    """Add the columns `size_bytes` and `used_ms` of cached image bases."""
    for table, column in _added():
        op.add_column(table, column)


def downgrade() -> None:
    """Drop the columns `size_bytes` and `used_ms` of cached image bases."""
    for table, column in _added():
        op.drop_column(table, column.name)
