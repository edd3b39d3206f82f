"""Regions, services and endpoints, and which of them a project sees."""

from __future__ import annotations

import re

from sqlalchemy import select, true

from atoll.json_types import Json
from identity.driver.query import ALL
from identity.errors import ForbiddenError, InvalidError, NotFoundError
from identity.model.catalog import (
    endpoint_groups,
    endpoints,
    project_endpoint_groups,
    project_endpoints,
    published_endpoints,
    regions,
    services,
)
from identity.roster.entries import EndpointEntry, ServiceEntry, VisibleEndpoints
from identity.service.records import Endpoint, EndpointView, Region, Service
from identity.service.tables import ENDPOINTS, REGIONS, SERVICES
from identity.service.transaction import Transaction

_PLACEHOLDER = re.compile(r"[$%]\((\w+)\)s")
_WORDS = frozenset(("project_id", "tenant_id", "user_id"))


def create_region(tx: Transaction, ref: Json) -> Region:
    """Create a region. The caller may choose its id.

    Raises:
        NotFoundError: the parent region does not exist.
        ConflictError: its id is taken.
    """
    new = {"description": "", "parent_region_id": None, **ref}
    new["id"] = new.get("id") or tx.new_id()
    if new["parent_region_id"]:
        REGIONS.get(tx, new["parent_region_id"])
    return REGIONS.create(tx, new)


def update_region(tx: Transaction, region_id: str, changes: Json) -> Region:
    """Change a region.

    Raises:
        NotFoundError: the region or its new parent does not exist.
        InvalidError: the region would contain itself.
    """
    old = REGIONS.get(tx, region_id)
    above = changes.get("parent_region_id")
    while above:
        if above == region_id:
            raise InvalidError(
                f"The specified parent region {changes['parent_region_id']} would create a "
                "circular region hierarchy."
            )
        above = REGIONS.get(tx, above)["parent_region_id"]
    return REGIONS.change(tx, old, changes)


def delete_region(tx: Transaction, region_id: str) -> None:
    """Delete a region and the regions within it.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: it has endpoints.
    """
    REGIONS.get(tx, region_id)
    deleted = [region_id]
    for id_ in deleted:
        inner = select(regions.c.id).where(regions.c.parent_region_id == id_)
        deleted += tx.connection.scalars(inner)
    in_use = select(endpoints.c.id).where(endpoints.c.region_id.in_(deleted))
    if tx.connection.execute(in_use).first() is not None:
        raise ForbiddenError(
            f"Unable to delete region {region_id} because it or its child regions have associated "
            "endpoints."
        )
    for id_ in reversed(deleted):
        REGIONS.delete(tx, id_)


def create_service(tx: Transaction, ref: Json) -> Service:
    """Create a service."""
    return SERVICES.create(tx, {"enabled": True, "description": "", **ref})


def create_endpoint(tx: Transaction, ref: Json) -> EndpointView:
    """Create an endpoint.

    Raises:
        InvalidError: its service or region does not exist, or its URL has unknown placeholders.
    """
    new = {"id": tx.new_id(), "enabled": True, "region_id": None, **ref}
    _check_endpoint(tx, new)
    return show_endpoint(ENDPOINTS.create(tx, new))


def update_endpoint(tx: Transaction, endpoint_id: str, changes: Json) -> EndpointView:
    """Change an endpoint.

    Raises the errors of `create_endpoint`, and NotFoundError if there is none.
    """
    old = ENDPOINTS.get(tx, endpoint_id)
    _check_endpoint(tx, {**old, **changes})
    return show_endpoint(ENDPOINTS.change(tx, old, changes))


def show_endpoint(ref: Endpoint) -> EndpointView:
    """Return an endpoint in the API's format."""
    return {**ref, "region": ref["region_id"]}


def publish(tx: Transaction, endpoint_id: str, url: str) -> None:
    """Record that an endpoint's URL came from the configuration, so that it is updated with it."""
    tx.delete(published_endpoints, published_endpoints.c.endpoint_id == endpoint_id)
    tx.insert(published_endpoints, endpoint_id=endpoint_id, url=url)


def is_published(tx: Transaction, endpoint: Endpoint) -> bool:
    """Return whether an endpoint still has the address that the configuration gave it."""
    is_row = published_endpoints.c.endpoint_id == endpoint["id"]
    published = tx.connection.scalar(select(published_endpoints.c.url).where(is_row))
    return bool(published == endpoint["url"])


def _check_endpoint(tx: Transaction, ref: Json) -> None:
    try:
        SERVICES.get(tx, ref["service_id"])
        if ref["region_id"]:
            REGIONS.get(tx, ref["region_id"])
    except NotFoundError as error:
        raise InvalidError(str(error)) from error
    unknown = set(_PLACEHOLDER.findall(ref["url"])) - _WORDS
    if unknown or "%(" in _PLACEHOLDER.sub("", ref["url"]):
        raise InvalidError(f"Cannot create an endpoint with an invalid URL: {ref['url']}.")


# The functions below build the roster's entries, from which tokens get their catalog.


def catalog_entry(tx: Transaction) -> tuple[ServiceEntry, ...]:
    """Return the enabled services with their enabled endpoints."""
    by_service: dict[str, list[EndpointEntry]] = {}
    for row in tx.connection.execute(select(endpoints).where(endpoints.c.enabled)):
        entry = EndpointEntry(row.id, row.interface, row.region_id, row.url)
        by_service.setdefault(row.service_id, []).append(entry)
    return tuple(
        ServiceEntry(
            one["id"], one["type"], one.get("name") or "", tuple(by_service.get(one["id"], ()))
        )
        for one in SERVICES.list(tx, ALL, services.c.enabled == true())
    )


def visible_endpoints(tx: Transaction, project_id: str) -> VisibleEndpoints | None:
    """Return the endpoints that a project sees, or None if it sees the whole catalog."""
    direct = select(project_endpoints.c.endpoint_id).where(
        project_endpoints.c.project_id == project_id
    )
    by_group = (
        select(endpoint_groups.c.filters)
        .join(
            project_endpoint_groups,
            project_endpoint_groups.c.endpoint_group_id == endpoint_groups.c.id,
        )
        .where(project_endpoint_groups.c.project_id == project_id)
    )
    ids = tuple(tx.connection.scalars(direct))
    filters = tuple(
        tuple((name, str(value)) for name, value in one.items())
        for one in tx.connection.scalars(by_group)
    )
    return VisibleEndpoints(ids, filters) if ids or filters else None
