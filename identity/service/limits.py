"""Limits of resources per project or domain, which other services look up and enforce.

Only Keystone's flat model is supported: a limit is valid only for its project, and not for projects
above or below it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sqlalchemy import and_, func, select

from identity.errors import ConflictError, ForbiddenError, InvalidError, MissingError
from identity.model.catalog import services
from identity.model.delegation import limits, registered_limits
from identity.query import Ref, where
from identity.service import projects
from identity.service.kinds import LIMITS, REGIONS, REGISTERED_LIMITS, SERVICES
from identity.service.work import Work


def register(work: Work, refs: Sequence[Ref]) -> list[Ref]:
    """Create registered limits, all or none.

    Raises:
        InvalidError: there is no such service or region.
        ConflictError: there already is one for that resource.
    """
    return [_register(work, ref) for ref in refs]


def _register(work: Work, ref: Ref) -> Ref:
    _check_place(work, ref)
    new = {"id": work.new_id(), "region_id": None, "description": None, **ref}
    if REGISTERED_LIMITS.list(work, where(**_resource(new))):
        raise ConflictError("registered_limit", "Duplicate entry")
    return REGISTERED_LIMITS.create(work, new)


def declare(work: Work, type_: str, quotas: Mapping[str, int]) -> None:
    """Register those limits of a service that do not exist yet. Operators may change them.

    Args:
        work: the transaction.
        type_: type of the service.
        quotas: resource → default limit.
    """
    if not quotas:
        return
    service_id = SERVICES.list(work, where(type=type_))[0]["id"]
    known = {
        one["resource_name"] for one in REGISTERED_LIMITS.list(work, where(service_id=service_id))
    }
    for name in quotas.keys() - known:
        ref = {"service_id": service_id, "resource_name": name, "default_limit": quotas[name]}
        _register(work, ref)


def set_defaults(work: Work, type_: str, quotas: Mapping[str, int]) -> None:
    """Set the limits of a service for projects that have none of their own."""
    declare(work, type_, quotas)
    service_id = SERVICES.list(work, where(type=type_))[0]["id"]
    for one in REGISTERED_LIMITS.list(work, where(service_id=service_id)):
        if one["resource_name"] in quotas:
            update_registered(work, one["id"], {"default_limit": quotas[one["resource_name"]]})


def of_project(work: Work, type_: str, project_id: str) -> dict[str, int]:
    """Return a project's limits for a service: resource → limit.

    Args:
        work: the transaction.
        type_: type of the service.
        project_id: id of the project. Its own limits take precedence over the registered ones.
    """
    own = and_(
        limits.c.registered_limit_id == registered_limits.c.id, limits.c.project_id == project_id
    )
    statement = (
        select(
            registered_limits.c.resource_name,
            func.coalesce(limits.c.resource_limit, registered_limits.c.default_limit),
        )
        .join(services, services.c.id == registered_limits.c.service_id)
        .outerjoin(limits, own)
        .where(services.c.type == type_)
        .order_by(registered_limits.c.region_id)  # limits for a region take precedence
    )
    return {row[0]: row[1] for row in work.connection.execute(statement)}


def set_of_project(work: Work, type_: str, project_id: str, quotas: Mapping[str, int]) -> None:
    """Set a project's own limits.

    Args:
        work: the transaction.
        type_: type of the service that declares the limits.
        project_id: id of the project.
        quotas: resource → limit.

    Raises:
        InvalidError: there is no such project.
        ForbiddenError: the service declares no such limit.
    """
    service_id = SERVICES.list(work, where(type=type_))[0]["id"]
    for name, limit in quotas.items():
        _drop(work, service_id, project_id, name)
        ref = {"service_id": service_id, "project_id": project_id, "resource_name": name}
        _create(work, {**ref, "resource_limit": limit})


def reset_project(work: Work, type_: str, project_id: str) -> None:
    """Delete a project's own limits for a service, so that the registered ones are valid again."""
    service_id = SERVICES.list(work, where(type=type_))[0]["id"]
    for registered in REGISTERED_LIMITS.list(work, where(service_id=service_id)):
        _drop(work, service_id, project_id, registered["resource_name"])


def _drop(work: Work, service_id: str, project_id: str, name: str) -> None:
    """Delete a project's own limit, if it has one."""
    for registered in REGISTERED_LIMITS.list(
        work, where(service_id=service_id, resource_name=name)
    ):
        own = where(registered_limit_id=registered["id"], project_id=project_id)
        for limit in LIMITS.list(work, own):
            LIMITS.delete(work, limit["id"])


def update_registered(work: Work, limit_id: str, changes: Ref) -> Ref:
    """Change a registered limit.

    Raises:
        MissingError: there is none.
        ForbiddenError: limits of projects depend on it.
        InvalidError: there is no such service or region.
    """
    old = REGISTERED_LIMITS.get(work, limit_id)
    new = {**old, **changes}
    if _resource(new) != _resource(old):
        _check_unused(work, limit_id)
        _check_place(work, new)
    return REGISTERED_LIMITS.change(work, old, changes)


def delete_registered(work: Work, limit_id: str) -> None:
    """Delete a registered limit; raises the errors of `update_registered`."""
    REGISTERED_LIMITS.get(work, limit_id)
    _check_unused(work, limit_id)
    REGISTERED_LIMITS.delete(work, limit_id)


def create(work: Work, refs: Sequence[Ref]) -> list[Ref]:
    """Create limits of projects and domains, all or none.

    Raises:
        ForbiddenError: the resource has no registered limit.
        InvalidError: a limit is for a project and a domain, or for neither.
        ConflictError: there already is one.
    """
    return [_create(work, ref) for ref in refs]


def _create(work: Work, ref: Ref) -> Ref:
    project_id, domain_id = ref.get("project_id"), ref.get("domain_id")
    if bool(project_id) == bool(domain_id):
        raise InvalidError("Specify a project or a domain, and not both.")
    try:
        if domain_id:
            projects.get_domain(work, domain_id)
        elif projects.get(work, str(project_id))["is_domain"]:
            raise InvalidError(f"{project_id} is a domain; say so by domain_id.")
    except MissingError as error:
        raise InvalidError(str(error)) from error
    registered = REGISTERED_LIMITS.list(work, where(**_resource(ref)))
    if not registered:
        raise ForbiddenError("Unable to create a limit that has no corresponding registered limit.")
    row = {
        "id": work.new_id(),
        "registered_limit_id": registered[0]["id"],
        "project_id": project_id or domain_id,
        "resource_limit": ref["resource_limit"],
        "description": ref.get("description"),
    }
    return _show(work, LIMITS.create(work, row))


def list_all(work: Work) -> list[Ref]:
    """Return all limits."""
    return [_show(work, one) for one in LIMITS.list(work)]


def get(work: Work, limit_id: str) -> Ref:
    """Return a limit.

    Raises:
        MissingError: there is none.
    """
    return _show(work, LIMITS.get(work, limit_id))


def update(work: Work, limit_id: str, changes: Ref) -> Ref:
    """Change a limit; raises MissingError if there is none."""
    return _show(work, LIMITS.change(work, LIMITS.get(work, limit_id), changes))


def _show(work: Work, limit: Ref) -> Ref:
    """Return a limit together with the service, region and resource of its registered limit."""
    registered = REGISTERED_LIMITS.get(work, limit["registered_limit_id"])
    owner = projects.get(work, limit["project_id"])
    names = ("service_id", "region_id", "resource_name")
    return {
        "id": limit["id"],
        "project_id": None if owner["is_domain"] else owner["id"],
        "domain_id": owner["id"] if owner["is_domain"] else None,
        "resource_limit": limit["resource_limit"],
        "description": limit["description"],
        **{name: registered[name] for name in names},
    }


def _resource(ref: Ref) -> dict[str, str]:
    return {name: ref.get(name) or "" for name in ("service_id", "region_id", "resource_name")}


def _check_place(work: Work, ref: Ref) -> None:
    try:
        SERVICES.get(work, ref["service_id"])
        if ref.get("region_id"):
            REGIONS.get(work, ref["region_id"])
    except MissingError as error:
        raise InvalidError(str(error)) from error


def _check_unused(work: Work, limit_id: str) -> None:
    in_use = select(limits.c.id).where(limits.c.registered_limit_id == limit_id)
    if work.connection.execute(in_use).first() is not None:
        raise ForbiddenError(
            f"Unable to update or delete registered limit {limit_id} because there are project "
            "limits associated with it."
        )
