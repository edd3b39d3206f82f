"""The interface of a directory of users and groups. The rules about them are in the layer above.

Methods block; they are called in worker threads.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple, Protocol

from atoll.failures import UnavailableError
from atoll.listing import Page

_NOTHING: Final[Mapping[str, Any]] = {}


class Password(NamedTuple):
    """A password that a user has or had.

    Attributes:
        hash: see `identity.credentials.passwords`.
        created_s: when it was set, in seconds since 1970.
        expires_s: when it expires; None for never.
        is_own_choice: whether the user set it, and not an administrator.
    """

    hash: str
    created_s: float
    expires_s: float | None
    is_own_choice: bool


class User(NamedTuple):
    """A user.

    Attributes:
        id: never reused.
        name: unique in the domain.
        default_project_id: the scope of tokens that are requested without one, if any.
        options: see `identity.service.options`.
        extra: further attributes from the API.
        passwords: the last one is the current one.
        active_s: when the user last logged in.
        valid_from_s: older tokens are invalid.
        failures: wrong passwords in a row.
        failed_s: when the last wrong password was tried.
    """

    id: str
    name: str
    domain_id: str
    enabled: bool = True
    default_project_id: str | None = None
    options: Mapping[str, Any] = _NOTHING
    extra: Mapping[str, Any] = _NOTHING
    passwords: tuple[Password, ...] = ()
    created_s: float = 0.0
    active_s: float = 0.0
    valid_from_s: int = 0
    failures: int = 0
    failed_s: float = 0.0


class Group(NamedTuple):
    """A group of users. Its name is unique in the domain; `extra` has further API attributes."""

    id: str
    name: str
    domain_id: str
    description: str = ""
    extra: Mapping[str, Any] = _NOTHING


class NameTakenError(Exception):
    """The name is already taken in the domain."""


class DirectoryError(UnavailableError):
    """The directory cannot answer. Its server, or the network, is at fault."""


class ReadOnlyError(Exception):
    """A write was attempted on a read-only directory, such as an LDAP server."""


class Directory(Protocol):
    """Stores users and groups."""

    def user(self, user_id: str) -> User | None:
        """Return a user."""

    def user_named(self, domain_id: str, name: str) -> User | None:
        """Return the user with this name in a domain."""

    def users(self, page: Page) -> list[User]:
        """Return users by name. Filters refer to attributes of the API."""

    def put_user(self, user: User) -> None:
        """Store a new or changed user.

        Raises:
            NameTakenError: the name is taken; nothing has changed.
            ReadOnlyError: the directory cannot be changed.
        """

    def delete_user(self, user_id: str) -> None:
        """Delete a user and the user's memberships."""

    def group(self, group_id: str) -> Group | None:
        """Return a group."""

    def groups(self, page: Page) -> list[Group]:
        """Return groups by name."""

    def put_group(self, group: Group) -> None:
        """Store a new or changed group; raises the errors of `put_user`."""

    def delete_group(self, group_id: str) -> None:
        """Delete a group and its memberships."""

    def groups_of(self, user_id: str) -> list[Group]:
        """Return the groups that a user is in, by name."""

    def members(self, group_id: str) -> list[User]:
        """Return the users in a group, by name."""

    def add_member(self, group_id: str, user_id: str) -> None:
        """Add a user to a group. The user may already be in it."""

    def remove_member(self, group_id: str, user_id: str) -> bool:
        """Remove a user from a group; return whether the user was in it."""


def user_attributes(user: User) -> dict[str, Any]:
    """Return the attributes that filters on users can refer to."""
    return {
        **user.extra,
        "id": user.id,
        "name": user.name,
        "domain_id": user.domain_id,
        "enabled": user.enabled,
        "default_project_id": user.default_project_id,
    }


def group_attributes(group: Group) -> dict[str, Any]:
    """Return the attributes that filters on groups can refer to."""
    return {"id": group.id, "name": group.name, "domain_id": group.domain_id}
