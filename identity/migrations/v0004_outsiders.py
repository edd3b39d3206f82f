"""Maps ids to users and groups that another server keeps."""

import sqlalchemy as sa
from alembic import op

revision = "0004"
down_revision = "0003"


def upgrade() -> None:
    """Create the table of LDAP users and groups."""
    op.create_table(
        "outsider",
        sa.Column("id", sa.String(64), nullable=False),
        sa.Column("domain_id", sa.String(64), nullable=False),
        sa.Column("is_group", sa.Boolean(), nullable=False),
        sa.Column("own_id", sa.Text(), nullable=False),
        sa.Column("name", sa.Text(), nullable=False),
        sa.Column("enabled", sa.Boolean(), nullable=False),
        sa.Column("default_project_id", sa.Text(), nullable=True),
        sa.Column("group_ids", sa.JSON(), nullable=True),
        sa.Column("valid_from_s", sa.Integer(), nullable=False),
        sa.ForeignKeyConstraint(
            ["domain_id"], ["project.id"], name="fk_outsider_domain_id", ondelete="CASCADE"
        ),
        sa.PrimaryKeyConstraint("id", name="pk_outsider"),
    )
    op.create_index("ix_outsider_domain_id", "outsider", ["domain_id"])


def downgrade() -> None:
    """Drop the table of LDAP users and groups."""
    op.drop_table("outsider")
