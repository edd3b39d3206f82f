"""Adds the table for the key that decrypts EC2 bundles."""

import sqlalchemy as sa
from alembic import op

revision = "0005"
down_revision = "0004"


def upgrade() -> None:
    """Create the table for the key that decrypts EC2 bundles."""
    op.create_table(
        "bundle_key",
        sa.Column("id", sa.Integer(), nullable=False),
        sa.Column("sealed", sa.LargeBinary(), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_bundle_key")),
    )


def downgrade() -> None:
    """Drop the table for the key that decrypts EC2 bundles."""
    op.drop_table("bundle_key")
