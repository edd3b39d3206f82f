"""Server groups: servers that are to be on one host, or on different ones."""

from __future__ import annotations

from sqlalchemy import delete, insert, select

from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql.paging import read_page
from compute import model
from compute.errors import NotFoundError
from compute.service import quotas
from compute.service.transaction import Transaction

GROUPS, SERVERS = model.groups, model.servers


def list_groups(tx: Transaction, page: Page, *, of_all: bool = False) -> list[Json]:
    """Return the server groups of the caller's project, or of all."""
    statement = select(GROUPS)
    if not of_all:
        statement = statement.where(GROUPS.c.project_id == tx.caller.project_id)
    return [dict(row) for row in read_page(tx.connection, statement, GROUPS, page).entries]


def get(tx: Transaction, group_id: str) -> Json:
    """Return a server group that the caller sees.

    Raises:
        NotFoundError: there is none.
    """
    found = tx.row(select(GROUPS).where(GROUPS.c.id == group_id))
    if found is None or not (tx.caller.is_admin or found["project_id"] == tx.caller.project_id):
        raise NotFoundError(f"Instance group {group_id} could not be found.")
    return found


def create(tx: Transaction, name: str, policy: str, per_host_max: int = 0) -> Json:
    """Make a server group.

    Raises:
        QuotaError: the project has as many as it may.
    """
    quotas.admit(tx, {"server_groups": 1})
    row = {
        "id": tx.new_id(),
        "name": name,
        "policy": policy,
        "per_host_max": per_host_max,
        "project_id": tx.caller.project_id,
        "user_id": tx.caller.user_id,
    }
    tx.connection.execute(insert(GROUPS).values(row))
    return row


def remove(tx: Transaction, group_id: str) -> None:
    """Delete a server group; its servers stay where they are."""
    get(tx, group_id)
    tx.connection.execute(delete(GROUPS).where(GROUPS.c.id == group_id))
    tx.update(SERVERS, SERVERS.c.group_id == group_id, group_id="")


def members(tx: Transaction, group_id: str) -> list[str]:
    """Return the ids of the servers in a group."""
    there = (SERVERS.c.group_id == group_id) & (SERVERS.c.deleted_at == "")
    found = select(SERVERS.c.id).where(there).order_by(SERVERS.c.created_at, SERVERS.c.id)
    return [row["id"] for row in tx.rows(found)]
