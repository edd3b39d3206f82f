"""Record the creator of each resource type."""

import sqlalchemy as sa
from alembic import op

revision = "0002"
down_revision = "0001"

_OWNERS = ("created_by_user_id", "created_by_project_id")


def upgrade() -> None:
    """Add the creator's columns. Existing types were created by administrators, and are shared."""
    with op.batch_alter_table("resource_type") as table:
        for name in _OWNERS:
            table.add_column(sa.Column(name, sa.String(64), nullable=False, server_default=""))
        shared = sa.Column("is_shared", sa.Boolean, nullable=False, server_default=sa.true())
        table.add_column(shared)
        table.create_index("ix_resource_type_created_by_project_id", ["created_by_project_id"])


def downgrade() -> None:
    """Drop the creator's columns."""
    with op.batch_alter_table("resource_type") as table:
        table.drop_index("ix_resource_type_created_by_project_id")
        for name in (*_OWNERS, "is_shared"):
            table.drop_column(name)
