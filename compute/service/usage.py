"""What servers use, for metering: their flavor, from when they first ran until they are gone."""

from __future__ import annotations

from typing import Final

from sqlalchemy import or_, select

from atoll.json_types import Json
from atoll.times import format_time_ms, parse_time_ms
from atoll.usage import Usage, tell_usage
from compute import model
from compute.service.transaction import Transaction

COLUMNS: Final = frozenset(("launched_at", "deleted_at", "flavor", "project_id"))
"""Those that usage depends on."""


def tell(tx: Transaction, server_id: str) -> None:
    """Tell what a server uses now, if it ever ran."""
    server = tx.row(select(model.servers).where(model.servers.c.id == server_id))
    if server is not None and server["launched_at"]:
        tell_usage(tx.connection, usage_of(server))


def list_usage(tx: Transaction, gone_since_ms: int) -> list[Usage]:
    """Return what servers use, and what those used that are gone since some time."""
    table = model.servers
    recent = or_(table.c.deleted_at == "", table.c.deleted_at >= format_time_ms(gone_since_ms))
    found = []
    for row in tx.rows(select(table).where(table.c.launched_at != "", recent)):
        if row["deleted_at"]:
            found.append(usage_of({**row, "deleted_at": ""}))
        found.append(usage_of(row))
    return found


def usage_of(server: Json) -> Usage:
    """Return what a server that ran uses."""
    flavor = server["flavor"]
    has = {
        "instance": 1,
        "vcpus": flavor["vcpus"],
        "memory": flavor["memory_mib"],
        "disk.root.size": flavor["disk_gib"],
    }
    return Usage(
        kind="instance",
        id=server["id"],
        project_id=server["project_id"],
        user_id=server["user_id"],
        amounts={} if server["deleted_at"] else has,
        since_ms=parse_time_ms(
            server["deleted_at"] or flavor.get("since") or server["launched_at"]
        ),
        about={"display_name": server["name"], "flavor_name": flavor["name"]},
    )
