"""All tables of the first version."""

import sqlalchemy as sa
from alembic import op

revision = "0001"
down_revision = None


def upgrade() -> None:
    """Create the EC2 service's initial tables."""
    op.create_table(
        "short_id",
        sa.Column("id", sa.String(length=32), nullable=False),
        sa.Column("kind", sa.String(length=16), nullable=False),
        sa.Column("resource_id", sa.String(length=64), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_short_id")),
        sa.UniqueConstraint("kind", "resource_id", name=op.f("uq_short_id_kind_resource_id")),
    )
    op.create_table(
        "tag",
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("resource_id", sa.String(length=32), nullable=False),
        sa.Column("key", sa.String(length=128), nullable=False),
        sa.Column("value", sa.String(length=256), nullable=False),
        sa.PrimaryKeyConstraint("project_id", "resource_id", "key", name=op.f("pk_tag")),
    )
    op.create_table(
        "fact",
        sa.Column("resource_id", sa.String(length=64), nullable=False),
        sa.Column("name", sa.String(length=16), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("value", sa.String(length=255), nullable=False),
        sa.PrimaryKeyConstraint("resource_id", "name", name=op.f("pk_fact")),
    )
    op.create_index(op.f("ix_fact_project_id"), "fact", ["project_id"], unique=False)


def downgrade() -> None:
    """Drop the EC2 service's initial tables."""
    for table in ("fact", "tag", "short_id"):
        op.drop_table(table)
