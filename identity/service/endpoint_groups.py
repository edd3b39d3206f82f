"""Associates endpoints and endpoint groups with projects, which restricts their catalogs."""

from __future__ import annotations

from sqlalchemy import Column, Table, delete, insert, select

from atoll.json_types import Json
from identity.driver.query import where
from identity.errors import NotFoundError
from identity.model.catalog import project_endpoint_groups, project_endpoints
from identity.roster.entries import EntryKind
from identity.service import catalog, projects
from identity.service.records import EndpointGroup, EndpointView
from identity.service.tables import ENDPOINT_GROUPS, ENDPOINTS
from identity.service.transaction import Transaction


def create(tx: Transaction, ref: Json) -> EndpointGroup:
    """Create an endpoint group."""
    return ENDPOINT_GROUPS.create(tx, {"description": None, **ref})


def update(tx: Transaction, group_id: str, changes: Json) -> EndpointGroup:
    """Change an endpoint group; raises NotFoundError if it does not exist."""
    group = ENDPOINT_GROUPS.change(tx, ENDPOINT_GROUPS.get(tx, group_id), changes)
    _touch(tx, projects_with(tx, project_endpoint_groups, group_id))
    return group


def remove(tx: Transaction, group_id: str) -> None:
    """Delete an endpoint group; raises NotFoundError if it does not exist."""
    _touch(tx, projects_with(tx, project_endpoint_groups, group_id))
    ENDPOINT_GROUPS.delete(tx, group_id)


def endpoints_of(tx: Transaction, group_id: str) -> list[EndpointView]:
    """Return the endpoints that match a group's filter."""
    filters = ENDPOINT_GROUPS.get(tx, group_id)["filters"]
    page = where(**{name: str(value) for name, value in filters.items()})
    return [catalog.show_endpoint(one) for one in ENDPOINTS.list(tx, page)]


def projects_with(tx: Transaction, table: Table, resource_id: str) -> list[str]:
    """Return the ids of the projects that are associated with an endpoint or a group.

    Args:
        table: the association table of endpoints, or that of endpoint groups.
    """
    return list(
        tx.connection.scalars(select(table.c.project_id).where(_second(table) == resource_id))
    )


def of_project(tx: Transaction, table: Table, project_id: str) -> list[str]:
    """Return the ids of the endpoints or groups that are associated with a project."""
    projects.get(tx, project_id)
    query = select(_second(table)).where(table.c.project_id == project_id)
    return list(tx.connection.scalars(query))


def associate(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    """Associate an endpoint or group with a project; idempotent."""
    _find(tx, table, project_id, resource_id)
    if resource_id not in of_project(tx, table, project_id):
        row = {"project_id": project_id, _second(table).name: resource_id}
        tx.connection.execute(insert(table).values(row))
        _touch(tx, [project_id])


def check(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    """Raise `NotFoundError` unless an endpoint or group is associated with a project."""
    _find(tx, table, project_id, resource_id)
    if resource_id not in of_project(tx, table, project_id):
        raise NotFoundError("endpoint", resource_id)


def dissociate(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    """Remove an endpoint or group from a project's catalog; raises the errors of `check`."""
    check(tx, table, project_id, resource_id)
    is_row = (table.c.project_id == project_id) & (_second(table) == resource_id)
    tx.connection.execute(delete(table).where(is_row))
    _touch(tx, [project_id])


def _second(table: Table) -> Column[str]:
    return table.c.endpoint_id if table is project_endpoints else table.c.endpoint_group_id


def _find(tx: Transaction, table: Table, project_id: str, resource_id: str) -> None:
    kind = ENDPOINTS if table is project_endpoints else ENDPOINT_GROUPS
    kind.get(tx, resource_id)
    projects.get(tx, project_id)


def _touch(tx: Transaction, project_ids: list[str]) -> None:
    tx.stale.update(EntryKind.SHOWN + project_id for project_id in project_ids)
