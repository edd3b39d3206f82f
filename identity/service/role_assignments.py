"""Lists role assignments, as granted or as effective."""

from __future__ import annotations

from functools import cache, partial
from typing import NamedTuple

from sqlalchemy import ColumnElement, false, or_, select, true

from identity.model.people import GrantRow, grants
from identity.rbac.assignments import Assignment, Lookups, expand
from identity.rbac.roles import DOMAIN, PROJECT, Grant, granted_on, with_implied
from identity.service import projects, roles, users
from identity.service.grants import rows_of
from identity.service.tables import ROLES
from identity.service.transaction import Transaction


class AssignmentFilter(NamedTuple):
    """Selects role assignments. An empty field matches everything.

    Attributes:
        with_subtree: whether to include the projects below the target.
        is_inherited: true for only inherited ones, false for only others, None for all.
        is_effective: whether to expand groups, inheritance and implied roles.
    """

    user_id: str = ""
    group_id: str = ""
    role_id: str = ""
    target: str = ""
    with_subtree: bool = False
    is_inherited: bool | None = None
    is_effective: bool = False


def find(tx: Transaction, filters: AssignmentFilter) -> list[Assignment]:
    """Return assignments.

    Raises:
        NotFoundError: the project or domain does not exist.
    """
    targets = _targets(tx, filters)
    sources = _sources(tx, filters, targets) if filters.is_effective else targets
    query = select(grants).where(
        _actor_condition(tx, filters), true() if sources is None else grants.c.target.in_(sources)
    )
    query = query.order_by(grants.c.target, grants.c.actor_id, grants.c.role_id)
    assignments = [_assignment(row) for row in tx.rows(query, GrantRow)]
    if filters.is_inherited is not None:
        assignments = [one for one in assignments if one.is_inherited == filters.is_inherited]
    if filters.is_effective:
        assignments = _without_domain_roles(tx, expand(assignments, _lookups(tx)))
    return [
        one
        for one in assignments
        if (not filters.role_id or one.role_id == filters.role_id)
        and (not filters.user_id or one.user_id == filters.user_id)
        and (targets is None or one.target in targets)
    ]


def roles_on(tx: Transaction, user_id: str, target: str) -> frozenset[str]:
    """Return the ids of all roles that a user has on a target, including implied ones."""
    above: tuple[str, ...] = ()
    if target.startswith(PROJECT):
        above = projects.targets_above(tx, projects.get(tx, target[1:]))
    rows = rows_of(tx, users.groups_and_user(tx, user_id))
    own = (Grant(row["role_id"], row["target"], row["is_inherited"]) for row in rows)
    return with_implied(granted_on(own, target, above), partial(roles.implied_by, tx))


def targets_of(tx: Transaction, user_id: str) -> list[str]:
    """Return all targets on which a user has a role."""
    targets: list[str] = []
    for row in rows_of(tx, users.groups_and_user(tx, user_id)):
        target = row["target"]
        targets += projects.targets_below(tx, target) if row["is_inherited"] else [target]
    return list(dict.fromkeys(targets))


def _targets(tx: Transaction, filters: AssignmentFilter) -> list[str] | None:
    """Return the requested targets, or None for all."""
    if not filters.target:
        return None
    if filters.target.startswith(PROJECT):
        projects.get(tx, filters.target[1:])
    elif filters.target.startswith(DOMAIN):
        projects.get_domain(tx, filters.target[1:])
    below = projects.targets_below(tx, filters.target) if filters.with_subtree else []
    return [filters.target, *below]


def _sources(
    tx: Transaction, filters: AssignmentFilter, targets: list[str] | None
) -> list[str] | None:
    """Return the targets from which roles may be inherited by the requested ones."""
    if targets is None or not filters.target.startswith(PROJECT):
        return targets
    return [*targets, *projects.targets_above(tx, projects.get(tx, filters.target[1:]))]


def _actor_condition(tx: Transaction, filters: AssignmentFilter) -> ColumnElement[bool]:
    if filters.group_id:
        return (grants.c.actor_id == filters.group_id) & grants.c.is_group
    if not filters.user_id:
        return true()
    is_users = (grants.c.actor_id == filters.user_id) & (grants.c.is_group == false())
    if not filters.is_effective:
        return is_users
    return or_(is_users, grants.c.actor_id.in_(tx.directory.group_ids(filters.user_id)))


def _lookups(tx: Transaction) -> Lookups:
    return Lookups(
        cache(lambda group_id: [user.id for user in tx.directory.members(group_id)]),
        cache(partial(projects.targets_below, tx)),
        cache(partial(roles.implied_by, tx)),
    )


def _without_domain_roles(tx: Transaction, assignments: list[Assignment]) -> list[Assignment]:
    """Leave out roles of domains, which only imply others."""
    is_global = cache(lambda role_id: ROLES.get(tx, role_id)["domain_id"] is None)
    return [one for one in assignments if is_global(one.role_id)]


def _assignment(row: GrantRow) -> Assignment:
    user_id, group_id = ("", row["actor_id"]) if row["is_group"] else (row["actor_id"], "")
    return Assignment(row["role_id"], row["target"], user_id, group_id, row["is_inherited"])
