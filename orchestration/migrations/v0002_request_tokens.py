"""Adds the table of CloudFormation's client request tokens."""

import sqlalchemy as sa
from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    """Create the table of client request tokens."""
    op.create_table(
        "request_token",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("stack_id", sa.String(length=36), nullable=False),
        sa.Column("created_at", sa.String(length=20), nullable=False),
        sa.Column("sealed_digest", sa.LargeBinary(), nullable=False),
        sa.ForeignKeyConstraint(
            ["stack_id"],
            ["stack.id"],
            name=op.f("fk_request_token_stack_id_stack"),
            ondelete="CASCADE",
        ),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_request_token")),
    )
    op.create_index(op.f("ix_request_token_stack_id"), "request_token", ["stack_id"], unique=False)


def downgrade() -> None:
    """Drop the table of client request tokens."""
    op.drop_table("request_token")
