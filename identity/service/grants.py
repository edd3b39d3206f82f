"""Grants: roles given to users and groups on projects, domains and the system."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from sqlalchemy import ColumnElement, delete, insert, select

from identity.errors import ForbiddenError, NotFoundError
from identity.model.people import GrantRow, grants
from identity.rbac.roles import DOMAIN, PROJECT, SYSTEM
from identity.roster.entries import EntryKind
from identity.service import projects
from identity.service.records import Role
from identity.service.tables import ROLES
from identity.service.transaction import Transaction


class GrantKey(NamedTuple):
    """A user or group, and a target on which it has roles.

    Attributes:
        target: in the format of `identity.rbac.roles`.
        is_inherited: whether the roles apply to the projects below the target, instead of to it.
    """

    actor_id: str
    is_group: bool
    target: str
    is_inherited: bool = False


def list_granted(tx: Transaction, key: GrantKey) -> list[Role]:
    """Return the granted roles, sorted by name.

    Raises:
        NotFoundError: there is no such user, group, project or domain.
    """
    _check_key(tx, key)
    rows = tx.connection.execute(select(grants.c.role_id).where(_is_at(key)))
    return sorted((ROLES.get(tx, row.role_id) for row in rows), key=lambda role: role["name"])


def grant(tx: Transaction, key: GrantKey, role_id: str) -> None:
    """Grant a role. It is no error if it is already granted.

    Raises:
        NotFoundError: there is no such role, user, group, project or domain.
        ForbiddenError: the role belongs to another domain.
    """
    role = ROLES.get(tx, role_id)
    _check_key(tx, key)
    if role["domain_id"] and key.target.startswith(PROJECT):
        project = projects.get(tx, key.target[1:])
        if project["domain_id"] != role["domain_id"]:
            raise ForbiddenError(
                f"Project {project['id']} must be in the same domain as the role {role_id} being "
                "assigned."
            )
    if not _has(tx, key, role_id):
        tx.connection.execute(insert(grants).values(role_id=role_id, **key._asdict()))
        tx.stale.add(EntryKind.GRANTS + key.actor_id)


def check_granted(tx: Transaction, key: GrantKey, role_id: str) -> Role:
    """Return a granted role.

    Raises:
        NotFoundError: it is not granted.
    """
    role = ROLES.get(tx, role_id)
    if not _has(tx, key, role_id):
        raise _not_granted(key, role_id)
    return role


def revoke(tx: Transaction, key: GrantKey, role_id: str) -> None:
    """Revoke a role.

    Raises:
        NotFoundError: it is not granted.
    """
    ROLES.get(tx, role_id)
    is_row = _is_at(key) & (grants.c.role_id == role_id)
    if not tx.connection.execute(delete(grants).where(is_row)).rowcount:
        raise _not_granted(key, role_id)
    tx.stale.add(EntryKind.GRANTS + key.actor_id)


def delete_where(tx: Transaction, condition: ColumnElement[bool]) -> None:
    """Delete the grants whose rows match a condition."""
    actors = tx.connection.scalars(select(grants.c.actor_id).where(condition).distinct())
    tx.stale.update(EntryKind.GRANTS + actor for actor in actors)
    tx.connection.execute(delete(grants).where(condition))


def rows_of(tx: Transaction, actor_ids: Iterable[str]) -> list[GrantRow]:
    """Return the grants to some users or groups."""
    return tx.where(grants, grants.c.actor_id.in_(list(actor_ids)))


def _has(tx: Transaction, key: GrantKey, role_id: str) -> bool:
    is_row = _is_at(key) & (grants.c.role_id == role_id)
    return tx.connection.execute(select(grants.c.role_id).where(is_row)).first() is not None


def _is_at(key: GrantKey) -> ColumnElement[bool]:
    return (
        (grants.c.actor_id == key.actor_id)
        & (grants.c.target == key.target)
        & (grants.c.is_inherited == key.is_inherited)
    )


def _check_key(tx: Transaction, key: GrantKey) -> None:
    """Check that the user or group and the target exist.

    Raises:
        NotFoundError: one of them does not.
    """
    find = tx.directory.known_group if key.is_group else tx.directory.known_user
    if find(key.actor_id) is None:
        raise NotFoundError("group" if key.is_group else "user", key.actor_id)
    if key.target.startswith(PROJECT):
        projects.get(tx, key.target[1:])
    elif key.target.startswith(DOMAIN):
        projects.get_domain(tx, key.target[1:])


def _not_granted(key: GrantKey, role_id: str) -> NotFoundError:
    target = "system" if key.target == SYSTEM else key.target[1:]
    return NotFoundError(
        "role assignment",
        role_id,
        f"Could not find role assignment with role: {role_id}, user or group: {key.actor_id}, "
        f"project, domain, or system: {target}.",
    )
