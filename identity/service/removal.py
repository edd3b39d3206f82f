"""Deletes a project, domain, user, group or role, with everything that depends on it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from sqlalchemy import ColumnElement, Table, delete, or_, select

from identity.driver.interface import ReadOnlyError
from identity.driver.query import ALL
from identity.driver.shadow_users import portions
from identity.errors import ForbiddenError
from identity.model.delegation import access_rules, application_credentials, credentials, trusts
from identity.model.people import federated_users, grants, implied_roles
from identity.model.people import projects as project_table
from identity.model.people import roles as role_table
from identity.rbac.roles import DOMAIN, PROJECT
from identity.roster.entries import EntryKind
from identity.service import groups, projects, users
from identity.service.access_keys import key_entries
from identity.service.grants import GrantKey, delete_where, revoke
from identity.service.options import check_mutable
from identity.service.records import Project
from identity.service.tables import PROJECTS, ROLES
from identity.service.transaction import Transaction


def delete_project(tx: Transaction, project_id: str, *, cascade: bool = False) -> list[Project]:
    """Delete a project, with `cascade` also all projects below it; return the deleted projects.

    Raises:
        NotFoundError: it does not exist.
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
    deleted = [*reversed(below), project]
    for one in deleted:
        _purge_project(tx, one["id"])
    return deleted


def delete_domain(tx: Transaction, domain_id: str) -> list[Project]:
    """Delete a domain with everything in it; return the deleted projects, the domain last.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: it is immutable, or still enabled.
    """
    domain = projects.get_domain(tx, domain_id)
    check_mutable("domain", domain)
    if domain["enabled"]:
        raise ForbiddenError("Cannot delete a domain that is enabled, please disable it first.")
    tx.stale.update(EntryKind.USER + user_id for user_id in tx.directory.bearers(domain_id))
    user_ids, group_ids = tx.directory.delete_domain(domain_id)
    _purge_users(tx, user_ids)
    for chunk in portions(group_ids):
        delete_where(tx, grants.c.actor_id.in_(chunk))
    deleted = PROJECTS.list(tx, ALL, project_table.c.domain_id == domain_id)
    for one in deleted:
        _purge_project(tx, one["id"])
    for role_id in tx.connection.scalars(
        select(role_table.c.id).where(role_table.c.domain_id == domain_id)
    ).all():
        delete_role(tx, role_id)
    delete_where(tx, grants.c.target == DOMAIN + domain_id)
    PROJECTS.delete(tx, domain_id)
    return [*deleted, domain]


def delete_user(tx: Transaction, user_id: str) -> None:
    """Delete a user with the user's roles, keys and delegations.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: the directory is read-only.
    """
    users.find(tx, user_id)
    try:
        tx.directory.delete_user(user_id)
    except ReadOnlyError as error:
        raise ForbiddenError from error
    _purge_users(tx, [user_id])
    tx.stale.add(EntryKind.USER + user_id)


def _purge_users(tx: Transaction, user_ids: Sequence[str]) -> None:
    """Delete the roles, keys and delegations of deleted users."""
    for chunk in portions(user_ids):
        delete_where(tx, grants.c.actor_id.in_(chunk))
        _delete_delegations(
            tx,
            or_(trusts.c.trustor_user_id.in_(chunk), trusts.c.trustee_user_id.in_(chunk)),
            application_credentials.c.user_id.in_(chunk),
        )
        _delete_keys(tx, credentials.c.user_id.in_(chunk))
        tx.connection.execute(delete(access_rules).where(access_rules.c.user_id.in_(chunk)))
        tx.delete(federated_users, federated_users.c.user_id.in_(chunk))


def delete_group(tx: Transaction, group_id: str) -> None:
    """Delete a group with its grants.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: the directory is read-only.
    """
    groups.find(tx, group_id)
    if tx.directory.shadow(group_id, is_group=True):
        raise ForbiddenError
    members = [user.id for user in tx.directory.members(group_id)]
    tx.directory.delete_group(group_id)
    delete_where(tx, grants.c.actor_id == group_id)
    tx.stale.update(EntryKind.USER + user_id for user_id in members)


def delete_role(tx: Transaction, role_id: str) -> None:
    """Delete a role and all its grants.

    Raises:
        NotFoundError: it does not exist.
        ForbiddenError: it is immutable.
    """
    role = ROLES.get(tx, role_id)
    check_mutable("role", role)
    delete_where(tx, grants.c.role_id == role_id)
    prior = select(implied_roles.c.prior_role_id).where(implied_roles.c.implied_role_id == role_id)
    for prior_id in tx.connection.scalars(prior):
        ROLES.touch(tx, prior_id)
    ROLES.delete(tx, role_id)


def revoke_grant(tx: Transaction, key: GrantKey, role_id: str) -> None:
    """Revoke a role, and delete the user's application credentials for the project.

    Raises:
        NotFoundError: it is not granted.
    """
    revoke(tx, key, role_id)
    if not key.is_group and key.target.startswith(PROJECT):
        table = application_credentials.c
        is_theirs = (table.user_id == key.actor_id) & (table.project_id == key.target[1:])
        _delete(tx, application_credentials, is_theirs, EntryKind.DELEGATION)


def _purge_project(tx: Transaction, project_id: str) -> None:
    delete_where(tx, grants.c.target == PROJECT + project_id)
    _delete_delegations(
        tx, trusts.c.project_id == project_id, application_credentials.c.project_id == project_id
    )
    _delete_keys(tx, credentials.c.project_id == project_id)
    PROJECTS.delete(tx, project_id)


def _delete_delegations(
    tx: Transaction, of_trusts: ColumnElement[bool], of_credentials: ColumnElement[bool]
) -> None:
    _delete(tx, trusts, of_trusts, EntryKind.DELEGATION)
    _delete(tx, application_credentials, of_credentials, EntryKind.DELEGATION)


def _delete_keys(tx: Transaction, condition: ColumnElement[bool]) -> None:
    tx.stale.update(key_entries(tx, condition))
    tx.connection.execute(delete(credentials).where(condition))


def _delete(tx: Transaction, table: Table, condition: ColumnElement[bool], letter: str) -> None:
    ids: Iterable[str] = tx.connection.scalars(select(table.c.id).where(condition)).all()
    tx.stale.update(letter + one for one in ids)
    tx.connection.execute(delete(table).where(condition))
