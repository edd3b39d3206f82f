"""Periodically refreshes the LDAP users who have tokens or access keys here.

At a login, the server is asked anyway. But keys do not expire. A user who was deleted or locked on
the server, or removed from a group, must lose the rights that came with it. If a server is down,
nothing changes.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio
from sqlalchemy import select

from atoll.reconciler import Report
from identity.driver.interface import DirectoryError
from identity.driver.loader import options_of
from identity.driver.options import LDAP
from identity.driver.query import where
from identity.driver.remote import DirectoryQuery
from identity.driver.shadow_users import ShadowActor, ShadowActors, portions, public_id
from identity.facade import Identity
from identity.model.people import domain_options
from identity.roster.bearer import find_user
from identity.roster.entries import EntryKind
from identity.service.transaction import Transaction

INTERVAL_S = 600
"""Keystone caches answers for the same time."""


async def refresh(identity: Identity) -> Report:
    """Refresh the users of all domains that have an LDAP server."""
    report = {"asked": 0, "changed": 0, "silent": 0}

    async def refresh_domain(domain_id: str) -> None:
        try:
            people = await _users_of(identity, domain_id)
            for chunk in portions(people):
                report["asked"] += len(chunk)
                report["changed"] += await _refresh_users(identity, domain_id, chunk)
        except DirectoryError:  # it is already logged
            report["silent"] += 1

    domains = await identity.read(ldap_domains)
    identity.directories.close(but=domains)
    async with trio.open_nursery() as nursery:
        for domain_id in domains:
            nursery.start_soon(refresh_domain, domain_id)
    return report


def ldap_domains(tx: Transaction) -> list[str]:
    """Return the domains that have their own server."""
    query = select(domain_options.c.domain_id).where(domain_options.c.option == "driver")
    ids = tx.connection.scalars(query).all()
    return [one for one in ids if options_of(tx.connection, tx.sealer, one).driver == LDAP]


async def _users_of(identity: Identity, domain_id: str) -> list[ShadowActor]:
    """Return the users of a domain who have logged in at least once.

    If none is known yet, the server is asked for all users, because roles and tokens may come from
    an older version that did not record logins.
    """
    known = await identity.read(_known, domain_id)
    if not known:
        await identity.read(_query_all, domain_id)
        known = await identity.read(_known, domain_id)
    with identity.roster.view() as view:
        return [
            one
            for one in known
            if one.group_ids is not None or (not one.is_group and find_user(view, one.id))
        ]


def _known(tx: Transaction, domain_id: str) -> list[ShadowActor]:
    return ShadowActors(tx.connection).of_domain(domain_id)


def _query_all(tx: Transaction, domain_id: str) -> None:
    tx.directory.users(where(domain_id=domain_id))
    tx.directory.groups(where(domain_id=domain_id))


async def _refresh_users(identity: Identity, domain_id: str, people: Sequence[ShadowActor]) -> int:
    """Store the current state of some users; return for how many it has changed."""
    own_ids = tuple(user.own_id for user in people)
    standing = await identity.ask(DirectoryQuery(domain_id, "standing", (own_ids,)))
    changed = []
    for user in people:
        groups = (
            public_id(domain_id, group, is_group=True) for group in standing.get(user.own_id, ())
        )
        current = user._replace(enabled=user.own_id in standing, group_ids=sorted(groups))
        if current != user:
            changed.append(current)
    if changed:
        await identity.write(_keep, changed)
    return len(changed)


def _keep(tx: Transaction, changed: Sequence[ShadowActor]) -> None:
    known, by_id = ShadowActors(tx.connection), {one.id: one for one in changed}
    people = [
        one._replace(enabled=by_id[one.id].enabled, group_ids=by_id[one.id].group_ids)
        for one in known.some(list(by_id))
    ]
    known.keep(people)
    tx.stale.update(EntryKind.USER + one.id for one in people)
