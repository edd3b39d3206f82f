"""Policies that services store here, and their associations with endpoints."""

from __future__ import annotations

from typing import NamedTuple

from sqlalchemy import ColumnElement, delete, insert, select

from identity.driver.query import where
from identity.errors import NotFoundError
from identity.model.catalog import policy_associations as table
from identity.service import catalog
from identity.service.records import EndpointView, Policy
from identity.service.tables import ENDPOINTS, POLICIES, REGIONS, SERVICES
from identity.service.transaction import Transaction


class Association(NamedTuple):
    """What a policy is associated with: an endpoint, a service, or a service in a region."""

    endpoint_id: str = ""
    service_id: str = ""
    region_id: str = ""


def associate(tx: Transaction, policy_id: str, to: Association) -> None:
    """Associate a policy, replacing any other one.

    Raises NotFoundError if something does not exist.
    """
    _check(tx, policy_id, to)
    tx.connection.execute(delete(table).where(_is_for(to)))
    tx.connection.execute(insert(table).values(policy_id=policy_id, **to._asdict()))


def check(tx: Transaction, policy_id: str, to: Association) -> None:
    """Check an association of a policy.

    Raises:
        NotFoundError: there is no such association.
    """
    _check(tx, policy_id, to)
    is_row = _is_for(to) & (table.c.policy_id == policy_id)
    if tx.connection.execute(select(table.c.policy_id).where(is_row)).first() is None:
        raise NotFoundError("policy association", "", "Could not find policy association.")


def dissociate(tx: Transaction, policy_id: str, to: Association) -> None:
    """Delete an association of a policy; raises the errors of `check`."""
    check(tx, policy_id, to)
    is_row = _is_for(to) & (table.c.policy_id == policy_id)
    tx.connection.execute(delete(table).where(is_row))


def of_endpoint(tx: Transaction, endpoint_id: str) -> Policy:
    """Return an endpoint's policy: its own, that of its region or a parent, or its service's."""
    endpoint = ENDPOINTS.get(tx, endpoint_id)
    candidates = [Association(endpoint_id=endpoint_id)]
    region_id = endpoint["region_id"]
    while region_id:
        candidates.append(Association(service_id=endpoint["service_id"], region_id=region_id))
        region_id = REGIONS.get(tx, region_id)["parent_region_id"]
    candidates.append(Association(service_id=endpoint["service_id"]))
    for candidate in candidates:
        policy_id = tx.connection.scalar(select(table.c.policy_id).where(_is_for(candidate)))
        if policy_id is not None:
            return POLICIES.get(tx, policy_id)
    raise NotFoundError("policy association", "", "Could not find policy association.")


def endpoints_of(tx: Transaction, policy_id: str) -> list[EndpointView]:
    """Return the endpoints that a policy is associated with."""
    POLICIES.get(tx, policy_id)
    by_id: dict[str, EndpointView] = {}
    for row in tx.connection.execute(select(table).where(table.c.policy_id == policy_id)):
        columns = {"id": row.endpoint_id, "service_id": row.service_id, "region_id": row.region_id}
        page = where(**{name: value for name, value in columns.items() if value})
        by_id |= {one["id"]: catalog.show_endpoint(one) for one in ENDPOINTS.list(tx, page)}
    return list(by_id.values())


def _is_for(to: Association) -> ColumnElement[bool]:
    columns = table.c
    return (
        (columns.endpoint_id == to.endpoint_id)
        & (columns.service_id == to.service_id)
        & (columns.region_id == to.region_id)
    )


def _check(tx: Transaction, policy_id: str, to: Association) -> None:
    POLICIES.get(tx, policy_id)
    if to.endpoint_id:
        ENDPOINTS.get(tx, to.endpoint_id)
    if to.service_id:
        SERVICES.get(tx, to.service_id)
    if to.region_id:
        REGIONS.get(tx, to.region_id)
