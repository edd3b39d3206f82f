"""A call of an IAM operation, and functions that all operations use, without I/O."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol, TypeVar

from atoll.aws.xml import Content
from atoll.crypto.sealer import Sealer
from atoll.http.asgi import Scope
from atoll.world import Random
from storage.auth.key_usage import KeyUse
from storage.auth.keys import AccessKey
from storage.s3.iam.errors import IamError, no_such
from storage.s3.iam.limits import (
    KEYS_MAX,
    MANAGED_POLICY_SIZE_MAX,
    MINIO_KEYS_MAX,
    MINIO_POLICY_SIZE_MAX,
    PAGE_SIZE,
    PAGE_SIZE_MAX,
)
from storage.s3.iam.model import Directory, Group, Role, User
from storage.s3.iam.names import Arn, own_arn, read_arn
from storage.s3.iam.parameters import Parameters

T = TypeVar("T")


class Named(Protocol):
    """An entity with a name and a path."""

    @property
    def name(self) -> str:
        """As given."""

    @property
    def path(self) -> str:
        """Begins and ends with a slash."""


Fields = list[tuple[str, Content]]
"""The content of an element in a response."""


@dataclass(slots=True, eq=False)
class Call:
    """A call of an operation.

    Attributes:
        parameters: the request's parameters.
        account: name of the caller's account.
        caller_name: name of the calling user; empty if the caller is not a user.
        directory: the account's directory. Operations that change it get a copy.
        fixed: name in lower case → user, for the account's users in the file of users.
        fixed_keys: name in lower case → ids of the access keys of these users.
        now_s: in seconds since 1970.
        random: random numbers for ids and secrets.
        sealer: encrypts secrets.
        issuers: the OpenID Connect issuers that the administrator has configured.
        made_keys: ids of access keys that the operation created.
        gone_keys: ids of access keys that it deleted.
        key_uses: the keys' last uses, for the operation that shows them.
        region: the cloud's, for the same operation.
        is_like_minio: the setting `s3.minio_compatibility`.
    """

    parameters: Parameters
    account: str
    caller_name: str
    directory: Directory
    fixed: Mapping[str, User]
    fixed_keys: Mapping[str, tuple[str, ...]]
    now_s: int
    random: Random
    sealer: Sealer
    issuers: Collection[str] = ()
    made_keys: list[str] = field(default_factory=list)
    gone_keys: list[str] = field(default_factory=list)
    key_uses: Mapping[str, KeyUse] = field(default_factory=dict)
    region: str = ""
    is_like_minio: bool = False

    @property
    def keys_max(self) -> int:
        """How many access keys a user may have."""
        return MINIO_KEYS_MAX if self.is_like_minio else KEYS_MAX

    @property
    def managed_policy_size_max(self) -> int:
        """The limit of a managed policy, in characters other than white space."""
        return MINIO_POLICY_SIZE_MAX if self.is_like_minio else MANAGED_POLICY_SIZE_MAX

    def arn(self, kind: str, path: str, name: str) -> str:
        """Return the ARN of an entity of the account."""
        return Arn(self.account, kind, path, name).shown

    def policy_arn(self) -> str:
        """Return the ARN of the requested policy, in the form used in directories.

        Raises:
            IamError: ValidationError.
        """
        return own_arn(self.account, self.parameters.required("PolicyArn"))

    def user_name(self) -> str:
        """Return the requested user's name: by default the caller's.

        Raises:
            IamError: ValidationError.
        """
        if "UserName" in self.parameters or not self.caller_name:
            return self.parameters.name("UserName", 128)
        return self.caller_name

    def any_user(self) -> User:
        """Return the requested user, who may be in the file of users.

        Raises:
            IamError: NoSuchEntity.
        """
        name = self.user_name()
        found = self.directory.users.get(name.lower())
        if found is not None:
            return found
        standing = self.fixed.get(name.lower())
        if standing is None:
            raise no_such("user", name)
        return standing._replace(keys=self.directory.fixed_keys.get(name.lower(), ()))

    def user(self) -> User:
        """Return the requested user, for changing it.

        Raises:
            IamError: NoSuchEntity; UnmodifiableEntity, the user is in the file of users.
        """
        found = self.any_user()
        if found.name.lower() not in self.directory.users:
            raise IamError("UnmodifiableEntity", f"{found.name} is a user of users.toml.")
        return found

    def group(self) -> Group:
        """Return the requested group.

        Raises:
            IamError: NoSuchEntity.
        """
        name = self.parameters.name("GroupName", 128)
        found = self.directory.groups.get(name.lower())
        if found is None:
            raise no_such("group", name)
        return found

    def role(self) -> Role:
        """Return the requested role.

        Raises:
            IamError: NoSuchEntity.
        """
        name = self.parameters.name("RoleName")
        found = self.directory.roles.get(name.lower())
        if found is None:
            raise no_such("role", name)
        return found

    def page(
        self,
        name: str,
        items: Iterable[T],
        key: Callable[[T], str],
        show: Callable[[T], Content],
    ) -> Fields:
        """Return the requested page of a list; see `page_of`."""
        return page_of(self.parameters, name, items, key, show)


class ExtensionCall(NamedTuple):
    """A call of an action that AWS does not have, and that needs more than the directory.

    Attributes:
        key: the caller's.
        authorize: raises IamError unless the caller's policies allow the action.
    """

    parameters: Parameters
    key: AccessKey
    scope: Scope
    authorize: Callable[[], None]


Extension = Callable[[ExtensionCall], Awaitable[Fields]]


def page_of(
    parameters: Parameters,
    name: str,
    items: Iterable[T],
    key: Callable[[T], str],
    show: Callable[[T], Content],
) -> Fields:
    """Return a page of a list, sorted by key.

    Args:
        name: the name of the list's element.
        key: returns an item's unique key.
        show: returns the content of an item's element.
    """
    marker = parameters.get("Marker")
    size = parameters.number("MaxItems", PAGE_SIZE, 1, PAGE_SIZE_MAX)
    rest = sorted((item for item in items if key(item) > marker), key=key)
    page = rest[:size]
    fields: Fields = [(name, members(show(item) for item in page))]
    fields.append(("IsTruncated", len(rest) > size))
    if len(rest) > size:
        fields.append(("Marker", key(page[-1])))
    return fields


def members(contents: Iterable[Content]) -> Fields:
    """Return the content of a list's element."""
    return [("member", content) for content in contents]


def tag_members(tags: Mapping[str, str]) -> Fields:
    """Return the content of a list of tags."""
    return members([("Key", key), ("Value", value)] for key, value in sorted(tags.items()))


def show_arn(arn: str) -> str:
    """Convert a policy's ARN from the form in directories to that for clients."""
    parts = read_arn(arn)
    return arn if parts is None else parts.shown


_DATE: Final = "%Y-%m-%dT%H:%M:%SZ"


def date(at_s: int) -> str:
    """Return a time in the format of responses."""
    return time.strftime(_DATE, time.gmtime(at_s))


def by_name(entity: Named) -> str:
    """Return the key by which lists of entities are sorted."""
    return entity.name.lower()
