"""Images in several stores, their imports, and metadata definitions."""

import sqlalchemy as sa
from alembic import op

revision = "0002"
down_revision = "0001"

_PROGRESS = ("os_glance_importing_to_stores", "os_glance_failed_import")


def upgrade() -> None:
    """Create the tables, with a location in the object store for each image that has data."""
    for name in _PROGRESS:
        op.add_column("images", sa.Column(name, sa.Text))
    op.create_table(
        "locations",
        sa.Column("id", sa.String(36), primary_key=True),
        sa.Column("image_id", sa.String(36), nullable=False, index=True),
        sa.Column("store", sa.String(32), nullable=False),
        sa.Column("state", sa.String(16), nullable=False, index=True),
        sa.Column("size", sa.BigInteger, nullable=False),
        sa.Column("created_at", sa.String(20), nullable=False),
        sa.Column("touched_at", sa.String(20), nullable=False),
        sa.Column("url", sa.Text),
        sa.Column("upload_id", sa.String(128)),
        sa.Column("part_size", sa.BigInteger),
        sa.Column("host", sa.String(255)),
        sa.Column("hits", sa.BigInteger),
    )
    op.create_table(
        "deleted_images",
        sa.Column("id", sa.String(36), primary_key=True),
    )
    op.create_table(
        "tasks",
        sa.Column("id", sa.String(36), primary_key=True),
        sa.Column("image_id", sa.String(36), nullable=False, index=True),
        sa.Column("number", sa.Integer, nullable=False),
        sa.Column("type", sa.String(32), nullable=False),
        sa.Column("status", sa.String(16), nullable=False, index=True),
        sa.Column("owner", sa.String(64), nullable=False),
        sa.Column("user_id", sa.String(64), nullable=False),
        sa.Column("request_id", sa.String(64), nullable=False),
        sa.Column("input", sa.JSON, nullable=False),
        sa.Column("plan", sa.JSON, nullable=False),
        sa.Column("attempts", sa.Integer, nullable=False),
        sa.Column("message", sa.Text, nullable=False),
        sa.Column("created_at", sa.String(20), nullable=False),
        sa.Column("updated_at", sa.String(20), nullable=False),
    )
    op.create_table(
        "namespaces",
        sa.Column("id", sa.String(80), primary_key=True),
        sa.Column("owner", sa.String(64), nullable=False),
        sa.Column("visibility", sa.String(16), nullable=False),
        sa.Column("protected", sa.Boolean, nullable=False),
        sa.Column("created_at", sa.String(20), nullable=False),
        sa.Column("updated_at", sa.String(20), nullable=False),
        sa.Column("extra", sa.JSON, nullable=False),
    )
    op.execute(
        "INSERT INTO locations (id, image_id, store, state, size, created_at, touched_at) "
        "SELECT data, id, 'store', CASE status WHEN 'saving' THEN 'writing' ELSE 'ready' END, "
        "COALESCE(size, 0), updated_at, updated_at FROM images WHERE data IS NOT NULL"
    )


def downgrade() -> None:
    """Drop the tables of locations, imports and metadata definitions."""
    for name in ("namespaces", "tasks", "deleted_images", "locations"):
        op.drop_table(name)
    for name in _PROGRESS:
        op.drop_column("images", name)
