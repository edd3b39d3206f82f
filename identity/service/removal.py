"""Deletes a project, domain, user, group or role, with everything that depends on it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from sqlalchemy import ColumnElement, Table, delete, or_, select

from atoll.json_types import Json
from identity.driver.interface import ReadOnlyError
from identity.driver.query import ALL
from identity.driver.shadow_users import portions
from identity.errors import ForbiddenError
from identity.model.delegation import access_rules, application_credentials, credentials, trusts
from identity.model.people import grants, implied_roles
from identity.model.people import projects as project_table
from identity.model.people import roles as role_table
from identity.rbac.roles import DOMAIN, PROJECT
from identity.roster.entries import Kind as Letter
from identity.service import grants as granting
from identity.service import groups, projects, users
from identity.service.access_keys import key_entries
from identity.service.grants import Place
from identity.service.kinds import PROJECTS, ROLES
from identity.service.options import check_mutable
from identity.service.transaction import Transaction


def delete_project(tx: Transaction, project_id: str, *, cascade: bool = False) -> list[Json]:
    """Delete a project, with `cascade` also all projects below it; return the deleted projects.

    Raises:
        MissingError: there is none.
        ForbiddenError: it is immutable, or there are projects below it that must not be deleted.
    """
    project = projects.get(tx, project_id)
    if project["is_domain"]:
        return delete_domain(tx, project_id)
    check_mutable("project", project)
    below = projects.subtree(tx, project_id)
    if below and not cascade:
        raise ForbiddenError(
            f"Cannot delete the project {project_id} since it is not a leaf in the hierarchy. Use "
            "the cascade option if you want to delete a whole subtree."
        )
    if any(one["enabled"] for one in below):
        raise ForbiddenError(
            f"Cannot delete project {project_id} since its subtree contains enabled projects."
        )
    gone = [*reversed(below), project]
    for one in gone:
        _forget_project(tx, one["id"])
    return gone


def delete_domain(tx: Transaction, domain_id: str) -> list[Json]:
    """Delete a domain with everything in it; return the deleted projects, the domain last.

    Raises:
        MissingError: there is none.
        ForbiddenError: it is immutable, or still enabled.
    """
    domain = projects.get_domain(tx, domain_id)
    check_mutable("domain", domain)
    if domain["enabled"]:
        raise ForbiddenError("Cannot delete a domain that is enabled, please disable it first.")
    tx.stale.update(Letter.USER + user_id for user_id in tx.directory.bearers(domain_id))
    user_ids, group_ids = tx.directory.delete_domain(domain_id)
    _forget_users(tx, user_ids)
    for some in portions(group_ids):
        granting.forget(tx, grants.c.actor_id.in_(some))
    gone = PROJECTS.list(tx, ALL, project_table.c.domain_id == domain_id)
    for one in gone:
        _forget_project(tx, one["id"])
    for role_id in tx.connection.scalars(
        select(role_table.c.id).where(role_table.c.domain_id == domain_id)
    ).all():
        delete_role(tx, role_id)
    granting.forget(tx, grants.c.target == DOMAIN + domain_id)
    PROJECTS.delete(tx, domain_id)
    return [*gone, domain]


def delete_user(tx: Transaction, user_id: str) -> None:
    """Delete a user with the user's roles, keys and delegations.

    Raises:
        MissingError: there is none.
        ForbiddenError: the directory is read-only.
    """
    users.find(tx, user_id)
    try:
        tx.directory.delete_user(user_id)
    except ReadOnlyError as error:
        raise ForbiddenError from error
    _forget_users(tx, [user_id])
    tx.stale.add(Letter.USER + user_id)


def _forget_users(tx: Transaction, user_ids: Sequence[str]) -> None:
    """Delete the roles, keys and delegations of deleted users."""
    for some in portions(user_ids):
        granting.forget(tx, grants.c.actor_id.in_(some))
        _forget_delegations(
            tx,
            or_(trusts.c.trustor_user_id.in_(some), trusts.c.trustee_user_id.in_(some)),
            application_credentials.c.user_id.in_(some),
        )
        _forget_keys(tx, credentials.c.user_id.in_(some))
        tx.connection.execute(delete(access_rules).where(access_rules.c.user_id.in_(some)))


def delete_group(tx: Transaction, group_id: str) -> None:
    """Delete a group with its grants.

    Raises:
        MissingError: there is none.
        ForbiddenError: the directory is read-only.
    """
    groups.find(tx, group_id)
    if tx.directory.outsider(group_id, is_group=True):
        raise ForbiddenError
    members = [user.id for user in tx.directory.members(group_id)]
    tx.directory.delete_group(group_id)
    granting.forget(tx, grants.c.actor_id == group_id)
    tx.stale.update(Letter.USER + user_id for user_id in members)


def delete_role(tx: Transaction, role_id: str) -> None:
    """Delete a role and all its grants.

    Raises:
        MissingError: there is none.
        ForbiddenError: it is immutable.
    """
    role = ROLES.get(tx, role_id)
    check_mutable("role", role)
    granting.forget(tx, grants.c.role_id == role_id)
    prior = select(implied_roles.c.prior_role_id).where(implied_roles.c.implied_role_id == role_id)
    for prior_id in tx.connection.scalars(prior):
        ROLES.touch(tx, prior_id)
    ROLES.delete(tx, role_id)


def revoke_grant(tx: Transaction, place: Place, role_id: str) -> None:
    """Revoke a role, and delete the user's application credentials for the project.

    Raises:
        MissingError: it is not granted.
    """
    granting.revoke(tx, place, role_id)
    if not place.is_group and place.target.startswith(PROJECT):
        table = application_credentials.c
        is_theirs = (table.user_id == place.actor_id) & (table.project_id == place.target[1:])
        _delete(tx, application_credentials, is_theirs, Letter.DELEGATION)


def _forget_project(tx: Transaction, project_id: str) -> None:
    granting.forget(tx, grants.c.target == PROJECT + project_id)
    _forget_delegations(
        tx, trusts.c.project_id == project_id, application_credentials.c.project_id == project_id
    )
    _forget_keys(tx, credentials.c.project_id == project_id)
    PROJECTS.delete(tx, project_id)


def _forget_delegations(
    tx: Transaction, of_trusts: ColumnElement[bool], of_credentials: ColumnElement[bool]
) -> None:
    _delete(tx, trusts, of_trusts, Letter.DELEGATION)
    _delete(tx, application_credentials, of_credentials, Letter.DELEGATION)


def _forget_keys(tx: Transaction, condition: ColumnElement[bool]) -> None:
    tx.stale.update(key_entries(tx, condition))
    tx.connection.execute(delete(credentials).where(condition))


def _delete(tx: Transaction, table: Table, condition: ColumnElement[bool], letter: str) -> None:
    ids: Iterable[str] = tx.connection.scalars(select(table.c.id).where(condition)).all()
    tx.stale.update(letter + one for one in ids)
    tx.connection.execute(delete(table).where(condition))
