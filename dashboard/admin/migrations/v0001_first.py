"""The latest audit records, and the free space of devices by the hour."""

import sqlalchemy as sa
from alembic import op

revision = "0001"
down_revision = None


def upgrade() -> None:
    """Make the tables."""
    op.create_table(
        "records",
        sa.Column("id", sa.String(40), primary_key=True),
        sa.Column("time", sa.String(40), nullable=False, index=True),
        sa.Column("project_id", sa.String(64), nullable=False, index=True),
        sa.Column("user_id", sa.String(64), nullable=False),
        sa.Column("refused", sa.Boolean, nullable=False),
        sa.Column("record", sa.JSON, nullable=False),
    )
    op.create_table(
        "samples",
        sa.Column("hour", sa.Integer, primary_key=True, autoincrement=False),
        sa.Column("device", sa.Integer, primary_key=True, autoincrement=False),
        sa.Column("free_bytes", sa.BigInteger, nullable=False),
    )


def downgrade() -> None:
    """Remove the tables."""
    op.drop_table("samples")
    op.drop_table("records")
