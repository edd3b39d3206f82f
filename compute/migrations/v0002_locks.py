"""Adds server locks."""

import sqlalchemy as sa
from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    """Add the lock column; existing servers are unlocked."""
    with op.batch_alter_table("server") as table:
        table.add_column(
            sa.Column("locked_by", sa.String(length=8), nullable=False, server_default="")
        )


def downgrade() -> None:
    """Drop the lock column."""
    with op.batch_alter_table("server") as table:
        table.drop_column("locked_by")
