"""Users and groups as keys and values; `identity.driver.kvs_table` stores them."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Protocol, TypeVar

import lmdb
import msgpack
from blake3 import blake3

from atoll.listing import Page
from identity.driver.interface import (
    Group,
    NameTakenError,
    Password,
    User,
    group_attributes,
    user_attributes,
)
from identity.driver.query import select

MAP_SIZE_BYTES = 8 * 2**30
"""Size of the address space, not of the file."""
FORMAT_VERSION = 1
_USER, _GROUP, _USER_NAME, _GROUP_NAME, _MEMBER, _MEMBERSHIP = b"u", b"g", b"U", b"G", b"m", b"M"
_GAP = b"\x00"

T = TypeVar("T", User, Group)


class KeyValues(Protocol):
    """A transaction on keys and values."""

    def get(self, key: bytes) -> bytes | None:
        """Return a value."""

    def put(self, key: bytes, value: bytes) -> None:
        """Store a value."""

    def delete(self, key: bytes) -> bool:
        """Delete a key; return whether it existed."""

    def below(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys with a prefix, and their values."""


class KeyValueDirectory(ABC):
    """A directory in any store of keys and values."""

    @abstractmethod
    def transaction(self, *, write: bool = False) -> AbstractContextManager[KeyValues]:
        """Start a transaction."""

    def user(self, user_id: str) -> User | None:
        """Return a user."""
        return self._find(_USER + user_id.encode(), _read_user)

    def user_named(self, domain_id: str, name: str) -> User | None:
        """Return the user with this name in a domain."""
        with self.transaction() as view:
            user_id = view.get(_name_key(_USER_NAME, domain_id, name))
        return None if user_id is None else self.user(bytes(user_id).decode())

    def users(self, page: Page) -> list[User]:
        """Return users by name."""
        return _page(self._all(_USER, _read_user), user_attributes, page)

    def put_user(self, user: User) -> None:
        """Store a new or changed user."""
        self._put(_USER, _USER_NAME, user, self.user(user.id))

    def delete_user(self, user_id: str) -> None:
        """Delete a user and the user's memberships."""
        user = self.user(user_id)
        if user is not None:
            group_ids = [group.id for group in self.groups_of(user_id)]
            self._delete(_USER, _USER_NAME, user, [(group_id, user_id) for group_id in group_ids])

    def group(self, group_id: str) -> Group | None:
        """Return a group."""
        return self._find(_GROUP + group_id.encode(), _read_group)

    def groups(self, page: Page) -> list[Group]:
        """Return groups by name."""
        return _page(self._all(_GROUP, _read_group), group_attributes, page)

    def put_group(self, group: Group) -> None:
        """Store a new or changed group."""
        self._put(_GROUP, _GROUP_NAME, group, self.group(group.id))

    def delete_group(self, group_id: str) -> None:
        """Delete a group and its memberships."""
        group = self.group(group_id)
        if group is not None:
            user_ids = [user.id for user in self.members(group_id)]
            self._delete(_GROUP, _GROUP_NAME, group, [(group_id, user_id) for user_id in user_ids])

    def groups_of(self, user_id: str) -> list[Group]:
        """Return the groups that a user is in, by name."""
        groups = map(self.group, self._related(_MEMBERSHIP, user_id))
        return _sorted(group for group in groups if group is not None)

    def members(self, group_id: str) -> list[User]:
        """Return the users in a group, by name."""
        users = map(self.user, self._related(_MEMBER, group_id))
        return _sorted(user for user in users if user is not None)

    def add_member(self, group_id: str, user_id: str) -> None:
        """Add a user to a group. The user may already be in it."""
        with self.transaction(write=True) as transaction:
            for key in _membership_keys(group_id, user_id):
                transaction.put(key, b"")

    def remove_member(self, group_id: str, user_id: str) -> bool:
        """Remove a user from a group; return whether the user was in it."""
        with self.transaction(write=True) as transaction:
            deleted = [transaction.delete(key) for key in _membership_keys(group_id, user_id)]
        return all(deleted)

    def _find(self, key: bytes, read: Callable[[bytes], T]) -> T | None:
        with self.transaction() as view:
            data = view.get(key)
        return None if data is None else read(bytes(data))

    def _all(self, kind: bytes, read: Callable[[bytes], T]) -> list[T]:
        with self.transaction() as view:
            return [read(value) for _, value in view.below(kind)]

    def _related(self, kind: bytes, resource_id: str) -> list[str]:
        start = kind + resource_id.encode() + _GAP
        with self.transaction() as view:
            return [key[len(start) :].decode() for key, _ in view.below(start)]

    def _put(self, kind: bytes, name_kind: bytes, new: T, old: T | None) -> None:
        name = _name_key(name_kind, new.domain_id, new.name)
        with self.transaction(write=True) as transaction:
            holder = transaction.get(name)
            if holder is not None and bytes(holder) != new.id.encode():
                raise NameTakenError(new.name)
            if old is not None:
                transaction.delete(_name_key(name_kind, old.domain_id, old.name))
            transaction.put(name, new.id.encode())
            data = msgpack.packb((FORMAT_VERSION, new._asdict()))
            transaction.put(kind + new.id.encode(), data)

    def _delete(
        self, kind: bytes, name_kind: bytes, old: T, memberships: list[tuple[str, str]]
    ) -> None:
        with self.transaction(write=True) as transaction:
            transaction.delete(kind + old.id.encode())
            transaction.delete(_name_key(name_kind, old.domain_id, old.name))
            for pair in memberships:
                for key in _membership_keys(*pair):
                    transaction.delete(key)


class KvsDirectory(KeyValueDirectory):
    """A directory in LMDB, as earlier versions kept it. A process must open it only once."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._environment = lmdb.open(str(folder), map_size=MAP_SIZE_BYTES, mode=0o600)

    def close(self) -> None:
        """Close the environment."""
        self._environment.close()

    @contextmanager
    def transaction(self, *, write: bool = False) -> Iterator[KeyValues]:
        """Start a transaction of LMDB."""
        with self._environment.begin(write=write) as transaction:
            yield _LmdbKeyValues(transaction)


class _LmdbKeyValues:
    def __init__(self, transaction: lmdb.Transaction) -> None:
        self._transaction = transaction

    def get(self, key: bytes) -> bytes | None:
        value = self._transaction.get(key)
        return None if value is None else bytes(value)

    def put(self, key: bytes, value: bytes) -> None:
        self._transaction.put(key, value)

    def delete(self, key: bytes) -> bool:
        return self._transaction.delete(key)

    def below(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        cursor = self._transaction.cursor()
        if cursor.set_range(prefix):
            for key, value in cursor:
                if not bytes(key).startswith(prefix):
                    return
                yield bytes(key), bytes(value)


def _name_key(kind: bytes, domain_id: str, name: str) -> bytes:
    """Return the key of a name's entry. For a long name it is a hash, because LMDB limits keys."""
    return kind + blake3(f"{domain_id}\x00{name}".encode()).digest()


def _membership_keys(group_id: str, user_id: str) -> tuple[bytes, bytes]:
    group, user = group_id.encode(), user_id.encode()
    return _MEMBER + group + _GAP + user, _MEMBERSHIP + user + _GAP + group


def _read_user(data: bytes) -> User:
    _, values = msgpack.unpackb(data)
    user = User(**values)
    return user._replace(passwords=tuple(Password._make(one) for one in user.passwords))


def _read_group(data: bytes) -> Group:
    _, values = msgpack.unpackb(data)
    return Group(**values)


def _page(people: list[T], attributes: Callable[[T], dict[str, object]], page: Page) -> list[T]:
    by_id = {one.id: one for one in people}
    return [by_id[str(ref["id"])] for ref in select(map(attributes, people), page)]


def _sorted(people: Iterator[T]) -> list[T]:
    return sorted(people, key=lambda one: (one.name, one.id))
