"""Users and groups in identity's own tables."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from sqlalchemy import Connection, Row, Table, delete, insert, select, update
from sqlalchemy.exc import IntegrityError

from atoll.listing import Page
from atoll.sql.integrity import is_duplicate
from atoll.sql.paging import by_name, narrowed
from identity.driver.interface import Group, NameTakenError, Password, User
from identity.model.people import groups, memberships, users


class SqlDirectory:
    """A directory in the tables of a transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def user(self, user_id: str) -> User | None:
        """Return a user."""
        row = self._connection.execute(select(users).where(users.c.id == user_id)).first()
        return None if row is None else _user(row)

    def user_named(self, domain_id: str, name: str) -> User | None:
        """Return the user with this name in a domain."""
        statement = select(users).where(users.c.domain_id == domain_id, users.c.name == name)
        row = self._connection.execute(statement).first()
        return None if row is None else _user(row)

    def users(self, page: Page) -> list[User]:
        """Return users by name."""
        return [_user(row) for row in self._page(users, page)]

    def put_user(self, user: User) -> None:
        """Store a new or changed user."""
        self._put(users, user._asdict())

    def delete_user(self, user_id: str) -> None:
        """Delete a user and the user's memberships."""
        self._connection.execute(delete(users).where(users.c.id == user_id))

    def group(self, group_id: str) -> Group | None:
        """Return a group."""
        row = self._connection.execute(select(groups).where(groups.c.id == group_id)).first()
        return None if row is None else _group(row)

    def groups(self, page: Page) -> list[Group]:
        """Return groups by name."""
        return [_group(row) for row in self._page(groups, page)]

    def put_group(self, group: Group) -> None:
        """Store a new or changed group."""
        self._put(groups, group._asdict())

    def delete_group(self, group_id: str) -> None:
        """Delete a group and its memberships."""
        self._connection.execute(delete(groups).where(groups.c.id == group_id))

    def groups_of(self, user_id: str) -> list[Group]:
        """Return the groups that a user is in, by name."""
        statement = (
            select(groups)
            .join(memberships, memberships.c.group_id == groups.c.id)
            .where(memberships.c.user_id == user_id)
            .order_by(groups.c.name, groups.c.id)
        )
        return [_group(row) for row in self._connection.execute(statement)]

    def members(self, group_id: str) -> list[User]:
        """Return the users in a group, by name."""
        statement = (
            select(users)
            .join(memberships, memberships.c.user_id == users.c.id)
            .where(memberships.c.group_id == group_id)
            .order_by(users.c.name, users.c.id)
        )
        return [_user(row) for row in self._connection.execute(statement)]

    def add_member(self, group_id: str, user_id: str) -> None:
        """Add a user to a group. The user may already be in it."""
        key = {"group_id": group_id, "user_id": user_id}
        if self._connection.execute(select(memberships).filter_by(**key)).first() is None:
            self._connection.execute(insert(memberships).values(key))

    def remove_member(self, group_id: str, user_id: str) -> bool:
        """Remove a user from a group; return whether the user was in it."""
        is_in = (memberships.c.group_id == group_id) & (memberships.c.user_id == user_id)
        return self._connection.execute(delete(memberships).where(is_in)).rowcount > 0

    def _page(self, table: Table, page: Page) -> Sequence[Row[Any]]:
        query = narrowed(self._connection, select(table), table, by_name(page, table))
        return self._connection.execute(query.limit(page.limit)).all()

    def _put(self, table: Table, values: Mapping[str, Any]) -> None:
        changed = update(table).where(table.c.id == values["id"]).values(values)
        try:
            if self._connection.execute(changed).rowcount == 0:
                self._connection.execute(insert(table).values(values))
        except IntegrityError as error:
            if not is_duplicate(error):
                raise
            raise NameTakenError(values["name"]) from error


def _user(row: Row[Any]) -> User:
    """Return a user from a row. Its fields are the columns, in their order."""
    user = User._make(row)
    return user._replace(passwords=tuple(Password._make(one) for one in user.passwords))


def _group(row: Row[Any]) -> Group:
    return Group._make(row)
