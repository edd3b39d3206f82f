"""Gives a transaction access to the users and groups on an LDAP server.

A transaction never waits for another server. It looks up a `DirectoryQuery` among the answers so
far. If the answer is missing, the transaction ends, and runs again once the server has answered
(`identity.service.transactions`).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

from atoll.listing import Page
from identity.driver.interface import Group, ReadOnlyError, User
from identity.driver.shadow_users import ShadowActor, ShadowActors, shadow_of


class DirectoryQuery(NamedTuple):
    """A request to a domain's LDAP server: a method of `LdapDirectory`, and its arguments."""

    domain_id: str
    method: str
    arguments: tuple[object, ...]


class UnansweredError(Exception):
    """A transaction needs the result of an LDAP query, and must be run again once that is known.

    Attributes:
        query: the query that the server has to answer.
    """

    def __init__(self, query: DirectoryQuery) -> None:
        self.query = query
        super().__init__(query.method)


def translated(answer: Any) -> tuple[Any, list[ShadowActor]]:
    """Return a server's answer with the ids that clients see, and the entries to store from it."""
    if not isinstance(answer, User | Group | list):
        return answer, []
    if isinstance(answer, list):
        people = [shadow_of(one) for one in answer]
        seen = [one._replace(id=kept.id) for one, kept in zip(answer, people, strict=True)]
        return type(answer)(seen), people
    kept = shadow_of(answer)
    return answer._replace(id=kept.id), [kept]


class RemoteDirectory:
    """The users and groups of one domain.

    Args:
        known: stored users and groups of the server, with their ids.
        lookup: returns the answer to a query, or raises `UnansweredError`.
    """

    def __init__(
        self, domain_id: str, known: ShadowActors, lookup: Callable[[DirectoryQuery], Any]
    ) -> None:
        self._domain_id = domain_id
        self._known = known
        self._lookup = lookup

    def user(self, user_id: str) -> User | None:
        """Return a user."""
        user: User | None = self._about("user", user_id, is_group=False)
        return user

    def user_named(self, domain_id: str, name: str) -> User | None:
        """Return the user with this name in the domain."""
        if domain_id != self._domain_id:
            return None
        user: User | None = self._ask("user_named", name)
        return user

    def users(self, page: Page) -> list[User]:
        """Return users by name."""
        users: list[User] = self._ask("users", self._with_own_marker(page, is_group=False))
        return users

    def put_user(self, user: User) -> None:
        """Raise ReadOnlyError."""
        raise ReadOnlyError(user.name)

    def delete_user(self, user_id: str) -> None:
        """Raise ReadOnlyError."""
        raise ReadOnlyError(user_id)

    def group(self, group_id: str) -> Group | None:
        """Return a group."""
        group: Group | None = self._about("group", group_id, is_group=True)
        return group

    def groups(self, page: Page) -> list[Group]:
        """Return groups by name."""
        groups: list[Group] = self._ask("groups", self._with_own_marker(page, is_group=True))
        return groups

    def put_group(self, group: Group) -> None:
        """Raise ReadOnlyError."""
        raise ReadOnlyError(group.name)

    def delete_group(self, group_id: str) -> None:
        """Raise ReadOnlyError."""
        raise ReadOnlyError(group_id)

    def groups_of(self, user_id: str) -> list[Group]:
        """Return the groups that a user is in, by name."""
        return self._about("groups_of", user_id, is_group=False) or []

    def members(self, group_id: str) -> list[User]:
        """Return the users in a group, by name."""
        return self._about("members", group_id, is_group=True) or []

    def add_member(self, group_id: str, user_id: str) -> None:
        """Raise ReadOnlyError."""
        raise ReadOnlyError(group_id)

    def remove_member(self, group_id: str, user_id: str) -> bool:
        """Raise ReadOnlyError."""
        raise ReadOnlyError(group_id)

    def _about(self, method: str, person_id: str, *, is_group: bool) -> Any:
        """Return the server's answer about a user or group; None for one that was never seen."""
        one = self._known.find(person_id, is_group=is_group)
        return None if one is None else self._ask(method, one.own_id)

    def _ask(self, method: str, *arguments: object) -> Any:
        return self._lookup(DirectoryQuery(self._domain_id, method, arguments))

    def _with_own_marker(self, page: Page, *, is_group: bool) -> Page:
        """Return a page request with its marker translated from the public id to the LDAP id."""
        one = self._known.find(page.marker, is_group=is_group) if page.marker else None
        return page if one is None else replace(page, marker=one.own_id)
