"""Usage for metering. A server uses its flavor from its first launch until it is deleted."""

from __future__ import annotations

from typing import Final

from sqlalchemy import or_

from atoll.times import format_time_ms, parse_time_ms
from atoll.usage import Usage, tell_usage
from compute import model
from compute.model.rows import ServerRow
from compute.service.transaction import Transaction

COLUMNS: Final = frozenset(("launched_at", "deleted_at", "flavor", "project_id"))
"""The server columns that affect usage."""


def publish(tx: Transaction, server_id: str) -> None:
    """Publish a server's current usage, if it has ever been launched."""
    server = tx.find(model.servers, server_id)
    if server is not None and server["launched_at"]:
        tell_usage(tx.connection, usage_of(server))


def list_usage(tx: Transaction, gone_since_ms: int) -> list[Usage]:
    """Return the usage of existing servers, and of those deleted since the given time."""
    table = model.servers
    recent = or_(table.c.deleted_at == "", table.c.deleted_at >= format_time_ms(gone_since_ms))
    usages = []
    for row in tx.where(table, table.c.launched_at != "", recent):
        if row["deleted_at"]:
            usages.append(usage_of({**row, "deleted_at": ""}))
        usages.append(usage_of(row))
    return usages


def usage_of(server: ServerRow) -> Usage:
    """Return the usage of a server that has been launched."""
    flavor = server["flavor"]
    amounts = {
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
        amounts={} if server["deleted_at"] else amounts,
        since_ms=parse_time_ms(
            server["deleted_at"] or flavor.get("since") or server["launched_at"]
        ),
        about={"display_name": server["name"], "flavor_name": flavor["name"]},
    )
