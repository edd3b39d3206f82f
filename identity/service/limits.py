"""Limits of resources per project or domain, which other services look up and enforce.

Only Keystone's flat model is supported: a limit is valid only for its project, and not for projects
above or below it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache

from sqlalchemy import and_, bindparam, func, select

from atoll.json_types import Json
from atoll.sql.prepared import PreparedQuery
from identity.driver.query import where
from identity.errors import ConflictError, ForbiddenError, InvalidError, NotFoundError
from identity.model.catalog import services
from identity.model.delegation import limits, registered_limits
from identity.service import projects
from identity.service.records import AnyRecord, Limit, RegisteredLimit, StoredLimit
from identity.service.tables import LIMITS, REGIONS, REGISTERED_LIMITS, SERVICES
from identity.service.transaction import Transaction


def register(tx: Transaction, refs: Sequence[Json]) -> list[RegisteredLimit]:
    """Create registered limits, all or none.

    Raises:
        InvalidError: there is no such service or region.
        ConflictError: there already is one for that resource.
    """
    return [_register(tx, ref) for ref in refs]


def _register(tx: Transaction, ref: Json) -> RegisteredLimit:
    _check_place(tx, ref)
    new = {"id": tx.new_id(), "region_id": None, "description": None, **ref}
    if REGISTERED_LIMITS.list(tx, where(**_resource(new))):
        raise ConflictError("registered_limit", "Duplicate entry")
    return REGISTERED_LIMITS.create(tx, new)


def declare(tx: Transaction, type_: str, quotas: Mapping[str, int]) -> None:
    """Register a service's missing default limits, given by resource. Operators may change them."""
    if not quotas:
        return
    service_id = SERVICES.list(tx, where(type=type_))[0]["id"]
    known = {
        one["resource_name"] for one in REGISTERED_LIMITS.list(tx, where(service_id=service_id))
    }
    for name in quotas.keys() - known:
        ref = {"service_id": service_id, "resource_name": name, "default_limit": quotas[name]}
        _register(tx, ref)


def set_defaults(tx: Transaction, type_: str, quotas: Mapping[str, int]) -> None:
    """Set the limits of a service for projects that have none of their own."""
    declare(tx, type_, quotas)
    service_id = SERVICES.list(tx, where(type=type_))[0]["id"]
    for registered in REGISTERED_LIMITS.list(tx, where(service_id=service_id)):
        if registered["resource_name"] in quotas:
            update_registered(
                tx, registered["id"], {"default_limit": quotas[registered["resource_name"]]}
            )


def of_project(tx: Transaction, type_: str, project_id: str) -> dict[str, int]:
    """Return a project's limits for a service type, by resource; its own override the defaults."""
    rows = _limits_query().rows(tx.connection, type=type_, project_id=project_id)
    return {row["resource_name"]: row["amount"] for row in rows}


@cache
def _limits_query() -> PreparedQuery:
    own = and_(
        limits.c.registered_limit_id == registered_limits.c.id,
        limits.c.project_id == bindparam("project_id"),
    )
    statement = (
        select(
            registered_limits.c.resource_name,
            func.coalesce(limits.c.resource_limit, registered_limits.c.default_limit).label(
                "amount"
            ),
        )
        .join(services, services.c.id == registered_limits.c.service_id)
        .outerjoin(limits, own)
        .where(services.c.type == bindparam("type"))
        .order_by(registered_limits.c.region_id)  # limits for a region take precedence
    )
    return PreparedQuery(statement)


def set_of_project(tx: Transaction, type_: str, project_id: str, quotas: Mapping[str, int]) -> None:
    """Set a project's own limits for a service type, given by resource.

    Raises:
        InvalidError: the project does not exist.
        ForbiddenError: the service declares no such limit.
    """
    service_id = SERVICES.list(tx, where(type=type_))[0]["id"]
    for name, limit in quotas.items():
        _drop(tx, service_id, project_id, name)
        ref = {"service_id": service_id, "project_id": project_id, "resource_name": name}
        _create(tx, {**ref, "resource_limit": limit})


def reset_project(tx: Transaction, type_: str, project_id: str) -> None:
    """Delete a project's own limits for a service, so that the registered ones are valid again."""
    service_id = SERVICES.list(tx, where(type=type_))[0]["id"]
    for registered in REGISTERED_LIMITS.list(tx, where(service_id=service_id)):
        _drop(tx, service_id, project_id, registered["resource_name"])


def _drop(tx: Transaction, service_id: str, project_id: str, name: str) -> None:
    """Delete a project's own limit, if it has one."""
    for registered in REGISTERED_LIMITS.list(tx, where(service_id=service_id, resource_name=name)):
        own = where(registered_limit_id=registered["id"], project_id=project_id)
        for limit in LIMITS.list(tx, own):
            LIMITS.delete(tx, limit["id"])


def update_registered(tx: Transaction, limit_id: str, changes: Json) -> RegisteredLimit:
    """Change a registered limit.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: limits of projects depend on it.
        InvalidError: there is no such service or region.
    """
    old = REGISTERED_LIMITS.get(tx, limit_id)
    new = {**old, **changes}
    if _resource(new) != _resource(old):
        _check_unused(tx, limit_id)
        _check_place(tx, new)
    return REGISTERED_LIMITS.change(tx, old, changes)


def delete_registered(tx: Transaction, limit_id: str) -> None:
    """Delete a registered limit; raises the errors of `update_registered`."""
    REGISTERED_LIMITS.get(tx, limit_id)
    _check_unused(tx, limit_id)
    REGISTERED_LIMITS.delete(tx, limit_id)


def create(tx: Transaction, refs: Sequence[Json]) -> list[Limit]:
    """Create limits of projects and domains, all or none.

    Raises:
        ForbiddenError: the resource has no registered limit.
        InvalidError: a limit is for a project and a domain, or for neither.
        ConflictError: there already is one.
    """
    return [_create(tx, ref) for ref in refs]


def _create(tx: Transaction, ref: Json) -> Limit:
    project_id, domain_id = ref.get("project_id"), ref.get("domain_id")
    if bool(project_id) == bool(domain_id):
        raise InvalidError("Specify a project or a domain, and not both.")
    try:
        if domain_id:
            projects.get_domain(tx, domain_id)
        elif projects.get(tx, str(project_id))["is_domain"]:
            raise InvalidError(f"{project_id} is a domain; use domain_id instead of project_id.")
    except NotFoundError as error:
        raise InvalidError(str(error)) from error
    registered = REGISTERED_LIMITS.list(tx, where(**_resource(ref)))
    if not registered:
        raise ForbiddenError("Unable to create a limit that has no corresponding registered limit.")
    row = {
        "id": tx.new_id(),
        "registered_limit_id": registered[0]["id"],
        "project_id": project_id or domain_id,
        "resource_limit": ref["resource_limit"],
        "description": ref.get("description"),
    }
    return _show(tx, LIMITS.create(tx, row))


def list_all(tx: Transaction) -> list[Limit]:
    """Return all limits."""
    return [_show(tx, one) for one in LIMITS.list(tx)]


def get(tx: Transaction, limit_id: str) -> Limit:
    """Return a limit.

    Raises:
        NotFoundError: it does not exist.
    """
    return _show(tx, LIMITS.get(tx, limit_id))


def update(tx: Transaction, limit_id: str, changes: Json) -> Limit:
    """Change a limit; raises NotFoundError if it does not exist."""
    return _show(tx, LIMITS.change(tx, LIMITS.get(tx, limit_id), changes))


def _show(tx: Transaction, limit: StoredLimit) -> Limit:
    """Return a limit together with the service, region and resource of its registered limit."""
    registered = REGISTERED_LIMITS.get(tx, limit["registered_limit_id"])
    owner = projects.get(tx, limit["project_id"])
    return {
        "id": limit["id"],
        "project_id": None if owner["is_domain"] else owner["id"],
        "domain_id": owner["id"] if owner["is_domain"] else None,
        "resource_limit": limit["resource_limit"],
        "description": limit["description"],
        "service_id": registered["service_id"],
        "region_id": registered["region_id"],
        "resource_name": registered["resource_name"],
    }


def _resource(ref: AnyRecord) -> dict[str, str]:
    return {name: ref.get(name) or "" for name in ("service_id", "region_id", "resource_name")}


def _check_place(tx: Transaction, ref: Json) -> None:
    try:
        SERVICES.get(tx, ref["service_id"])
        if ref.get("region_id"):
            REGIONS.get(tx, ref["region_id"])
    except NotFoundError as error:
        raise InvalidError(str(error)) from error


def _check_unused(tx: Transaction, limit_id: str) -> None:
    in_use = select(limits.c.id).where(limits.c.registered_limit_id == limit_id)
    if tx.connection.execute(in_use).first() is not None:
        raise ForbiddenError(
            f"Unable to update or delete registered limit {limit_id} because there are project "
            "limits associated with it."
        )
