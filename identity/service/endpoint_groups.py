"""Which endpoints a project sees: single ones, and groups that are defined by a filter."""

from __future__ import annotations

from sqlalchemy import Column, Table, delete, insert, select

from atoll.json_types import Json
from identity.driver.query import where
from identity.errors import MissingError
from identity.model.catalog import project_endpoint_groups, project_endpoints
from identity.roster.entries import Kind as Letter
from identity.service import catalog, projects
from identity.service.kinds import ENDPOINT_GROUPS, ENDPOINTS
from identity.service.transaction import Transaction


def create(tx: Transaction, ref: Json) -> Json:
    """Create an endpoint group."""
    return ENDPOINT_GROUPS.create(tx, {"description": None, **ref})


def update(tx: Transaction, group_id: str, changes: Json) -> Json:
    """Change an endpoint group; raises MissingError if there is none."""
    made = ENDPOINT_GROUPS.change(tx, ENDPOINT_GROUPS.get(tx, group_id), changes)
    _touch(tx, shown_to(tx, project_endpoint_groups, group_id))
    return made


def remove(tx: Transaction, group_id: str) -> None:
    """Delete an endpoint group; raises MissingError if there is none."""
    _touch(tx, shown_to(tx, project_endpoint_groups, group_id))
    ENDPOINT_GROUPS.delete(tx, group_id)


def endpoints_of(tx: Transaction, group_id: str) -> list[Json]:
    """Return the endpoints that match a group's filter."""
    wanted = ENDPOINT_GROUPS.get(tx, group_id)["filters"]
    page = where(**{name: str(value) for name, value in wanted.items()})
    return [catalog.show_endpoint(one) for one in ENDPOINTS.list(tx, page)]


def shown_to(tx: Transaction, table: Table, resource_id: str) -> list[str]:
    """Return the ids of the projects that see an endpoint or a group.

    Args:
        tx: the transaction.
        table: the table for endpoints, or that for groups; its second column contains their ids.
        resource_id: of the endpoint or group.
    """
    return list(
        tx.connection.scalars(select(table.c.project_id).where(_second(table) == resource_id))
    )


def shown_in(tx: Transaction, table: Table, project_id: str) -> list[str]:
    """Return the ids of the endpoints or groups that a project sees."""
    projects.get(tx, project_id)
    of_project = select(_second(table)).where(table.c.project_id == project_id)
    return list(tx.connection.scalars(of_project))


def show(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    """Show an endpoint or group to a project. The project may already see it."""
    _find(tx, table, project_id, resource_id)
    if resource_id not in shown_in(tx, table, project_id):
        row = {"project_id": project_id, _second(table).name: resource_id}
        tx.connection.execute(insert(table).values(row))
        _touch(tx, [project_id])


def check(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    """Check that a project sees an endpoint or group.

    Raises:
        MissingError: it does not.
    """
    _find(tx, table, project_id, resource_id)
    if resource_id not in shown_in(tx, table, project_id):
        raise MissingError("endpoint", resource_id)


def hide(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    """Remove an endpoint or group from a project's catalogue; raises the errors of `check`."""
    check(tx, table, project_id, resource_id)
    is_it = (table.c.project_id == project_id) & (_second(table) == resource_id)
    tx.connection.execute(delete(table).where(is_it))
    _touch(tx, [project_id])


def _second(table: Table) -> Column[str]:
    return table.c.endpoint_id if table is project_endpoints else table.c.endpoint_group_id


def _find(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    kind = ENDPOINTS if table is project_endpoints else ENDPOINT_GROUPS
    kind.get(tx, resource_id)
    projects.get(tx, project_id)


def _touch(tx: Transaction, project_ids: list[str]) -> None:
    tx.stale.update(Letter.SHOWN + project_id for project_id in project_ids)
