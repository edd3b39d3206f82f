"""Roles, and which of them imply others."""

from __future__ import annotations

from functools import partial

from sqlalchemy import delete, insert, select

from atoll.json_types import Json
from atoll.listing import Page
from identity.driver.query import ALL
from identity.errors import ForbiddenError, InvalidError, NotFoundError
from identity.model.people import implied_roles, roles
from identity.rbac.roles import with_implied
from identity.service import projects
from identity.service.options import OF_RESOURCES, check_mutable, merged
from identity.service.records import Role
from identity.service.tables import ROLES
from identity.service.transaction import Transaction

ADMIN = "admin"
"""The administrators' role. No role may imply it, so that nobody gets it unnoticed by a chain."""


def list_all(tx: Transaction, page: Page = ALL) -> list[Role]:
    """Return roles by name. Roles of domains are included only if the filters ask for a domain."""
    wants_domain = any(one.name == "domain_id" for one in page.filters)
    return ROLES.list(tx, page, *(() if wants_domain else (roles.c.domain_id == "",)))


def create(tx: Transaction, ref: Json) -> Role:
    """Create a role.

    Raises:
        NotFoundError: its domain does not exist.
        ConflictError: its name is already taken.
    """
    new = {"id": tx.new_id(), "description": None, "domain_id": None, **ref}
    if new["domain_id"]:
        projects.get_domain(tx, new["domain_id"])
    new["options"] = merged({}, new.get("options", {}), OF_RESOURCES)
    return ROLES.create(tx, new)


def update(tx: Transaction, role_id: str, changes: Json) -> Role:
    """Change a role.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: it is immutable.
        InvalidError: the change would move it to another domain.
        ConflictError: its new name is taken.
    """
    old = ROLES.get(tx, role_id)
    check_mutable("role", old, changes)
    if changes.get("domain_id", old["domain_id"]) != old["domain_id"]:
        raise InvalidError("Update of `domain_id` is not allowed.")
    new = dict(changes)
    if "options" in new:
        new["options"] = merged(old["options"], new["options"], OF_RESOURCES)
    return ROLES.change(tx, old, new)


def implied_by(tx: Transaction, role_id: str) -> list[str]:
    """Return the ids of the roles that a role directly implies."""
    prior, implied = implied_roles.c.prior_role_id, implied_roles.c.implied_role_id
    return list(tx.connection.scalars(select(implied).where(prior == role_id)))


def implied_with(tx: Transaction, role_id: str) -> tuple[Role, list[Role]]:
    """Return a role and the roles that it directly implies.

    Raises:
        NotFoundError: it does not exist.
    """
    role = ROLES.get(tx, role_id)
    return role, [ROLES.get(tx, one) for one in implied_by(tx, role_id)]


def inferences(tx: Transaction) -> list[tuple[Role, list[Role]]]:
    """Return all roles that imply others, each with the implied roles."""
    by_prior: dict[str, list[str]] = {}
    for prior, implied in tx.connection.execute(select(implied_roles)):
        by_prior.setdefault(prior, []).append(implied)
    return [
        (ROLES.get(tx, prior), [ROLES.get(tx, one) for one in implied])
        for prior, implied in by_prior.items()
    ]


def imply(tx: Transaction, prior_id: str, implied_id: str) -> tuple[Role, Role]:
    """Let a role imply another; return both.

    Raises:
        NotFoundError: one of the roles does not exist.
        ForbiddenError: no role may imply this one.
        InvalidError: the role would imply itself.
    """
    prior, implied = ROLES.get(tx, prior_id), ROLES.get(tx, implied_id)
    if implied["name"] == ADMIN:
        raise ForbiddenError(f"{implied_id} cannot be an implied roles.")
    if prior["domain_id"] is None and implied["domain_id"] is not None:
        raise ForbiddenError("Global role cannot imply a domain-specific role")
    if prior_id in with_implied((implied_id,), partial(implied_by, tx)):
        raise InvalidError(f"Role {prior_id} would imply itself by way of {implied_id}.")
    if implied_id not in implied_by(tx, prior_id):
        row = {"prior_role_id": prior_id, "implied_role_id": implied_id}
        tx.connection.execute(insert(implied_roles).values(row))
        ROLES.touch(tx, prior_id)
    return prior, implied


def check_implied(tx: Transaction, prior_id: str, implied_id: str) -> tuple[Role, Role]:
    """Return a role and another one that it directly implies.

    Raises:
        NotFoundError: it does not imply the other one.
    """
    prior, implied = ROLES.get(tx, prior_id), ROLES.get(tx, implied_id)
    if implied_id not in implied_by(tx, prior_id):
        raise NotFoundError("implied role", implied_id, f"{prior_id} does not imply {implied_id}.")
    return prior, implied


def no_longer_imply(tx: Transaction, prior_id: str, implied_id: str) -> None:
    """Delete an implication; raises the errors of `check_implied`."""
    check_implied(tx, prior_id, implied_id)
    is_row = (implied_roles.c.prior_role_id == prior_id) & (
        implied_roles.c.implied_role_id == implied_id
    )
    tx.connection.execute(delete(implied_roles).where(is_row))
    ROLES.touch(tx, prior_id)
