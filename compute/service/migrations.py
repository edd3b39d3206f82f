"""The record of each move and resize, and the two ways in which a live migration ends.

Whichever of `commit` and `abort` comes first decides where the guest goes on. Until then neither
host resumes it.
"""

from __future__ import annotations

from sqlalchemy import or_, select

from atoll.json_types import Json
from compute import model
from compute.service import servers
from compute.service.hosts import hosts
from compute.service.transaction import Transaction

MIGRATIONS = model.migrations
RESIZE, COLD, LIVE, EVACUATION = "resize", "migration", "live-migration", "evacuation"
PREPARING, RUNNING, COMMITTED = "preparing", "running", "post-migrating"
FAILED, CANCELLED = "error", "cancelled"
LIVE_STATUSES = (PREPARING, RUNNING, COMMITTED)


def create(tx: Transaction, server: Json, kind: str, destination: str) -> None:
    """Note that a server begins to move."""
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


def last(tx: Transaction, server_id: str) -> Json:
    """Return the newest migration of a server that has one."""
    mine = select(MIGRATIONS).where(MIGRATIONS.c.server_id == server_id)
    (found,) = tx.rows(mine.order_by(MIGRATIONS.c.number.desc()).limit(1))
    return found


def change(tx: Transaction, server_id: str, **values: object) -> None:
    """Change the newest migration of a server."""
    is_it = MIGRATIONS.c.number == last(tx, server_id)["number"]
    tx.update(MIGRATIONS, is_it, updated_ms=tx.now_ms, **values)
    tx.changed.add(server_id)


def running_at(tx: Transaction, host: str) -> dict[str, Json]:
    """Return the live migrations that a host sends or receives, by the ids of their servers."""
    is_here = or_(MIGRATIONS.c.source == host, MIGRATIONS.c.destination == host)
    rows = tx.rows(select(MIGRATIONS).where(MIGRATIONS.c.status == RUNNING, is_here))
    return {row["server_id"]: row for row in rows}


def commit(tx: Transaction, migration: Json) -> None:
    """Give a guest that has arrived to its new host. The old attachments become the spare ones."""
    server_id, host = migration["server_id"], hosts.get(tx, migration["destination"])
    for disk in servers.disks_of(tx, server_id):
        if disk["spare"]:
            old = {name: disk[name] for name in disk["spare"]}
            tx.update(model.disks, model.disks.c.id == disk["id"], **disk["spare"], spare=old)
    hosts.add_tombstone(tx, migration["source"], server_id)
    servers.change(tx, server_id, host=host["name"], zone=host["zone"])
    servers.notify_host(tx, servers.find(tx, server_id))
    change(tx, server_id, status=COMMITTED, secret="")


def abort(tx: Transaction, server_id: str, reason: str, status: str = FAILED) -> None:
    """Leave a guest where it is, unless its live migration is decided."""
    migration = last(tx, server_id)
    if migration["status"] == RUNNING:
        hosts.add_tombstone(tx, migration["destination"], server_id)
        servers.notify_host(tx, servers.find(tx, server_id))
    if migration["status"] in (PREPARING, RUNNING):
        change(tx, server_id, status=status, message=reason, secret="")
