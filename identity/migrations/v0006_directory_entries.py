"""Moves the directory `kvs` into the database, so that it survives its machine."""

import sqlalchemy as sa
from alembic import op

revision = "0006"
down_revision = "0005"


def upgrade() -> None:
    """Create the table. The service fills it from LMDB when it starts."""
    op.create_table(
        "directory_entry",
        sa.Column("hex_key", sa.String(300), nullable=False),
        sa.Column("value", sa.LargeBinary(2**24 - 1), nullable=False),
        sa.PrimaryKeyConstraint("hex_key", name="pk_directory_entry"),
    )


def downgrade() -> None:
    """Drop the table."""
    op.drop_table("directory_entry")
