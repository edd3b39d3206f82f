"""Lists role assignments, as granted or as effective."""

from __future__ import annotations

from functools import cache, partial
from typing import NamedTuple

from sqlalchemy import ColumnElement, false, or_, select, true

from identity.model.people import grants
from identity.rbac.assignments import Assignment, Unfolding, unfold
from identity.rbac.roles import DOMAIN, PROJECT, Grant, granted_on, with_implied
from identity.service import grants as granting
from identity.service import projects, roles, users
from identity.service.kinds import ROLES
from identity.service.transaction import Transaction


class Wanted(NamedTuple):
    """Selects assignments. Empty attributes match everything.

    Attributes:
        user_id: the user.
        group_id: the group.
        role_id: the role.
        target: the target.
        with_subtree: whether to include the projects below the target.
        is_inherited: true for only inherited ones, false for only others, None for all.
        is_effective: whether to return effective assignments (users and the targets where the roles
            hold) instead of grants.
    """

    user_id: str = ""
    group_id: str = ""
    role_id: str = ""
    target: str = ""
    with_subtree: bool = False
    is_inherited: bool | None = None
    is_effective: bool = False


def find(tx: Transaction, wanted: Wanted) -> list[Assignment]:
    """Return assignments.

    Raises:
        MissingError: the project or domain does not exist.
    """
    targets = _targets(tx, wanted)
    sources = _sources(tx, wanted, targets) if wanted.is_effective else targets
    given = [_assignment(row) for row in tx.connection.execute(
        select(grants).where(
            _whose(tx, wanted),
            true() if sources is None else grants.c.target.in_(sources),
        ).order_by(grants.c.target, grants.c.actor_id, grants.c.role_id)
    )]  # fmt: skip
    if wanted.is_inherited is not None:
        given = [one for one in given if one.is_inherited == wanted.is_inherited]
    if wanted.is_effective:
        given = _without_domain_roles(tx, unfold(given, _facts(tx)))
    return [
        one
        for one in given
        if (not wanted.role_id or one.role_id == wanted.role_id)
        and (not wanted.user_id or one.user_id == wanted.user_id)
        and (targets is None or one.target in targets)
    ]


def roles_on(tx: Transaction, user_id: str, target: str) -> frozenset[str]:
    """Return the ids of all roles that a user has on a target, including implied ones."""
    above: tuple[str, ...] = ()
    if target.startswith(PROJECT):
        above = projects.targets_above(tx, projects.get(tx, target[1:]))
    rows = granting.rows_of(tx, users.groups_and_user(tx, user_id))
    found = granted_on(
        (Grant(row.role_id, row.target, row.is_inherited) for row in rows), target, above
    )
    return with_implied(found, partial(roles.implied_by, tx))


def targets_of(tx: Transaction, user_id: str) -> list[str]:
    """Return all targets on which a user has a role."""
    found: dict[str, None] = {}
    for row in granting.rows_of(tx, users.groups_and_user(tx, user_id)):
        below = projects.targets_below(tx, row.target) if row.is_inherited else [row.target]
        found.update(dict.fromkeys(below))
    return list(found)


def _targets(tx: Transaction, wanted: Wanted) -> list[str] | None:
    """Return the requested targets, or None for all."""
    if not wanted.target:
        return None
    if wanted.target.startswith(PROJECT):
        projects.get(tx, wanted.target[1:])
    elif wanted.target.startswith(DOMAIN):
        projects.get_domain(tx, wanted.target[1:])
    below = projects.targets_below(tx, wanted.target) if wanted.with_subtree else []
    return [wanted.target, *below]


def _sources(tx: Transaction, wanted: Wanted, targets: list[str] | None) -> list[str] | None:
    """Return the targets from which roles may be inherited by the requested ones."""
    if targets is None or not wanted.target.startswith(PROJECT):
        return targets
    return [*targets, *projects.targets_above(tx, projects.get(tx, wanted.target[1:]))]


def _whose(tx: Transaction, wanted: Wanted) -> ColumnElement[bool]:
    if wanted.group_id:
        return (grants.c.actor_id == wanted.group_id) & grants.c.is_group
    if not wanted.user_id:
        return true()
    is_users = (grants.c.actor_id == wanted.user_id) & (grants.c.is_group == false())
    if not wanted.is_effective:
        return is_users
    return or_(is_users, grants.c.actor_id.in_(tx.directory.group_ids(wanted.user_id)))


def _facts(tx: Transaction) -> Unfolding:
    return Unfolding(
        cache(lambda group_id: [user.id for user in tx.directory.members(group_id)]),
        cache(partial(projects.targets_below, tx)),
        cache(partial(roles.implied_by, tx)),
    )


def _without_domain_roles(tx: Transaction, found: list[Assignment]) -> list[Assignment]:
    """Leave out roles of domains, which only imply others."""
    is_global = cache(lambda role_id: ROLES.get(tx, role_id)["domain_id"] is None)
    return [one for one in found if is_global(one.role_id)]


def _assignment(row: object) -> Assignment:
    user_id, group_id = ("", row.actor_id) if row.is_group else (row.actor_id, "")  # type: ignore[attr-defined]
    return Assignment(row.role_id, row.target, user_id, group_id, row.is_inherited)  # type: ignore[attr-defined]
