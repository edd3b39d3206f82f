"""Images, their tags, and the projects that they are shared with."""

import sqlalchemy as sa
from alembic import op

revision = "0001"
down_revision = None


def upgrade() -> None:
    """Create the tables of images, tags and members."""
    op.create_table(
        "images",
        sa.Column("id", sa.String(36), primary_key=True),
        sa.Column("name", sa.String(255), index=True),
        sa.Column("owner", sa.String(64), nullable=False, index=True),
        sa.Column("status", sa.String(16), nullable=False),
        sa.Column("visibility", sa.String(16), nullable=False),
        sa.Column("protected", sa.Boolean, nullable=False),
        sa.Column("os_hidden", sa.Boolean, nullable=False),
        sa.Column("disk_format", sa.String(16)),
        sa.Column("container_format", sa.String(16)),
        sa.Column("min_disk", sa.Integer, nullable=False),
        sa.Column("min_ram", sa.Integer, nullable=False),
        sa.Column("size", sa.BigInteger),
        sa.Column("virtual_size", sa.BigInteger),
        sa.Column("checksum", sa.String(32), index=True),
        sa.Column("os_hash_algo", sa.String(16)),
        sa.Column("os_hash_value", sa.String(128)),
        sa.Column("created_at", sa.String(20), nullable=False, index=True),
        sa.Column("updated_at", sa.String(20), nullable=False),
        sa.Column("data", sa.String(36)),
        sa.Column("extra", sa.JSON, nullable=False),
    )
    image_id = sa.ForeignKey("images.id", ondelete="CASCADE")
    op.create_table(
        "tags",
        sa.Column("image_id", sa.String(36), image_id, primary_key=True),
        sa.Column("tag", sa.String(255), primary_key=True),
    )
    image_id = sa.ForeignKey("images.id", ondelete="CASCADE")
    op.create_table(
        "members",
        sa.Column("image_id", sa.String(36), image_id, primary_key=True),
        sa.Column("member_id", sa.String(64), primary_key=True),
        sa.Column("status", sa.String(16), nullable=False),
        sa.Column("created_at", sa.String(20), nullable=False),
        sa.Column("updated_at", sa.String(20), nullable=False),
    )


def downgrade() -> None:
    """Drop the tables of images, tags and members."""
    for name in ("members", "tags", "images"):
        op.drop_table(name)
