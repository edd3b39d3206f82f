"""Options of single domains, and consumers of OAuth 1."""

import sqlalchemy as sa
from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    """Create the tables of domain options and OAuth 1 consumers."""
    op.create_table(
        "domain_option",
        sa.Column("domain_id", sa.String(64), nullable=False),
        sa.Column("group", sa.String(64), nullable=False),
        sa.Column("option", sa.String(64), nullable=False),
        sa.Column("sealed_value", sa.LargeBinary(), nullable=False),
        sa.ForeignKeyConstraint(
            ["domain_id"], ["project.id"], name="fk_domain_option_domain_id", ondelete="CASCADE"
        ),
        sa.PrimaryKeyConstraint("domain_id", "group", "option", name="pk_domain_option"),
    )
    op.create_table(
        "consumer",
        sa.Column("id", sa.String(64), nullable=False),
        sa.Column("description", sa.Text(), nullable=True),
        sa.Column("sealed_secret", sa.LargeBinary(), nullable=False),
        sa.Column("extra", sa.JSON(), nullable=False),
        sa.PrimaryKeyConstraint("id", name="pk_consumer"),
    )


def downgrade() -> None:
    """Drop the tables of domain options and OAuth 1 consumers."""
    op.drop_table("consumer")
    op.drop_table("domain_option")
