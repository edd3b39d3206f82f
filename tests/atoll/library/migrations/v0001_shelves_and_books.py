"""Shelves, and books on them."""

import sqlalchemy as sa
from alembic import op

revision = "0001"
down_revision = None


def upgrade() -> None:
    op.create_table(
        "shelves",
        sa.Column("id", sa.String(32), primary_key=True),
        sa.Column("name", sa.String(255), nullable=False, unique=True),
    )
    op.create_table(
        "books",
        sa.Column("id", sa.String(32), primary_key=True),
        sa.Column(
            "shelf_id", sa.String(32), sa.ForeignKey("shelves.id", ondelete="CASCADE"), index=True
        ),
        sa.Column("title", sa.String(255), nullable=False),
        sa.Column("project_id", sa.String(32), nullable=False, server_default=""),
    )


def downgrade() -> None:
    op.drop_table("books")
    op.drop_table("shelves")
