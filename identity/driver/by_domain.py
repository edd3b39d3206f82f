"""Combines the directories of all domains into one; some domains have a directory of their own.

The domain or the id determines which directory a call is for. If the current state matters, the
servers of other directories are asked. `known_user` and similar methods return the last known state
instead.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from typing import TypeVar

from atoll.listing import Page
from identity.driver.interface import Directory, Group, ReadOnlyError, User
from identity.driver.query import ALL, Truncated, where
from identity.driver.remote import RemoteDirectory
from identity.driver.shadow_users import ShadowActor, ShadowActors

_IN_DOMAIN = ("domain_id", "eq")

T = TypeVar("T", User, Group)


class DirectoriesByDomain:
    """Passes each call to the directory that it is for.

    Args:
        usual: the directory of all domains without one of their own.
        known: maps ids to users and groups that other servers keep.
        of_domain: returns a domain's own directory, or None.
        limit_of: returns how many users or groups of a domain a listing may contain, or None.
        kvs: the key-value directory shared by the domains that use it, if there is one.
    """

    def __init__(
        self,
        usual: Directory,
        known: ShadowActors,
        of_domain: Callable[[str], Directory | None],
        limit_of: Callable[[str], int | None],
        kvs: Directory | None,
    ) -> None:
        self._usual = usual
        self._known = known
        self._own = cache(of_domain)
        self._limit_of = limit_of
        self._kvs = kvs

    def user(self, user_id: str) -> User | None:
        """Return a user."""
        user = self._usual.user(user_id)
        other = self._elsewhere(user_id, is_group=False) if user is None else None
        return user if other is None else other.user(user_id)

    def user_named(self, domain_id: str, name: str) -> User | None:
        """Return the user with this name in a domain."""
        user = self._usual.user_named(domain_id, name)
        return user or self._of_domain(domain_id).user_named(domain_id, name)

    def users(self, page: Page) -> list[User]:
        """Return users by name: of one domain, or of all domains that have no own directory."""
        domain_id = _domain_of(page)
        return self._cut(domain_id, self._of_domain(domain_id).users(page))

    def put_user(self, user: User) -> None:
        """Store a new or changed user."""
        is_new = self._usual.user(user.id) is None
        (self._of_domain(user.domain_id) if is_new else self._usual).put_user(user)

    def delete_user(self, user_id: str) -> None:
        """Delete a user and the user's memberships."""
        self._of_user(user_id).delete_user(user_id)

    def group(self, group_id: str) -> Group | None:
        """Return a group."""
        group = self._usual.group(group_id)
        other = self._elsewhere(group_id, is_group=True) if group is None else None
        return group if other is None else other.group(group_id)

    def groups(self, page: Page) -> list[Group]:
        """Return groups by name; see `users`."""
        domain_id = _domain_of(page)
        return self._cut(domain_id, self._of_domain(domain_id).groups(page))

    def put_group(self, group: Group) -> None:
        """Store a new or changed group."""
        is_new = self._usual.group(group.id) is None
        (self._of_domain(group.domain_id) if is_new else self._usual).put_group(group)

    def delete_group(self, group_id: str) -> None:
        """Delete a group and its memberships."""
        self._of_group(group_id).delete_group(group_id)

    def groups_of(self, user_id: str) -> list[Group]:
        """Return the groups that a user is in, by name."""
        return self._of_user(user_id).groups_of(user_id)

    def members(self, group_id: str) -> list[User]:
        """Return the users in a group, by name."""
        return self._of_group(group_id).members(group_id)

    def add_member(self, group_id: str, user_id: str) -> None:
        """Add a user to a group. The user may already be in it.

        Raises:
            ReadOnlyError: another server keeps one of them.
        """
        directory = self._of_group(group_id)
        if directory is not self._of_user(user_id):
            raise ReadOnlyError(group_id)
        directory.add_member(group_id, user_id)

    def remove_member(self, group_id: str, user_id: str) -> bool:
        """Remove a user from a group; return whether the user was in it."""
        return self._of_group(group_id).remove_member(group_id, user_id)

    # The methods below use what is known without asking another server.

    def shadow(self, person_id: str, *, is_group: bool = False) -> ShadowActor | None:
        """Return the locally stored copy of an LDAP user or group, or None."""
        one = self._known.find(person_id, is_group=is_group)
        is_there = one is not None and isinstance(self._own(one.domain_id), RemoteDirectory)
        return one if is_there else None

    def known_user(self, user_id: str) -> User | None:
        """Return a user without querying LDAP; for an LDAP user, the locally stored copy."""
        one = self.shadow(user_id)
        return self.user(user_id) if one is None else one.as_user()

    def known_group(self, group_id: str) -> Group | None:
        """Return a group without querying LDAP; for an LDAP group, the locally stored copy."""
        one = self.shadow(group_id, is_group=True)
        return self.group(group_id) if one is None else Group(one.id, one.name, one.domain_id)

    def group_ids(self, user_id: str) -> Sequence[str]:
        """Return the ids of a user's groups; for an LDAP user, as stored at the last login."""
        one = self.shadow(user_id)
        if one is not None and one.group_ids is not None:
            return one.group_ids
        return [group.id for group in self.groups_of(user_id)]

    def bearer(self, user_id: str) -> tuple[User, Sequence[str]] | None:
        """Return a user and the ids of the user's groups, or None if the user may have no token."""
        user = self._usual.user(user_id)
        if user is not None:
            return user, [group.id for group in self._usual.groups_of(user_id)]
        one = self.shadow(user_id)
        if one is not None:
            return None if one.group_ids is None else (one.as_user(), one.group_ids)
        user = self.user(user_id)
        return None if user is None else (user, self.group_ids(user_id))

    def record_login(self, user: User, now_s: float) -> bool:
        """Record a login; return whether it changes what is known about the user.

        For users that another server keeps, that means their groups.
        """
        one = self.shadow(user.id)
        if one is None:
            self.put_user(user._replace(failures=0, active_s=now_s))
            return True
        group_ids = sorted(group.id for group in self.groups_of(user.id))
        if one.group_ids != group_ids:
            self._known.keep([one._replace(group_ids=group_ids)])
        return one.group_ids != group_ids

    def revoke_tokens(self, user: User, valid_from_s: int) -> None:
        """Invalidate the tokens that a user got before a time, in seconds since 1970."""
        one = self.shadow(user.id)
        if one is None:
            self.put_user(user._replace(valid_from_s=valid_from_s))
        else:
            self._known.keep([one._replace(valid_from_s=valid_from_s)])

    def bearers(self, domain_id: str = "") -> Iterator[str]:
        """Yield the ids of all users who may have a token, or of those of one domain."""
        page = where(domain_id=domain_id) if domain_id else ALL
        yield from (user.id for user in self._usual.users(page))
        if self._kvs is not None:
            yield from (user.id for user in self._kvs.users(page))
        yield from self._known.who_logged_in(domain_id)

    def delete_domain(self, domain_id: str) -> tuple[list[str], list[str]]:
        """Delete the users and groups of a domain; return their ids.

        On another server they are not deleted.
        """
        shadows = self._known.of_domain(domain_id)
        user_ids = [one.id for one in shadows if not one.is_group]
        group_ids = [one.id for one in shadows if one.is_group]
        own, page = self._own(domain_id), where(domain_id=domain_id)
        is_here = own is not None and not isinstance(own, RemoteDirectory)
        for directory in (self._usual, *((own,) if own is not None and is_here else ())):
            for user in directory.users(page):
                directory.delete_user(user.id)
                user_ids.append(user.id)
            for group in directory.groups(page):
                directory.delete_group(group.id)
                group_ids.append(group.id)
        return user_ids, group_ids

    def _of_domain(self, domain_id: str) -> Directory:
        """Return a domain's own directory, or else the default directory."""
        return (self._own(domain_id) if domain_id else None) or self._usual

    def _cut(self, domain_id: str, actors: list[T]) -> list[T]:
        """Return a listing, cut to the number of entries that the domain allows."""
        limit = self._limit_of(domain_id) if domain_id else None
        return Truncated(actors[:limit]) if limit is not None and len(actors) > limit else actors

    def _of_user(self, user_id: str) -> Directory:
        is_usual = self._usual.user(user_id) is not None
        other = None if is_usual else self._elsewhere(user_id, is_group=False)
        return other or self._usual

    def _of_group(self, group_id: str) -> Directory:
        is_usual = self._usual.group(group_id) is not None
        other = None if is_usual else self._elsewhere(group_id, is_group=True)
        return other or self._usual

    def _elsewhere(self, person_id: str, *, is_group: bool) -> Directory | None:
        """Return the domain-specific directory of a user or group; None for the default one."""
        one: ShadowActor | User | Group | None = self.shadow(person_id, is_group=is_group)
        if one is None and self._kvs is not None:
            one = (self._kvs.group if is_group else self._kvs.user)(person_id)
        return None if one is None else self._own(one.domain_id)


def _domain_of(page: Page) -> str:
    """Return the domain that a listing is for; empty if it is for all or for several."""
    domains = {one.values for one in page.filters if (one.name, one.operator) == _IN_DOMAIN}
    names = domains.pop() if len(domains) == 1 else ()
    return names[0] if len(names) == 1 else ""
