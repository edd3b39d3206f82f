"""Records of resizes, migrations and evacuations, and the outcome of live migrations.

The first call of `commit` or `abort` decides on which host the guest continues. Until then, neither
host resumes it.
"""

from __future__ import annotations

from sqlalchemy import select

from compute import model
from compute.model.rows import MigrationRow, ServerRow
from compute.service import servers
from compute.service.hosts import hosts
from compute.service.transaction import Transaction

MIGRATIONS = model.migrations
RESIZE, COLD, LIVE, EVACUATION = "resize", "migration", "live-migration", "evacuation"
PREPARING, RUNNING, COMMITTED = "preparing", "running", "post-migrating"
FAILED, CANCELLED = "error", "cancelled"
LIVE_STATUSES = (PREPARING, RUNNING, COMMITTED)


def create(tx: Transaction, server: ServerRow, kind: str, destination: str) -> None:
    """Record the start of a server's resize, migration or evacuation."""
    tx.insert(
        MIGRATIONS,
        id=tx.new_id(),
        server_id=server["id"],
        kind=kind,
        status=PREPARING if kind == LIVE else "migrating",
        source=server["host"],
        destination=destination,
        before={"flavor": server["flavor"]},
        secret=tx.random.randbytes(32).hex() if kind == LIVE else "",
        user_id=tx.caller.user_id,
        project_id=tx.caller.project_id,
        created_ms=tx.now_ms,
        updated_ms=tx.now_ms,
    )


def last(tx: Transaction, server_id: str) -> MigrationRow:
    """Return a server's newest migration, which must exist."""
    query = select(MIGRATIONS).where(MIGRATIONS.c.server_id == server_id)
    (migration,) = tx.rows(query.order_by(MIGRATIONS.c.number.desc()).limit(1), MigrationRow)
    return migration


def change(tx: Transaction, server_id: str, **values: object) -> None:
    """Change the newest migration of a server."""
    is_it = MIGRATIONS.c.number == last(tx, server_id)["number"]
    tx.update(MIGRATIONS, is_it, updated_ms=tx.now_ms, **values)
    tx.changed.add(server_id)


def running_at(tx: Transaction, host: str) -> dict[str, MigrationRow]:
    """Return the running live migrations from or to a host, by server id."""
    rows = tx.where(MIGRATIONS, status=RUNNING)
    return {row["server_id"]: row for row in rows if host in (row["source"], row["destination"])}


def commit(tx: Transaction, migration: MigrationRow) -> None:
    """Commit a live migration: move the server to the destination, and swap its attachments."""
    server_id, host = migration["server_id"], hosts.get(tx, migration["destination"])
    for disk in servers.disks_of(tx, server_id):
        if disk["spare"]:
            old = {"attachment_id": disk["attachment_id"], "host": disk["host"], "uri": disk["uri"]}
            tx.update(model.disks, model.disks.c.id == disk["id"], **disk["spare"], spare=old)
    hosts.add_tombstone(tx, migration["source"], server_id)
    servers.change(tx, server_id, host=host["name"], zone=host["zone"])
    servers.notify_host(tx, servers.find(tx, server_id))
    change(tx, server_id, status=COMMITTED, secret="")


def abort(tx: Transaction, server_id: str, reason: str, status: str = FAILED) -> None:
    """Abort a live migration, unless it has already been committed or aborted."""
    migration = last(tx, server_id)
    if migration["status"] == RUNNING:
        hosts.add_tombstone(tx, migration["destination"], server_id)
        servers.notify_host(tx, servers.find(tx, server_id))
    if migration["status"] in (PREPARING, RUNNING):
        change(tx, server_id, status=status, message=reason, secret="")
