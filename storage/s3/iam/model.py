"""The content of a directory: users, groups, roles and managed policies of a storage account.

Entries are immutable; a change replaces them. Their keys are their names in lower case, because
names that differ only in case count as equal (IAM user guide, "IAM identifiers").
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from typing import NamedTuple, TypeAlias


class Key(NamedTuple):
    """An access key.

    Attributes:
        id: the id, which requests contain.
        sealed: the encrypted secret.
        created_s: in seconds since 1970.
        is_active: whether it may be used.
    """

    id: str
    sealed: bytes
    created_s: int
    is_active: bool = True


class User(NamedTuple):
    """A user.

    Attributes:
        name: as given.
        id: never reused.
        path: begins and ends with a slash.
        created_s: in seconds since 1970.
        tags: key → value.
        inline: name → inline policy document.
        attached: ARNs of managed policies.
        keys: access keys, at most two.
    """

    name: str
    id: str
    path: str
    created_s: int
    tags: Mapping[str, str] = {}
    inline: Mapping[str, str] = {}
    attached: tuple[str, ...] = ()
    keys: tuple[Key, ...] = ()


class Group(NamedTuple):
    """A group. Its members have its policies. For attributes that are not described see `User`."""

    name: str
    id: str
    path: str
    created_s: int
    inline: Mapping[str, str] = {}
    attached: tuple[str, ...] = ()
    members: tuple[str, ...] = ()
    """Ids of the users in the group."""


class Role(NamedTuple):
    """A role. Callers whom its trust policy allows may assume it. See `User` for other attributes.

    Attributes:
        trust: the policy that says who may assume it.
        description: for people.
        duration_s_max: longest duration of its sessions.
    """

    name: str
    id: str
    path: str
    created_s: int
    trust: str
    description: str
    duration_s_max: int
    tags: Mapping[str, str] = {}
    inline: Mapping[str, str] = {}
    attached: tuple[str, ...] = ()


class PolicyVersion(NamedTuple):
    """A version of a managed policy."""

    number: int
    text: str
    created_s: int


class ManagedPolicy(NamedTuple):
    """A managed policy, which can be attached to users, groups and roles.

    Attributes:
        name: as given.
        id: never reused.
        path: begins and ends with a slash.
        created_s: in seconds since 1970.
        updated_s: when its versions last changed.
        description: for people.
        tags: key → value.
        versions: oldest first.
        default: number of the version in force.
        last: the highest version number ever used.
    """

    name: str
    id: str
    path: str
    created_s: int
    updated_s: int
    description: str
    tags: Mapping[str, str]
    versions: tuple[PolicyVersion, ...]
    default: int
    last: int

    @property
    def text(self) -> str:
        """The document of the version in force."""
        return next(one.text for one in self.versions if one.number == self.default)


class OidcProvider(NamedTuple):
    """An account's registration of an OpenID Connect provider.

    Attributes:
        name: the issuer's URL without its scheme.
        created_s: in seconds since 1970.
        client_ids: the audiences that the account accepts.
        thumbprints: kept for clients. TLS is verified with the administrator's authorities.
        tags: key → value.
    """

    name: str
    created_s: int
    client_ids: tuple[str, ...]
    thumbprints: tuple[str, ...]
    tags: Mapping[str, str]


class InstanceProfile(NamedTuple):
    """Gives a role to EC2's instances. See `User` for other attributes.

    Attributes:
        role: the role's name in lower case; empty if it has none.
    """

    name: str
    id: str
    path: str
    created_s: int
    tags: Mapping[str, str]
    role: str = ""


Bearer: TypeAlias = User | Group | Role
"""Entities that can have policies."""


@dataclass(slots=True, eq=False)
class Directory:
    """All IAM data of one account.

    Attributes:
        users: name in lower case → user. The other attributes have keys of the same form.
        groups: the groups.
        roles: the roles.
        policies: the managed policies.
        fixed_keys: access keys created through IAM for users in the file of users.
        oidc_providers: the OpenID Connect providers.
        instance_profiles: the instance profiles.
    """

    users: dict[str, User] = field(default_factory=dict)
    groups: dict[str, Group] = field(default_factory=dict)
    roles: dict[str, Role] = field(default_factory=dict)
    policies: dict[str, ManagedPolicy] = field(default_factory=dict)
    fixed_keys: dict[str, tuple[Key, ...]] = field(default_factory=dict)
    oidc_providers: dict[str, OidcProvider] = field(default_factory=dict)
    instance_profiles: dict[str, InstanceProfile] = field(default_factory=dict)

    def copy(self) -> Directory:
        """Return a copy that can be changed without changing this directory."""
        return replace(
            self,
            users=dict(self.users),
            groups=dict(self.groups),
            roles=dict(self.roles),
            policies=dict(self.policies),
            fixed_keys=dict(self.fixed_keys),
            oidc_providers=dict(self.oidc_providers),
            instance_profiles=dict(self.instance_profiles),
        )

    def only_adds_credentials_to(self, before: Directory) -> bool:
        """Tell whether it has new users, roles or keys, and is otherwise like an earlier version.

        Such a change leaves the rights of all earlier keys and sessions as they were.
        """
        old_keys = {key.id for _, key in before.held_keys()}

        def old(keys: tuple[Key, ...]) -> tuple[Key, ...]:
            return tuple(key for key in keys if key.id in old_keys)

        reduced = replace(
            self,
            users={
                name: user._replace(keys=old(user.keys))
                for name, user in self.users.items()
                if name in before.users or name in before.fixed_keys
            },
            roles={name: role for name, role in self.roles.items() if name in before.roles},
            fixed_keys={
                name: old(keys)
                for name, keys in self.fixed_keys.items()
                if name in before.fixed_keys
            },
        )
        return reduced._content() == before._content() != self._content()

    def _content(self) -> list[object]:
        return [getattr(self, attribute.name) for attribute in fields(self)]

    def bearers(self) -> list[Bearer]:
        """Return all entities that can have policies."""
        return [*self.users.values(), *self.groups.values(), *self.roles.values()]

    def held_keys(self) -> Iterator[tuple[str, Key]]:
        """Yield all access keys, each after its owner's name in lower case."""
        held = {name: user.keys for name, user in self.users.items()}
        for name, keys in (*held.items(), *self.fixed_keys.items()):
            yield from ((name, key) for key in keys)

    def profiles_of(self, role: Role) -> list[InstanceProfile]:
        """Return the instance profiles that have a role."""
        profiles = self.instance_profiles.values()
        return [profile for profile in profiles if profile.role == role.name.lower()]

    def groups_of(self, user: User) -> list[Group]:
        """Return a user's groups, sorted by name."""
        return [group for _, group in sorted(self.groups.items()) if user.id in group.members]
