"""Server tags."""

from __future__ import annotations

from collections.abc import Collection

from sqlalchemy import select

from atoll.failures import InvalidError
from compute import model
from compute.service.transaction import Transaction

TAGS = model.tags
COUNT_MAX = 50


def of_servers(tx: Transaction, *server_ids: str) -> dict[str, list[str]]:
    """Return the tags of each server."""
    by_server: dict[str, list[str]] = {id_: [] for id_ in server_ids}
    for row in tx.rows(select(TAGS).where(TAGS.c.server_id.in_(server_ids)).order_by(TAGS.c.name)):
        by_server[row["server_id"]].append(row["name"])
    return by_server


def replace(tx: Transaction, server_id: str, names: Collection[str]) -> None:
    """Replace all tags of a server.

    Raises:
        InvalidError: there are more than `COUNT_MAX`.
    """
    if len(set(names)) > COUNT_MAX:
        raise InvalidError(f"The number of tags exceeded the per-server limit {COUNT_MAX}")
    tx.delete(TAGS, TAGS.c.server_id == server_id)
    for name in set(names):
        tx.insert(TAGS, server_id=server_id, name=name)
