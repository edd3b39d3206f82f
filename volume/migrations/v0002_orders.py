"""Adds drivers to back ends, and replaces the table of disks by a queue of tasks.

Existing disks are on their host's `files` back end. After a downgrade only those remain usable.
"""

from typing import Any
from uuid import NAMESPACE_OID, uuid5

import sqlalchemy as sa
from alembic import op

from volume.migrations.v0001_first import _make_closed, _make_disk

revision = "0002"
down_revision = "0001"

_FILES = "@files"
_NEVER_MS = 2**62


def _added() -> list[tuple[str, sa.Column[Any]]]:
    def text(name: str, length: int, default: str = "") -> sa.Column[str]:
        return sa.Column(name, sa.String(length), nullable=False, server_default=default)

    def flag(name: str) -> sa.Column[bool]:
        return sa.Column(name, sa.Boolean(), nullable=False, server_default=sa.false())

    return [
        ("host", text("cluster", 255)),
        ("host", text("zone", 255, "nova")),
        ("host", flag("is_default")),
        ("host", flag("is_frozen")),
        ("volume", text("disk_id", 36)),
        ("volume", text("host", 255)),
        ("volume", text("group_id", 36)),
        ("volume", text("migration_status", 16)),
        ("volume", sa.Column("is_read_only", sa.Boolean())),
        ("snapshot", text("disk_id", 36)),
        ("snapshot", text("host", 255)),
        ("snapshot", text("group_snapshot_id", 36)),
        ("snapshot", text("progress", 8)),
        ("volume_type", text("qos_id", 36)),
        ("volume_type", sa.Column("encryption", sa.JSON())),
    ]


def _make_disk_order() -> None:
    op.create_table(
        "disk_order",
        sa.Column("number", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), nullable=False),
        sa.Column("id", sa.String(length=36), nullable=False),
        sa.Column("host", sa.String(length=255), nullable=False),
        sa.Column("body", sa.JSON(), nullable=False),
        sa.Column("subject_id", sa.String(length=36), nullable=False),
        sa.Column("purpose", sa.String(length=32), nullable=False),
        sa.Column("changes", sa.JSON(), nullable=False),
        sa.Column("request_id", sa.String(length=64), nullable=False),
        sa.Column("retry_ms", sa.BigInteger(), nullable=False),
        sa.Column("deadline_ms", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint("number", name=op.f("pk_disk_order")),
        sa.UniqueConstraint("id", name=op.f("uq_disk_order_id")),
    )
    op.create_index(op.f("ix_disk_order_subject_id"), "disk_order", ["subject_id"], unique=False)


def _tables() -> dict[str, sa.Table]:
    found = sa.MetaData()
    found.reflect(op.get_bind())
    for table in found.tables.values():
        for name in {"body", "changes", "source"}.intersection(table.c.keys()):
            table.c[name].type = sa.JSON()  # which MariaDB reflects as text
    return dict(found.tables)


def _carry_over() -> None:
    """Copy each disk's columns to its volume or snapshot, and queue tasks for unfinished work."""
    run, tables = op.get_bind().execute, _tables()
    disks = {row.id: row for row in run(tables["disk"].select())}

    def order(verb: str, disk_id: str, **more: object) -> None:
        body = {"verb": verb, "disk_id": disk_id, **more}
        row = {"id": str(uuid5(NAMESPACE_OID, str(body))), "host": disks[disk_id].host + _FILES}
        rest = {"subject_id": "", "purpose": "step", "request_id": "", "changes": {}, "retry_ms": 0}
        run(tables["disk_order"].insert().values(body=body, deadline_ms=_NEVER_MS, **row, **rest))

    for row in run(tables["closed"].select()).all():
        if row.disk_id in disks:
            order("close", row.disk_id, export_id=row.id)
    unused = set(disks)
    for table in (tables["volume"], tables["snapshot"]):
        for row in run(table.select()).all():
            disk, values = disks.get(row.id), {"status": "error", "deadline_ms": 0}
            if disk and not disk.is_ended and row.status != "creating":
                unused.discard(row.id)
                values = {"disk_id": row.id, "host": disk.host + _FILES}
                order("grow", row.id, size_bytes=disk.size_gib << 30)
            run(table.update().where(table.c.id == row.id).values(values))
    for disk_id in sorted(unused):
        order("end", disk_id)
    run(tables["host"].update().values(name=tables["host"].c.name + _FILES))
    held = tables["attachment"]
    run(held.update().where(held.c.status == "reserved").values(deadline_ms=1))


def upgrade() -> None:
    """Create the new tables and columns, and migrate the disks."""
    for table, column in _added():
        op.add_column(table, column)
    op.create_index(op.f("ix_volume_group_id"), "volume", ["group_id"])
    op.create_index(op.f("ix_snapshot_group_snapshot_id"), "snapshot", ["group_snapshot_id"])
    _make_disk_order()
    _carry_over()
    op.drop_table("closed")
    op.drop_table("disk")
    with op.batch_alter_table("host") as batch:
        batch.drop_column("unknown")


def downgrade() -> None:
    """Recreate the table of disks for the `files` driver. Hosts register again by reporting."""
    _make_closed()
    _make_disk()
    run, tables = op.get_bind().execute, _tables()
    for table in (tables["volume"], tables["snapshot"]):
        for row in run(
            table.select().where(table.c.disk_id == table.c.id, table.c.host.endswith(_FILES))
        ).all():
            disk = {"id": row.id, "host": row.host.removesuffix(_FILES), "size_gib": row.size_gib}
            run(tables["disk"].insert().values(source={}, is_ended=False, **disk))
    run(tables["host"].delete())
    op.drop_table("disk_order")
    op.drop_index(op.f("ix_volume_group_id"), "volume")
    op.drop_index(op.f("ix_snapshot_group_snapshot_id"), "snapshot")
    for name, column in _added():
        op.drop_column(name, column.name)
    with op.batch_alter_table("host") as batch:
        batch.add_column(sa.Column("unknown", sa.JSON(), nullable=False))
