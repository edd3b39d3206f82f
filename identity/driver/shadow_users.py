"""Assigns public ids to LDAP users and groups, and stores a local copy of each.

An id is the hash of the domain, the kind (user or group) and the id on the server. So every process
computes the same id, and ids never collide.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from typing import NamedTuple, TypeVar

from sqlalchemy import Connection, delete, insert, select

from identity.driver.interface import Group, User
from identity.model.people import outsiders as table

_IDS_AT_ONCE = 500
"""Ids in one statement; SQLite accepts at most some thousands."""

T = TypeVar("T")


class ShadowActor(NamedTuple):
    """The locally stored copy of an LDAP user or group.

    The fields are the table's columns, in their order.

    Attributes:
        id: as clients see it.
        domain_id: the domain that the server belongs to.
        is_group: whether it is a group.
        own_id: its id on the server.
        name: its name when the server was last asked.
        enabled: whether the user may do anything; false for a user who no longer exists on the
            server.
        default_project_id: the scope of tokens that are requested without one, if any.
        group_ids: the user's groups at the last login; None before the first login.
        valid_from_s: older tokens are invalid.
    """

    id: str
    domain_id: str
    is_group: bool
    own_id: str
    name: str
    enabled: bool = True
    default_project_id: str | None = None
    group_ids: Sequence[str] | None = None
    valid_from_s: int = 0

    def as_user(self) -> User:
        """Return the user, as far as known here."""
        return User(
            self.id,
            self.name,
            self.domain_id,
            self.enabled,
            self.default_project_id,
            valid_from_s=self.valid_from_s,
        )


def public_id(domain_id: str, own_id: str, *, is_group: bool) -> str:
    """Derive the public id of an LDAP user or group by hashing its domain and its LDAP id."""
    about = f"{domain_id}\x00{'group' if is_group else 'user'}\x00"
    return sha256(about.encode() + bytes.fromhex(own_id)).hexdigest()


def shadow_of(actor: User | Group) -> ShadowActor:
    """Return the local copy to store for a user or group that was read from LDAP."""
    is_group = isinstance(actor, Group)
    seen_id = public_id(actor.domain_id, actor.id, is_group=is_group)
    shadow = ShadowActor(seen_id, actor.domain_id, is_group, actor.id, actor.name)
    if isinstance(actor, Group):
        return shadow
    return shadow._replace(enabled=actor.enabled, default_project_id=actor.default_project_id)


class ShadowActors:
    """The local copies of LDAP users and groups, within a transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def find(self, person_id: str, *, is_group: bool) -> ShadowActor | None:
        """Return the user or group with an id."""
        statement = select(table).where(table.c.id == person_id, table.c.is_group == is_group)
        row = self._connection.execute(statement).first()
        return None if row is None else ShadowActor._make(row)

    def of_domain(self, domain_id: str) -> list[ShadowActor]:
        """Return the users and groups of a domain."""
        rows = self._connection.execute(select(table).where(table.c.domain_id == domain_id))
        return [ShadowActor._make(row) for row in rows]

    def who_logged_in(self, domain_id: str = "") -> Iterator[str]:
        """Yield the ids of users who have logged in at least once, of all domains or of one."""
        query = select(table.c.id).where(table.c.group_ids.is_not(None))
        if domain_id:
            query = query.where(table.c.domain_id == domain_id)
        yield from self._connection.scalars(query)

    def changed(self, actors: Iterable[ShadowActor]) -> list[ShadowActor]:
        """Return the new or changed actors, keeping their stored group ids and revocation time."""
        by_id = {one.id: one for one in actors}
        known = {one.id: one for one in self.some(list(by_id))}
        merged = (
            one._replace(group_ids=old.group_ids, valid_from_s=old.valid_from_s) if old else one
            for one, old in ((one, known.get(one.id)) for one in by_id.values())
        )
        return [one for one in merged if one != known.get(one.id)]

    def keep(self, people: Sequence[ShadowActor]) -> None:
        """Store the current state of users and groups."""
        for some in portions(people):
            self._connection.execute(delete(table).where(table.c.id.in_([one.id for one in some])))
            self._connection.execute(insert(table), [one._asdict() for one in some])

    def some(self, ids: Sequence[str]) -> Iterator[ShadowActor]:
        """Yield the stored users and groups with the given ids, skipping unknown ids."""
        for some in portions(ids):
            query = select(table).where(table.c.id.in_(some))
            yield from map(ShadowActor._make, self._connection.execute(query))


def portions(all_of_them: Sequence[T]) -> Iterator[Sequence[T]]:
    """Split a sequence into chunks that are short enough for one SQL statement."""
    for start in range(0, len(all_of_them), _IDS_AT_ONCE):
        yield all_of_them[start : start + _IDS_AT_ONCE]
