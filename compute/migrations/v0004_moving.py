"""Adds migrations, allocations, aggregates, tags and the saga log."""

from typing import Any
from uuid import NAMESPACE_DNS, uuid5

import sqlalchemy as sa
from alembic import op

from compute.migrations import Columns, add_columns, drop_columns

revision = "0004"
down_revision = "0003"

_ID, _OWNER, _NAME, _NUMBER = sa.String(36), sa.String(64), sa.String(255), sa.BigInteger()
_SERIAL = sa.BigInteger().with_variant(sa.Integer(), "sqlite")
_NO = (sa.Boolean(), "0")
COLUMNS: Columns = {
    "flavor": {"description": (sa.Text(), "")},
    "server_group": {"per_host_max": (_NUMBER, "0")},
    "host": {"id": (_ID, ""), "is_forced_down": _NO, "labels": (sa.JSON(), "{}")},
    "server": {
        "description": (_NAME, ""),
        "locked_reason": (_NAME, ""),
        "has_config_drive": _NO,
        "image_properties": (sa.JSON(), "{}"),
        "snapshot_id": (_ID, ""),
        "acted_ms": (_NUMBER, "0"),
    },
    "disk": {
        "role": (sa.String(16), ""),
        "attachment_id": (_ID, ""),
        "host": (_NAME, ""),
        "spare": (sa.JSON(), "{}"),
        "home": (_NAME, ""),
        "is_read_only": _NO,
    },
    "action": {"host": (_NAME, ""), "events": (sa.JSON(), "[]")},
}


def _create(table: str, key: tuple[str, ...], *more: Any, **columns: Any) -> None:
    """Create a table, with a foreign key to the servers if it has a `server_id`."""
    parts: list[Any] = [
        sa.Column(name, kind, nullable=False, autoincrement=kind is _SERIAL)
        for name, kind in columns.items()
    ]
    if "server_id" in columns:
        name = f"fk_{table}_server_id_server"
        parts.append(
            sa.ForeignKeyConstraint(["server_id"], ["server.id"], name, ondelete="CASCADE")
        )
        parts.append(sa.Index(f"ix_{table}_server_id", "server_id"))
    op.create_table(table, *parts, *more, sa.PrimaryKeyConstraint(*key, name=f"pk_{table}"))


def _create_tables() -> None:
    times = {"created_ms": _NUMBER, "updated_ms": _NUMBER}
    owners = {"project_id": _OWNER, "user_id": _OWNER}
    _create("tag", ("server_id", "name"), server_id=_ID, name=sa.String(60))
    _create("user_quota", tuple(owners), **owners, quotas=sa.JSON())
    _create("tombstone", ("id", "host"), id=_ID, host=_NAME, revision=_NUMBER)
    _create(
        "allocation",
        ("server_id", "host"),
        server_id=_ID,
        host=_NAME,
        vcpus=_NUMBER,
        memory_mib=_NUMBER,
    )
    _create(
        "aggregate",
        ("number",),
        sa.UniqueConstraint("name", name="uq_aggregate_name"),
        number=_SERIAL,
        id=_ID,
        name=_NAME,
        hosts=sa.JSON(),
        metadata=sa.JSON(),
        **times,
    )
    _create(
        "migration",
        ("number",),
        number=_SERIAL,
        id=_ID,
        server_id=_ID,
        kind=sa.String(16),
        status=sa.String(16),
        source=_NAME,
        destination=_NAME,
        before=sa.JSON(),
        secret=sa.String(64),
        is_forced=sa.Boolean(),
        message=sa.Text(),
        **owners,
        **times,
    )
    _create(
        "saga",
        ("action",),
        action=_NUMBER,
        server_id=_ID,
        name=sa.String(32),
        facts=sa.JSON(),
        course=sa.String(8),
        position=_NUMBER,
        tries=_NUMBER,
        holder=_NAME,
        held_until_ms=_NUMBER,
    )
    for index in ("server_host", "migration_id", "migration_status", "tombstone_revision"):
        table, column = index.split("_")
        op.create_index(f"ix_{index}", table, [column])


def _fill() -> None:
    """Fill the new tables and columns for existing rows."""
    connection, known = op.get_bind(), sa.MetaData()
    hosts, disks, allocations = (
        sa.Table(name, known, autoload_with=connection) for name in ("host", "disk", "allocation")
    )
    servers = sa.table("server", sa.column("id"), sa.column("host"), sa.column("flavor", sa.JSON))
    for name in connection.scalars(sa.select(hosts.c.name)).all():
        op.execute(
            hosts.update().where(hosts.c.name == name).values(id=str(uuid5(NAMESPACE_DNS, name)))
        )
    sized = sa.select(servers).where(servers.c.flavor["id"].as_string().is_not(None))
    for id_, host, flavor in connection.execute(sized).all():
        whole = {**flavor, "ephemeral_gib": 0, "swap_mib": 0}
        op.execute(servers.update().where(servers.c.id == id_).values(flavor=whole))
        served = {"attachment_id": disks.c.id, "host": host, "home": host}
        op.execute(disks.update().where(disks.c.server_id == id_).values(served))
        if host:
            size = {name: flavor[name] for name in ("vcpus", "memory_mib")}
            op.execute(allocations.insert().values(server_id=id_, host=host, **size))


def upgrade() -> None:
    """Add the tables and columns. Existing servers stay on their hosts."""
    add_columns(COLUMNS)
    _create_tables()
    _fill()
    op.execute("INSERT INTO tombstone SELECT id, host, revision FROM ended")
    op.drop_table("ended")


def downgrade() -> None:
    """Drop the new tables and columns."""
    _create("ended", ("id",), id=_ID, host=_NAME, revision=_NUMBER)
    op.create_index("ix_ended_revision", "ended", ["revision"])
    op.execute("INSERT INTO ended SELECT id, max(host), max(revision) FROM tombstone GROUP BY id")
    for table in ("tag", "user_quota", "tombstone", "allocation", "aggregate", "migration", "saga"):
        op.drop_table(table)
    op.drop_index("ix_server_host", "server")
    drop_columns(COLUMNS)
