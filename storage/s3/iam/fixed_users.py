"""The users in the file of users, as IAM shows them. IAM cannot change them."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from storage.auth.authenticator import Identity
from storage.auth.users_file import User as FixedUser
from storage.s3.iam.model import User
from storage.s3.iam.names import USER_ID, fixed_id


class FixedAccount(NamedTuple):
    """The users of one account.

    Attributes:
        users: name in lower case → user.
        keys: name in lower case → ids of the access keys in the file.
        roles: name in lower case → the user's roles.
    """

    users: dict[str, User]
    keys: dict[str, tuple[str, ...]]
    roles: dict[str, Collection[str]]

    def outranks(self, name: str, caller: Identity) -> bool:
        """Return whether a user has rights in all accounts that a caller lacks."""
        roles = () if caller.is_reseller_admin else self.roles.get(name.lower(), ())
        return "reseller_admin" in roles or (
            "reseller_reader" in roles and not caller.is_reseller_reader
        )


_NOBODY = FixedAccount({}, {}, {})


class FixedUsers:
    """The users of all accounts.

    Args:
        users: the users in the file.
    """

    def __init__(self, users: Iterable[FixedUser]) -> None:
        self._accounts: dict[str, FixedAccount] = {}
        for one in users:
            folder, name = split_name(one.name)
            shown = User(name, fixed_id(USER_ID, one.name), f"/{folder}/" if folder else "/", 0)
            account = self._accounts.setdefault(one.account, FixedAccount({}, {}, {}))
            account.users[name.lower()] = shown
            account.roles[name.lower()] = one.roles
            account.keys[name.lower()] = (one.access_key,) if one.access_key else ()

    def of(self, account: str) -> FixedAccount:
        """Return the users of a storage account."""
        return self._accounts.get(account, _NOBODY)


def split_name(name: str) -> tuple[str, str]:
    """Return the path and name of a user whom the file calls `account:folder/name`."""
    folder, _, own = name.partition(":")[2].rpartition("/")
    return folder, own
