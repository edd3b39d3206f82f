"""Server groups: servers that are to be on one host, or on different ones."""

from __future__ import annotations

from sqlalchemy import delete, insert, select

from atoll.listing import Page
from atoll.sql.paging import read_page
from compute import model
from compute.errors import MissingError
from compute.service import quotas
from compute.service.work import Ref, Work

GROUPS, SERVERS = model.groups, model.servers


def list_groups(work: Work, page: Page, *, of_all: bool = False) -> list[Ref]:
    """Return the server groups of the caller's project, or of all."""
    statement = select(GROUPS)
    if not of_all:
        statement = statement.where(GROUPS.c.project_id == work.caller.project_id)
    return [dict(row) for row in read_page(work.connection, statement, GROUPS, page).entries]


def get(work: Work, group_id: str) -> Ref:
    """Return a server group that the caller sees.

    Raises:
        MissingError: there is none.
    """
    found = work.row(select(GROUPS).where(GROUPS.c.id == group_id))
    if found is None or not (work.caller.is_admin or found["project_id"] == work.caller.project_id):
        raise MissingError(f"Instance group {group_id} could not be found.")
    return found


def create(work: Work, name: str, policy: str, per_host_max: int = 0) -> Ref:
    """Make a server group.

    Raises:
        QuotaError: the project has as many as it may.
    """
    quotas.admit(work, {"server_groups": 1})
    row = {
        "id": work.new_id(),
        "name": name,
        "policy": policy,
        "per_host_max": per_host_max,
        "project_id": work.caller.project_id,
        "user_id": work.caller.user_id,
    }
    work.connection.execute(insert(GROUPS).values(row))
    return row


def remove(work: Work, group_id: str) -> None:
    """Delete a server group; its servers stay where they are."""
    get(work, group_id)
    work.connection.execute(delete(GROUPS).where(GROUPS.c.id == group_id))
    work.update(SERVERS, SERVERS.c.group_id == group_id, group_id="")


def members(work: Work, group_id: str) -> list[str]:
    """Return the ids of the servers in a group."""
    there = (SERVERS.c.group_id == group_id) & (SERVERS.c.deleted_at == "")
    found = select(SERVERS.c.id).where(there).order_by(SERVERS.c.created_at, SERVERS.c.id)
    return [row["id"] for row in work.rows(found)]
