"""Adds the column with which a nested stack defers its cleanup."""

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"


def upgrade() -> None:
    """Add the column. Actions that are in progress finish without deferring."""
    op.add_column("stack", sa.Column("cleanup", sa.String(16), nullable=False, server_default=""))


def downgrade() -> None:
    """Drop the column."""
    op.drop_column("stack", "cleanup")
