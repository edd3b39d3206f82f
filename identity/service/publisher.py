"""Updates the roster from the tables.

Every changing transaction takes the next revision and lists the entries that it made outdated;
`catch_up` writes these again. Repeating that does no harm. So a process may die at any point, and
each machine updates its own roster independently.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType

from sqlalchemy import Connection, delete, func, insert, select

from identity.errors import NotFoundError
from identity.model.delegation import application_credentials, credentials, trusts
from identity.model.people import grants
from identity.model.people import projects as project_table
from identity.model.people import roles as role_table
from identity.model.tokens import changes, revisions, revocations
from identity.roster.entries import (
    DelegationEntry,
    EntryKind,
    Fields,
    KeyEntry,
    ProjectEntry,
    RoleEntry,
    UserEntry,
    pack_entry,
)
from identity.roster.file import RosterFile
from identity.service import access_keys, catalog, projects, roles, tokens, users
from identity.service import application_credentials as application_credentials_service
from identity.service.tables import PROJECTS, ROLES
from identity.service.transaction import Transaction

REVISIONS_SKIPPED = 2**20
"""Larger than the number of revisions that can be lost when a copy replaces the tables."""


def skip_revisions(connection: Connection) -> None:
    """After a restore, have all rosters written in full.

    They may have later revisions than the restored copy, and would then ignore its next revisions
    as known ones.
    """
    latest = connection.scalar(select(revisions.c.latest)) or 0
    connection.execute(delete(changes))
    connection.execute(delete(revisions))
    connection.execute(insert(revisions).values(id=1, latest=latest + REVISIONS_SKIPPED))
    note = {"revision": latest + REVISIONS_SKIPPED, "entry": EntryKind.CATALOG}
    connection.execute(insert(changes).values(note))


def find_stale(tx: Transaction, known: int) -> tuple[list[tuple[bytes, bytes | None]], int, bool]:
    """Return the entries changed since `known`, the latest revision, and whether it is a full dump.

    Args:
        known: the last revision that is in the roster.
    """
    latest = tx.connection.scalar(select(func.max(revisions.c.latest))) or 0
    if latest == known:
        return [], latest, False
    oldest = tx.connection.scalar(select(func.min(changes.c.revision))) or 0
    is_all = not 0 <= known <= latest or oldest > known + 1
    names: Iterator[str] | list[str]
    if is_all:
        names = _all_entries(tx)
    else:
        since = select(changes.c.entry).where(changes.c.revision > known).distinct()
        names = list(tx.connection.scalars(since))
    return [(name.encode(), _pack(tx, name)) for name in names], latest, is_all


def catch_up(tx: Transaction, roster: RosterFile) -> int:
    """Update the roster from the tables. Blocks.

    Returns:
        How many entries were written.

    Raises:
        RosterError: the roster cannot be written.
    """
    entries, revision, is_all = find_stale(tx, roster.revision())
    if entries or is_all:
        roster.update(entries, revision, is_all=is_all)
    return len(entries)


def _pack(tx: Transaction, name: str) -> bytes | None:
    fields = _MAKERS[name[0]](tx, name[1:])
    return None if fields is None else pack_entry(fields)


def _user(tx: Transaction, user_id: str) -> Fields | None:
    bearer = tx.directory.bearer(user_id)
    if bearer is None:
        return None
    user, group_ids = bearer
    is_enabled = users.is_usable(user, tx.settings, tx.now_s)
    expires_s = user.passwords[-1].expires_s if user.passwords else None
    ends = (user.valid_from_s, tuple(group_ids), expires_s)
    return UserEntry(user.name, user.domain_id, is_enabled, *ends)


def _project(tx: Transaction, project_id: str) -> Fields | None:
    project = PROJECTS.find(tx, project_id)
    if project is None:
        return None
    above = projects.targets_above(tx, project)
    return ProjectEntry(project["name"], project["domain_id"] or "", project["enabled"], above)


def _role(tx: Transaction, role_id: str) -> Fields | None:
    role = ROLES.find(tx, role_id)
    if role is None:
        return None
    implied = tuple(roles.implied_by(tx, role_id))
    return RoleEntry(role["name"], role["domain_id"] or "", implied)


def _grants(tx: Transaction, actor_id: str) -> Fields | None:
    query = select(grants.c.role_id, grants.c.target, grants.c.is_inherited)
    rows = tx.connection.execute(query.where(grants.c.actor_id == actor_id)).all()
    return tuple(map(tuple, rows)) or None


def _delegation(tx: Transaction, delegation_id: str) -> Fields | None:
    if trust := tx.find(trusts, delegation_id):
        if trust["deleted_s"] is not None:
            return None
        return DelegationEntry(
            trust["trustor_user_id"],
            trust["trustee_user_id"],
            trust["project_id"] or "",
            tuple(trust["role_ids"].split()),
            int(trust["expires_s"] or 0),
            trust["impersonation"],
        )
    row = tx.find(application_credentials, delegation_id)
    if row is None:
        return None
    return DelegationEntry(
        row["user_id"],
        row["user_id"],
        row["project_id"],
        tuple(row["role_ids"].split()),
        int(row["expires_s"] or 0),
        True,
        row["name"],
        not row["unrestricted"],
        application_credentials_service.rules_of(tx, delegation_id),
    )


def _key(tx: Transaction, access: str) -> Fields | None:
    try:
        key = access_keys.get_key(tx, access)
    except NotFoundError:
        return None
    sealed = tx.sealer.seal(key.secret.encode(), access.encode())
    return KeyEntry(sealed, key.user_id, key.project_id, key.delegation_id)


def _revocation(tx: Transaction, audit_id: str) -> Fields | None:
    query = select(revocations.c.expires_s).where(revocations.c.audit_id == audit_id)
    last_s = tx.connection.scalar(query)
    return None if last_s is None else (last_s,)


def _token_keys(tx: Transaction, _: str) -> Fields | None:
    return tokens.keys(tx) or None


def _catalog(tx: Transaction, _: str) -> Fields | None:
    return catalog.catalog_entry(tx)


_MAKERS: Mapping[str, Callable[[Transaction, str], Fields | None]] = MappingProxyType(
    {
        EntryKind.USER: _user,
        EntryKind.PROJECT: _project,
        EntryKind.ROLE: _role,
        EntryKind.GRANTS: _grants,
        EntryKind.DELEGATION: _delegation,
        EntryKind.KEY: _key,
        EntryKind.REVOCATION: _revocation,
        EntryKind.TOKEN_KEYS: _token_keys,
        EntryKind.CATALOG: _catalog,
        EntryKind.SHOWN: catalog.visible_endpoints,
    }
)


def _all_entries(tx: Transaction) -> Iterator[str]:
    """Yield the names of all entries that the roster should contain."""
    yield EntryKind.TOKEN_KEYS
    yield EntryKind.CATALOG
    yield from (EntryKind.USER + user_id for user_id in tx.directory.bearers())
    for letter, column in (
        (EntryKind.PROJECT, project_table.c.id),
        (EntryKind.SHOWN, project_table.c.id),
        (EntryKind.ROLE, role_table.c.id),
        (EntryKind.GRANTS, grants.c.actor_id),
        (EntryKind.DELEGATION, trusts.c.id),
        (EntryKind.DELEGATION, application_credentials.c.id),
        (EntryKind.REVOCATION, revocations.c.audit_id),
    ):
        for id_ in tx.connection.scalars(select(column).distinct()).all():
            yield letter + id_
    yield from sorted(access_keys.key_entries(tx, credentials.c.type == access_keys.EC2))
