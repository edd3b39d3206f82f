"""The record of each move and resize, and the two ways in which a live migration ends.

Whichever of `commit` and `abort` comes first decides where the guest goes on. Until then neither
host resumes it.
"""

from __future__ import annotations

from sqlalchemy import or_, select

from compute import model
from compute.service import servers
from compute.service.fleet import hosts
from compute.service.work import Ref, Work

MIGRATIONS = model.migrations
RESIZE, COLD, LIVE, EVACUATION = "resize", "migration", "live-migration", "evacuation"
PREPARING, RUNNING, COMMITTED = "preparing", "running", "post-migrating"
FAILED, CANCELLED = "error", "cancelled"
LIVE_STATUSES = (PREPARING, RUNNING, COMMITTED)


def create(work: Work, server: Ref, kind: str, destination: str) -> None:
    """Note that a server begins to move."""
    work.insert(
        MIGRATIONS,
        id=work.new_id(),
        server_id=server["id"],
        kind=kind,
        status=PREPARING if kind == LIVE else "migrating",
        source=server["host"],
        destination=destination,
        before={"flavor": server["flavor"]},
        secret=work.random.randbytes(32).hex() if kind == LIVE else "",
        user_id=work.caller.user_id,
        project_id=work.caller.project_id,
        created_ms=work.now_ms,
        updated_ms=work.now_ms,
    )


def last(work: Work, server_id: str) -> Ref:
    """Return the newest migration of a server that has one."""
    mine = select(MIGRATIONS).where(MIGRATIONS.c.server_id == server_id)
    (found,) = work.rows(mine.order_by(MIGRATIONS.c.number.desc()).limit(1))
    return found


def change(work: Work, server_id: str, **values: object) -> None:
    """Change the newest migration of a server."""
    is_it = MIGRATIONS.c.number == last(work, server_id)["number"]
    work.update(MIGRATIONS, is_it, updated_ms=work.now_ms, **values)
    work.changed.add(server_id)


def running_at(work: Work, host: str) -> dict[str, Ref]:
    """Return the live migrations that a host sends or receives, by the ids of their servers."""
    is_here = or_(MIGRATIONS.c.source == host, MIGRATIONS.c.destination == host)
    rows = work.rows(select(MIGRATIONS).where(MIGRATIONS.c.status == RUNNING, is_here))
    return {row["server_id"]: row for row in rows}


def commit(work: Work, migration: Ref) -> None:
    """Give a guest that has arrived to its new host. The old attachments become the spare ones."""
    server_id, host = migration["server_id"], hosts.get(work, migration["destination"])
    for disk in servers.disks_of(work, server_id):
        if disk["spare"]:
            old = {name: disk[name] for name in disk["spare"]}
            work.update(model.disks, model.disks.c.id == disk["id"], **disk["spare"], spare=old)
    hosts.bury(work, migration["source"], server_id)
    servers.change(work, server_id, host=host["name"], zone=host["zone"])
    servers.tell_host(work, servers.find(work, server_id))
    change(work, server_id, status=COMMITTED, secret="")


def abort(work: Work, server_id: str, reason: str, status: str = FAILED) -> None:
    """Leave a guest where it is, unless its live migration is decided."""
    migration = last(work, server_id)
    if migration["status"] == RUNNING:
        hosts.bury(work, migration["destination"], server_id)
        servers.tell_host(work, servers.find(work, server_id))
    if migration["status"] in (PREPARING, RUNNING):
        change(work, server_id, status=status, message=reason, secret="")
