"""Links the subjects of OpenID Connect providers to users."""

import sqlalchemy as sa
from alembic import op

revision = "0005"
down_revision = "0004"


def upgrade() -> None:
    """Create the table of federated users."""
    op.create_table(
        "federated_user",
        sa.Column("id", sa.String(64), nullable=False),
        sa.Column("user_id", sa.String(64), nullable=False),
        sa.Column("issued_ms", sa.BigInteger(), nullable=False),
        sa.Column("granted", sa.JSON(), nullable=False),
        sa.PrimaryKeyConstraint("id", name="pk_federated_user"),
        sa.UniqueConstraint("user_id", name="uq_federated_user_user_id"),
    )


def downgrade() -> None:
    """Drop the table of federated users."""
    op.drop_table("federated_user")
