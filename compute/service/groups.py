"""Server groups, which keep their members on one host or on different hosts."""

from __future__ import annotations

from sqlalchemy import delete, select

from atoll.listing import Page
from atoll.sql.paging import narrowed
from compute import model
from compute.errors import NotFoundError
from compute.model.rows import GroupRow
from compute.service import quotas
from compute.service.transaction import Transaction

GROUPS, SERVERS = model.groups, model.servers


def list_groups(tx: Transaction, page: Page, *, of_all: bool = False) -> list[GroupRow]:
    """Return a page of the server groups of the caller's project, or of all projects."""
    statement = select(GROUPS)
    if not of_all:
        statement = statement.where(GROUPS.c.project_id == tx.caller.project_id)
    return tx.rows(narrowed(tx.connection, statement, GROUPS, page).limit(page.limit), GroupRow)


def get(tx: Transaction, group_id: str) -> GroupRow:
    """Return a server group.

    Raises:
        NotFoundError: it does not exist, or the caller cannot see it.
    """
    group = tx.find(GROUPS, group_id)
    if group is None or not tx.can_see(group):
        raise NotFoundError(f"Instance group {group_id} could not be found.")
    return group


def create(tx: Transaction, name: str, policy: str, per_host_max: int = 0) -> GroupRow:
    """Create a server group.

    Raises:
        QuotaError: the quota `server_groups` is used up.
    """
    quotas.admit(tx, {"server_groups": 1})
    return tx.create(GROUPS, name=name, policy=policy, per_host_max=per_host_max)


def remove(tx: Transaction, group_id: str) -> None:
    """Delete a server group. Its servers stay on their hosts."""
    get(tx, group_id)
    tx.connection.execute(delete(GROUPS).where(GROUPS.c.id == group_id))
    tx.update(SERVERS, SERVERS.c.group_id == group_id, group_id="")


def members(tx: Transaction, group_id: str) -> list[str]:
    """Return the ids of the servers in a group."""
    is_member = (SERVERS.c.group_id == group_id) & (SERVERS.c.deleted_at == "")
    query = select(SERVERS.c.id).where(is_member).order_by(SERVERS.c.created_at, SERVERS.c.id)
    return [row["id"] for row in tx.rows(query)]
