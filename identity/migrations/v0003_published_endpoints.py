"""Records which endpoints follow the configuration, so that a restart leaves the others alone."""

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"

_PUBLISHED = """
INSERT INTO published_endpoint (endpoint_id, url)
SELECT endpoint.id, endpoint.url FROM endpoint JOIN service ON service.id = endpoint.service_id
WHERE service.type IN ('identity', 'object-store')
"""


def upgrade() -> None:
    """Create `published_endpoint`, filled with the identity and object store endpoints."""
    op.create_table(
        "published_endpoint",
        sa.Column("endpoint_id", sa.String(64), nullable=False),
        sa.Column("url", sa.Text(), nullable=False),
        sa.ForeignKeyConstraint(
            ["endpoint_id"],
            ["endpoint.id"],
            name="fk_published_endpoint_endpoint_id",
            ondelete="CASCADE",
        ),
        sa.PrimaryKeyConstraint("endpoint_id", name="pk_published_endpoint"),
    )
    op.execute(_PUBLISHED)


def downgrade() -> None:
    """Drop the table `published_endpoint`."""
    op.drop_table("published_endpoint")
