"""Backups, groups, QoS specs, transfers, default types, uploads and the bases of images."""

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"


def _make_backup() -> None:
    op.create_table(
        "backup",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("user_id", sa.String(length=64), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=True),
        sa.Column("description", sa.String(length=255), nullable=True),
        sa.Column("status", sa.String(length=32), nullable=False),
        sa.Column("created_at", sa.String(length=26), nullable=False),
        sa.Column("updated_at", sa.String(length=26), nullable=False),
        sa.Column("deadline_ms", sa.BigInteger(), nullable=False),
        sa.Column("size_gib", sa.BigInteger(), nullable=False),
        sa.Column("metadata", sa.JSON(), nullable=False),
        sa.Column("volume_id", sa.String(length=36), nullable=False),
        sa.Column("snapshot_id", sa.String(length=36), nullable=False),
        sa.Column("zone", sa.String(length=255), nullable=False),
        sa.Column("is_incremental", sa.Boolean(), nullable=False),
        sa.Column("data_at", sa.String(length=26), nullable=False),
        sa.Column("object_count", sa.BigInteger(), nullable=False),
        sa.Column("problem", sa.Text(), nullable=False),
        sa.Column("archive_project_id", sa.String(length=64), nullable=False),
        sa.Column("archive_id", sa.String(length=36), nullable=False),
        sa.Column("is_bootable", sa.Boolean(), nullable=False),
        sa.Column("image_metadata", sa.JSON(), nullable=False),
        sa.Column("volume_metadata", sa.JSON(), nullable=False),
        sa.Column("rehearsal", sa.String(length=16), nullable=False),
        sa.Column("rehearsed_at", sa.String(length=26), nullable=False),
        sa.Column("rehearsal_problem", sa.Text(), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_backup")),
    )
    op.create_index(op.f("ix_backup_archive_id"), "backup", ["archive_id"], unique=False)
    op.create_index(op.f("ix_backup_created_at"), "backup", ["created_at"], unique=False)
    op.create_index(op.f("ix_backup_project_id"), "backup", ["project_id"], unique=False)
    op.create_index(op.f("ix_backup_volume_id"), "backup", ["volume_id"], unique=False)


def _make_image_base() -> None:
    op.create_table(
        "image_base",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("image_id", sa.String(length=36), nullable=False),
        sa.Column("pool", sa.String(length=255), nullable=False),
        sa.Column("status", sa.String(length=32), nullable=False),
        sa.Column("problem", sa.Text(), nullable=False),
        sa.Column("created_at", sa.String(length=26), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_image_base")),
    )
    op.create_index(op.f("ix_image_base_image_id"), "image_base", ["image_id"], unique=False)


def _make_default_type() -> None:
    op.create_table(
        "default_type",
        sa.Column("id", sa.String(length=64), nullable=False),
        sa.Column("type_id", sa.String(length=36), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_default_type")),
    )


def _make_volume_group() -> None:
    op.create_table(
        "volume_group",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("user_id", sa.String(length=64), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=True),
        sa.Column("description", sa.String(length=255), nullable=True),
        sa.Column("status", sa.String(length=32), nullable=False),
        sa.Column("created_at", sa.String(length=26), nullable=False),
        sa.Column("updated_at", sa.String(length=26), nullable=False),
        sa.Column("deadline_ms", sa.BigInteger(), nullable=False),
        sa.Column("type_id", sa.String(length=36), nullable=False),
        sa.Column("volume_types", sa.JSON(), nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("zone", sa.String(length=255), nullable=False),
        sa.Column("source_id", sa.String(length=36), nullable=False),
        sa.Column("snapshot_id", sa.String(length=36), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_volume_group")),
    )
    op.create_index(
        op.f("ix_volume_group_created_at"), "volume_group", ["created_at"], unique=False
    )
    op.create_index(
        op.f("ix_volume_group_project_id"), "volume_group", ["project_id"], unique=False
    )


def _make_group_snapshot() -> None:
    op.create_table(
        "group_snapshot",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("user_id", sa.String(length=64), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=True),
        sa.Column("description", sa.String(length=255), nullable=True),
        sa.Column("status", sa.String(length=32), nullable=False),
        sa.Column("created_at", sa.String(length=26), nullable=False),
        sa.Column("updated_at", sa.String(length=26), nullable=False),
        sa.Column("deadline_ms", sa.BigInteger(), nullable=False),
        sa.Column("type_id", sa.String(length=36), nullable=False),
        sa.Column("group_id", sa.String(length=36), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_group_snapshot")),
    )
    op.create_index(
        op.f("ix_group_snapshot_created_at"), "group_snapshot", ["created_at"], unique=False
    )
    op.create_index(
        op.f("ix_group_snapshot_group_id"), "group_snapshot", ["group_id"], unique=False
    )
    op.create_index(
        op.f("ix_group_snapshot_project_id"), "group_snapshot", ["project_id"], unique=False
    )


def _make_group_type() -> None:
    op.create_table(
        "group_type",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("description", sa.String(length=255), nullable=True),
        sa.Column("is_public", sa.Boolean(), nullable=False),
        sa.Column("extra_specs", sa.JSON(), nullable=False),
        sa.Column("created_at", sa.String(length=26), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_group_type")),
        sa.UniqueConstraint("name", name=op.f("uq_group_type_name")),
    )
    op.create_index(op.f("ix_group_type_created_at"), "group_type", ["created_at"], unique=False)


def _make_qos_specs() -> None:
    op.create_table(
        "qos_specs",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("consumer", sa.String(length=16), nullable=False),
        sa.Column("specs", sa.JSON(), nullable=False),
        sa.Column("created_at", sa.String(length=26), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_qos_specs")),
        sa.UniqueConstraint("name", name=op.f("uq_qos_specs_name")),
    )


def _make_transfer() -> None:
    op.create_table(
        "transfer",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=True),
        sa.Column("volume_id", sa.String(length=36), nullable=False),
        sa.Column("key_hash", sa.String(length=64), nullable=False),
        sa.Column("no_snapshots", sa.Boolean(), nullable=False),
        sa.Column("created_at", sa.String(length=26), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_transfer")),
    )
    op.create_index(op.f("ix_transfer_project_id"), "transfer", ["project_id"], unique=False)
    op.create_index(op.f("ix_transfer_volume_id"), "transfer", ["volume_id"], unique=False)


def _make_volume_upload() -> None:
    op.create_table(
        "volume_upload",
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=False),
        sa.Column("volume_id", sa.String(length=36), nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("size_bytes", sa.BigInteger(), nullable=False),
        sa.Column("problem", sa.Text(), nullable=False),
        sa.Column("deadline_ms", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_volume_upload")),
    )


def upgrade() -> None:
    """Create the tables of backups, groups, QoS specs, transfers, uploads and the like."""
    _make_backup()
    _make_image_base()
    _make_default_type()
    _make_volume_group()
    _make_group_snapshot()
    _make_group_type()
    _make_qos_specs()
    _make_transfer()
    _make_volume_upload()


def downgrade() -> None:
    """Drop the tables of backups, groups, QoS specs, transfers, uploads and the like."""
    op.drop_table("backup")
    op.drop_table("image_base")
    op.drop_table("default_type")
    op.drop_table("volume_group")
    op.drop_table("group_snapshot")
    op.drop_table("group_type")
    op.drop_table("qos_specs")
    op.drop_table("transfer")
    op.drop_table("volume_upload")
