"""Groups of users."""

from __future__ import annotations

from atoll.json_types import Json
from atoll.listing import Page
from identity.driver.interface import Group, NameTakenError, ReadOnlyError
from identity.driver.query import ALL, Truncated
from identity.errors import ForbiddenError, InvalidError, NotFoundError, duplicate
from identity.roster.entries import EntryKind
from identity.service import projects, users
from identity.service.records import GroupView, UserView, with_extra
from identity.service.transaction import Transaction

_OWN_FIELDS = frozenset(("id", "name", "domain_id", "description", "links"))


def show(group: Group) -> GroupView:
    """Return a group as the API shows it."""
    view: GroupView = {
        "id": group.id,
        "name": group.name,
        "domain_id": group.domain_id,
        "description": group.description,
    }
    return with_extra(view, group.extra)


def find(tx: Transaction, group_id: str) -> Group:
    """Return a group without querying LDAP; for an LDAP group, the locally stored copy.

    Raises:
        NotFoundError: it does not exist.
    """
    group = tx.directory.known_group(group_id)
    if group is None:
        raise NotFoundError("group", group_id)
    return group


def get(tx: Transaction, group_id: str) -> GroupView:
    """Return a group as the API shows it.

    Raises:
        NotFoundError: it does not exist.
        DirectoryError: the server that keeps the group cannot answer.
    """
    group = tx.directory.group(group_id)
    if group is None:
        raise NotFoundError("group", group_id)
    return show(group)


def list_all(tx: Transaction, page: Page = ALL) -> list[GroupView]:
    """Return groups by name."""
    groups = tx.directory.groups(page)
    views = [show(group) for group in groups]
    return Truncated(views) if isinstance(groups, Truncated) else views


def create(tx: Transaction, ref: Json) -> GroupView:
    """Create a group.

    Raises:
        NotFoundError: the domain does not exist.
        ConflictError: the name is taken.
    """
    projects.get_domain(tx, ref["domain_id"])
    group = Group(
        id=ref.get("id") or tx.new_id(),
        name=ref["name"].strip(),
        domain_id=ref["domain_id"],
        description=ref.get("description") or "",
        extra=_extra(ref),
    )
    _put(tx, group)
    return show(group)


def update(tx: Transaction, group_id: str, changes: Json) -> GroupView:
    """Change a group.

    Raises:
        NotFoundError: there is no such group.
        InvalidError: the change would move it to another domain.
        ConflictError: the new name is taken.
    """
    old = find(tx, group_id)
    if changes.get("domain_id", old.domain_id) != old.domain_id:
        raise InvalidError("Cannot change Domain ID")
    group = old._replace(
        name=changes.get("name", old.name).strip(),
        description=changes.get("description", old.description) or "",
        extra={**old.extra, **_extra(changes)},
    )
    _put(tx, group)
    return show(group)


def of_user(tx: Transaction, user_id: str) -> list[GroupView]:
    """Return the groups of a user, by name.

    Raises:
        NotFoundError: there is no such user.
    """
    users.find(tx, user_id)
    return [show(group) for group in tx.directory.groups_of(user_id)]


def members(tx: Transaction, group_id: str) -> list[UserView]:
    """Return the users in a group, by name.

    Raises:
        NotFoundError: there is no such group.
    """
    find(tx, group_id)
    return [users.show(user) for user in tx.directory.members(group_id)]


def add_member(tx: Transaction, group_id: str, user_id: str) -> None:
    """Add a user to a group. The user may already be in it.

    Raises:
        NotFoundError: there is no such group or user.
        ForbiddenError: the directory is read-only.
    """
    find(tx, group_id)
    users.find(tx, user_id)
    try:
        tx.directory.add_member(group_id, user_id)
    except ReadOnlyError as error:
        raise ForbiddenError from error
    tx.stale.add(EntryKind.USER + user_id)


def check_member(tx: Transaction, group_id: str, user_id: str) -> None:
    """Check that a user is in a group.

    Raises:
        NotFoundError: the user or the group does not exist, or the user is not in the group.
    """
    find(tx, group_id)
    users.find(tx, user_id)
    if all(group.id != group_id for group in tx.directory.groups_of(user_id)):
        raise _no_member(group_id, user_id)


def remove_member(tx: Transaction, group_id: str, user_id: str) -> None:
    """Remove a user from a group; raises the errors of `check_member`."""
    find(tx, group_id)
    users.find(tx, user_id)
    try:
        was_in = tx.directory.remove_member(group_id, user_id)
    except ReadOnlyError as error:
        raise ForbiddenError from error
    if not was_in:
        raise _no_member(group_id, user_id)
    tx.stale.add(EntryKind.USER + user_id)


def _no_member(group_id: str, user_id: str) -> NotFoundError:
    return NotFoundError("user", user_id, f"User '{user_id}' not found in group '{group_id}'")


def _put(tx: Transaction, group: Group) -> None:
    try:
        tx.directory.put_group(group)
    except NameTakenError as error:
        raise duplicate("group", group.name, group.domain_id) from error
    except ReadOnlyError as error:
        raise ForbiddenError from error


def _extra(ref: Json) -> Json:
    return {name: value for name, value in ref.items() if name not in _OWN_FIELDS}
