"""The users and groups of one domain, read from the entries of an LDAP server.

An id is the value of the server's id attribute, in hexadecimal because some of these values are not
text. `identity.driver.shadow_users` derives the id that clients see from it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple, TypeVar

from ldap3.utils.conv import escape_bytes, escape_filter_chars

from atoll.json_types import Json
from atoll.listing import Filter, Page
from identity.driver.interface import (
    DirectoryError,
    Group,
    User,
    group_attributes,
    user_attributes,
)
from identity.driver.ldap.connection import Entries, Entry, LdapServers, MissingTreeError
from identity.driver.ldap.names import is_name, own_attribute, read_name
from identity.driver.ldap.options import LdapOptions
from identity.driver.query import Truncated, select

ENTRIES_MAX = 10_000
"""The largest number of entries in a listing. Further ones can still be found by name."""
_NAMES_AT_ONCE = 100
"""How many entries one search looks for."""
_NESTED = ":1.2.840.113556.1.4.1941:"
"""The matching rule with which Active Directory follows nested groups."""
_FALSE = frozenset(("false", "0", "no", "off", ""))
_PATTERNS = {
    "eq": "{}",
    "in": "{}",
    "contains": "*{}*",
    "icontains": "*{}*",
    "startswith": "{}*",
    "endswith": "*{}",
}
"""The operators of filters that a server can evaluate."""
_SERVER_SIDE = frozenset((("name", "eq"), ("name", "in")))
"""Filters that only the server evaluates, because it knows which names are equal."""

T = TypeVar("T", User, Group)


class _Kind(NamedTuple):
    """How to find the entries of users, or those of groups.

    Attributes:
        tree: the distinguished name that they are below.
        condition: a filter that all of them match.
        id: the attribute with the unique id.
        name: the attribute with the name.
        attributes: all attributes to read.
    """

    tree: str
    condition: str
    id: str
    name: str
    attributes: tuple[str, ...]


class LdapDirectory:
    """The users and groups of one domain. Its methods block.

    Args:
        options: how to interpret entries.
        servers: hold the entries.
    """

    def __init__(self, domain_id: str, options: LdapOptions, servers: LdapServers) -> None:
        self._domain_id = domain_id
        self._options = options
        self._servers = servers
        self._of_users = _Kind(
            options.user_tree_dn or options.suffix,
            f"(objectClass={options.user_objectclass}){options.user_filter or ''}",
            options.user_id_attribute,
            options.user_name_attribute,
            (
                options.user_mail_attribute,
                options.user_description_attribute,
                options.user_default_project_id_attribute or "",
                options.user_enabled_attribute,
                *options.user_additional_attribute_mapping,
            ),
        )
        self._of_groups = _Kind(
            options.group_tree_dn or options.suffix,
            f"(objectClass={options.group_objectclass}){options.group_filter or ''}",
            options.group_id_attribute,
            options.group_name_attribute,
            (options.group_desc_attribute, *options.group_additional_attribute_mapping),
        )

    def close(self) -> None:
        """Close the connections to the servers."""
        self._servers.close()

    def user(self, user_id: str) -> User | None:
        """Return a user."""
        return next(iter(self._users(self._with_id(self._of_users, user_id))), None)

    def user_named(self, name: str) -> User | None:
        """Return the user with this name."""
        entries = self._all(self._of_users, _equals(self._of_users.name, name))
        return next(iter(self._users(entries)), None)

    def users(self, page: Page) -> list[User]:
        """Return users by name. The server evaluates filters on the name."""
        result = self._search(self._of_users, _search_filter(self._of_users.name, page.filters))
        return _page(self._users(result.found), user_attributes, page, is_all=result.is_all)

    def is_password(self, user: User, password: str) -> bool:
        """Return whether a password is the user's."""
        return self._servers.is_password(str(user.extra["dn"]), password)

    def group(self, group_id: str) -> Group | None:
        """Return a group."""
        return next(map(self._group, self._with_id(self._of_groups, group_id)), None)

    def groups(self, page: Page) -> list[Group]:
        """Return groups by name. The server evaluates filters on the name."""
        result = self._search(self._of_groups, _search_filter(self._of_groups.name, page.filters))
        groups = [self._group(entry) for entry in result.found]
        return _page(groups, group_attributes, page, is_all=result.is_all)

    def groups_of(self, user_id: str) -> list[Group]:
        """Return the groups that a user is in, by name."""
        entry = self._with_id(self._of_users, user_id)
        return self._groups_of(entry[0]) if entry else []

    def standing(self, own_ids: Sequence[str]) -> dict[str, list[str]]:
        """Return which of these users may log in, each with the ids of the user's groups."""
        entries = self._any(_equals(self._of_users.id, bytes.fromhex(one)) for one in own_ids)
        pairs = zip(self._users(entries), entries, strict=True)
        return {
            user.id: [group.id for group in self._groups_of(entry)]
            for user, entry in pairs
            if user.enabled
        }

    def members(self, group_id: str) -> list[User]:
        """Return the users in a group, by name."""
        options, member = self._options, self._options.group_member_attribute
        entry = self._with_id(self._of_groups, group_id, member)
        if not entry:
            return []
        if options.group_ad_nesting:
            entries = self._all(self._of_users, _equals("memberOf" + _NESTED, entry[0].dn))
        elif options.group_members_are_ids:
            ids = _values(entry[0], member)
            entries = self._any(_equals(self._of_users.id, one) for one in ids)
        else:
            entries = self._called(_texts(entry[0], member))
        return sorted(self._users(entries), key=_by_name)

    def _groups_of(self, entry: Entry) -> list[Group]:
        options = self._options
        member, value = options.group_member_attribute, entry.dn.encode()
        if options.group_members_are_ids:
            value = _values(entry, self._of_users.id)[0]
        elif options.group_ad_nesting:
            member += _NESTED
        entries = self._all(self._of_groups, _equals(member, value))
        return sorted(map(self._group, entries), key=_by_name)

    def _with_id(self, kind: _Kind, own_id: str, *more: str) -> list[Entry]:
        return self._all(kind, _equals(kind.id, bytes.fromhex(own_id)), *more)

    def _all(self, kind: _Kind, condition: str, *more: str) -> list[Entry]:
        """Return all entries of a kind that match a condition.

        Raises:
            DirectoryError: the server returns only some of them.
        """
        result = self._search(kind, condition, *more)
        if not result.is_all:
            raise DirectoryError(f"the server truncated the results for {condition:.200}")
        return result.found

    def _search(self, kind: _Kind, condition: str, *more: str) -> Entries:
        """Return entries of a kind that have a name and match a condition."""
        try:
            result = self._servers.search(
                kind.tree,
                f"(&{kind.condition}({kind.id}=*)({kind.name}=*){condition})",
                sorted({kind.id, kind.name, *kind.attributes, *more} - {""}),
                scope=self._options.query_scope,
                entries_max=ENTRIES_MAX,
            )
        except MissingTreeError:
            if kind is self._of_users:
                raise
            return Entries([], is_all=True)  # no tree of groups: there are none
        return result._replace(found=[one for one in result.found if _text(one, kind.name)])

    def _any(self, conditions: Iterable[str]) -> list[Entry]:
        """Return the users who match at least one of many conditions."""
        unique = sorted(set(conditions))
        by_dn: dict[str, Entry] = {}
        for start in range(0, len(unique), _NAMES_AT_ONCE):
            some = "".join(unique[start : start + _NAMES_AT_ONCE])
            by_dn |= {one.dn: one for one in self._all(self._of_users, f"(|{some})")}
        return list(by_dn.values())

    def _called(self, dns: Iterable[str]) -> list[Entry]:
        """Return the users with these distinguished names, in any spelling."""
        by_name = {read_name(dn): dn for dn in dns if dn and is_name(dn)}
        entries = self._any(_equals(*own_attribute(dn)) for dn in by_name.values())
        return [one for one in entries if read_name(one.dn) in by_name]

    def _users(self, entries: Sequence[Entry]) -> list[User]:
        is_by_group = self._options.user_enabled_emulation and bool(entries)
        enabled = self._in_group(entries) if is_by_group else map(self._is_enabled, entries)
        return [
            self._user(one, is_enabled=is_enabled)
            for one, is_enabled in zip(entries, enabled, strict=True)
        ]

    def _in_group(self, entries: Sequence[Entry]) -> Iterator[bool]:
        """Yield for each user entry whether it is in the group of `user_enabled_emulation`."""
        options = self._options
        is_own = options.user_enabled_emulation_use_group_config
        member = options.group_member_attribute if is_own else "member"
        dn = options.user_enabled_emulation_dn or f"cn=enabled_users,{self._of_users.tree}"
        found: list[Entry] = []
        with suppress(MissingTreeError):  # nobody may log in
            found = self._servers.search(
                dn, "(objectClass=*)", [member], scope="base", entries_max=1
            ).found
        if is_own and options.group_members_are_ids:
            ids = {value for group in found for value in _values(group, member)}
            return (_values(one, self._of_users.id)[0] in ids for one in entries)
        names = {read_name(dn) for group in found for dn in _texts(group, member)}
        return (read_name(one.dn) in names for one in entries)

    def _is_enabled(self, entry: Entry) -> bool:
        """Return whether an entry's attributes allow its user to log in."""
        options = self._options
        if "enabled" in options.user_attribute_ignore:
            return True
        value = _text(entry, options.user_enabled_attribute) or options.user_enabled_default
        mask = options.user_enabled_mask
        if mask and value.lstrip("-").isdecimal():
            return int(value) & mask != mask
        return (value.lower() not in _FALSE) != (options.user_enabled_invert and not mask)

    def _user(self, entry: Entry, *, is_enabled: bool) -> User:
        options = self._options
        visible = {
            "email": options.user_mail_attribute,
            "description": options.user_description_attribute,
            "default_project_id": options.user_default_project_id_attribute or "",
        }
        values = {
            name: _text(entry, attribute)
            for name, attribute in visible.items()
            if name not in options.user_attribute_ignore
        }
        default_project_id = values.pop("default_project_id", "")
        more = _mapped(entry, options.user_additional_attribute_mapping)
        return User(
            id=_values(entry, self._of_users.id)[0].hex(),
            name=_text(entry, self._of_users.name),
            domain_id=self._domain_id,
            enabled=is_enabled,
            default_project_id=default_project_id or None,
            extra={"dn": entry.dn, **{name: one for name, one in values.items() if one}, **more},
        )

    def _group(self, entry: Entry) -> Group:
        options = self._options
        is_mapped = "description" not in options.group_attribute_ignore
        return Group(
            id=_values(entry, self._of_groups.id)[0].hex(),
            name=_text(entry, self._of_groups.name),
            domain_id=self._domain_id,
            description=_text(entry, options.group_desc_attribute) if is_mapped else "",
            extra=_mapped(entry, options.group_additional_attribute_mapping),
        )


def _equals(attribute: str, value: str | bytes) -> str:
    escape = escape_bytes if isinstance(value, bytes) else escape_filter_chars
    return f"({attribute}={escape(value)})"


def _search_filter(attribute: str, filters: Iterable[Filter]) -> str:
    """Return the search filter for those filters of a listing that are about one attribute."""
    conditions = []
    for one in filters:
        if one.name == "name" and one.operator in _PATTERNS and all(one.values):
            pattern = _PATTERNS[one.operator]
            some = (pattern.format(escape_filter_chars(value)) for value in one.values)
            conditions.append(f"(|{''.join(f'({attribute}={value})' for value in some)})")
    return "".join(conditions)


def _page(
    people: Iterable[T], attributes: Callable[[T], Json], page: Page, *, is_all: bool
) -> list[T]:
    """Apply the remaining filters, the order and the page to entries that the server found."""
    by_id = {one.id: one for one in people}
    rest = (one for one in page.filters if (one.name, one.operator) not in _SERVER_SIDE)
    remaining = replace(page, filters=tuple(rest))
    selected = [by_id[ref["id"]] for ref in select(map(attributes, by_id.values()), remaining)]
    return selected if is_all or len(selected) >= page.limit else Truncated(selected)


def _values(entry: Entry, attribute: str) -> Sequence[bytes]:
    return entry.values.get(attribute.lower(), ())


def _texts(entry: Entry, attribute: str) -> list[str]:
    return [value.decode("utf-8", "replace").strip() for value in _values(entry, attribute)]


def _text(entry: Entry, attribute: str) -> str:
    """Return the first value of an attribute; empty if there is none."""
    return next(iter(_texts(entry, attribute)), "")


def _mapped(entry: Entry, names: Mapping[str, str]) -> Json:
    values = {name: _text(entry, attribute) for attribute, name in names.items()}
    return {name: value for name, value in values.items() if value}


def _by_name(one: User | Group) -> tuple[str, str]:
    return one.name, one.id
