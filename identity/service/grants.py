"""Grants: roles given to users and groups on projects, domains and the system."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from sqlalchemy import ColumnElement, Row, delete, insert, select

from atoll.json_types import Json
from identity.errors import ForbiddenError, MissingError
from identity.model.people import grants
from identity.rbac.roles import DOMAIN, PROJECT, SYSTEM
from identity.roster.entries import Kind as Letter
from identity.service import projects
from identity.service.kinds import ROLES
from identity.service.transaction import Transaction


class Place(NamedTuple):
    """A user or group, and a target on which it has roles.

    Attributes:
        actor_id: the id of the user or group.
        is_group: whether it is a group.
        target: in the format of `identity.rbac.roles`.
        is_inherited: whether the roles hold below the target instead of on it.
    """

    actor_id: str
    is_group: bool
    target: str
    is_inherited: bool = False


def list_granted(tx: Transaction, place: Place) -> list[Json]:
    """Return the granted roles, sorted by name.

    Raises:
        MissingError: there is no such user, group, project or domain.
    """
    _check_place(tx, place)
    rows = tx.connection.execute(select(grants.c.role_id).where(_is_at(place)))
    return sorted((ROLES.get(tx, row.role_id) for row in rows), key=lambda role: role["name"])


def grant(tx: Transaction, place: Place, role_id: str) -> None:
    """Grant a role. It is no error if it is already granted.

    Raises:
        MissingError: there is no such role, user, group, project or domain.
        ForbiddenError: the role belongs to another domain.
    """
    role = ROLES.get(tx, role_id)
    _check_place(tx, place)
    if role["domain_id"] and place.target.startswith(PROJECT):
        project = projects.get(tx, place.target[1:])
        if project["domain_id"] != role["domain_id"]:
            raise ForbiddenError(
                f"Project {project['id']} must be in the same domain as the role {role_id} being "
                "assigned."
            )
    if not _has(tx, place, role_id):
        tx.connection.execute(insert(grants).values(role_id=role_id, **place._asdict()))
        tx.stale.add(Letter.GRANTS + place.actor_id)


def check_granted(tx: Transaction, place: Place, role_id: str) -> Json:
    """Return a granted role.

    Raises:
        MissingError: it is not granted.
    """
    role = ROLES.get(tx, role_id)
    if not _has(tx, place, role_id):
        raise _not_granted(place, role_id)
    return role


def revoke(tx: Transaction, place: Place, role_id: str) -> None:
    """Revoke a role.

    Raises:
        MissingError: it is not granted.
    """
    ROLES.get(tx, role_id)
    is_it = _is_at(place) & (grants.c.role_id == role_id)
    if not tx.connection.execute(delete(grants).where(is_it)).rowcount:
        raise _not_granted(place, role_id)
    tx.stale.add(Letter.GRANTS + place.actor_id)


def forget(tx: Transaction, condition: ColumnElement[bool]) -> None:
    """Delete the grants whose rows match a condition."""
    actors = tx.connection.scalars(select(grants.c.actor_id).where(condition).distinct())
    tx.stale.update(Letter.GRANTS + actor for actor in actors)
    tx.connection.execute(delete(grants).where(condition))


def rows_of(tx: Transaction, actor_ids: Iterable[str]) -> list[Row[Any]]:
    """Return the rows of grants to users or groups."""
    statement = select(grants).where(grants.c.actor_id.in_(list(actor_ids)))
    return list(tx.connection.execute(statement))


def _has(tx: Transaction, place: Place, role_id: str) -> bool:
    is_it = _is_at(place) & (grants.c.role_id == role_id)
    return tx.connection.execute(select(grants.c.role_id).where(is_it)).first() is not None


def _is_at(place: Place) -> ColumnElement[bool]:
    return (
        (grants.c.actor_id == place.actor_id)
        & (grants.c.target == place.target)
        & (grants.c.is_inherited == place.is_inherited)
    )


def _check_place(tx: Transaction, place: Place) -> None:
    """Check that the user or group and the target exist.

    Raises:
        MissingError: one of them does not.
    """
    find = tx.directory.known_group if place.is_group else tx.directory.known_user
    if find(place.actor_id) is None:
        raise MissingError("group" if place.is_group else "user", place.actor_id)
    if place.target.startswith(PROJECT):
        projects.get(tx, place.target[1:])
    elif place.target.startswith(DOMAIN):
        projects.get_domain(tx, place.target[1:])


def _not_granted(place: Place, role_id: str) -> MissingError:
    target = "system" if place.target == SYSTEM else place.target[1:]
    return MissingError(
        "role assignment",
        role_id,
        f"Could not find role assignment with role: {role_id}, user or group: {place.actor_id}, "
        f"project, domain, or system: {target}.",
    )
