"""Shelves stand in rooms; SQLite copies the whole table for that."""

import sqlalchemy as sa
from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    with op.batch_alter_table("shelves") as table:
        table.add_column(sa.Column("room", sa.Integer, nullable=False, server_default="1"))
        table.alter_column("name", type_=sa.String(64), existing_nullable=False)


def downgrade() -> None:
    with op.batch_alter_table("shelves") as table:
        table.alter_column("name", type_=sa.String(255), existing_nullable=False)
        table.drop_column("room")
