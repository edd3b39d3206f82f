"""The stored form of a directory: a magic, a version, and the entries' fields in msgpack."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeVar

import msgpack

from atoll.features import ReleaseFeature
from storage.model.features import INSTANCE_PROFILES, LARGE_POLICIES, OIDC
from storage.s3.iam.model import (
    Directory,
    Group,
    InstanceProfile,
    Key,
    ManagedPolicy,
    OidcProvider,
    PolicyVersion,
    Role,
    User,
)
from storage.s3.policy import POLICY_BYTES_MAX, normalized_size

MAGIC = b"ATIAM"
VERSION = 4
"""Version 3 has no instance profiles, 2 no OpenID Connect providers, and 1 no access keys for users
in the file of users.

A directory is written in the lowest version from 2 on that holds it, for nodes of older releases.
"""
_ESCAPE_BYTES_MAX = 12
"""The size of a character in JSON that has only ASCII."""

T = TypeVar("T", User, Group, Role, ManagedPolicy, OidcProvider, InstanceProfile)


class DirectoryFormatError(Exception):
    """The stored bytes are not a directory that this program can read."""


def features_of(directory: Directory) -> set[ReleaseFeature]:
    """Return the features that a node needs to read a directory's stored form."""
    parts = {OIDC: directory.oidc_providers, INSTANCE_PROFILES: directory.instance_profiles}
    features = {feature for feature, entries in parts.items() if entries}
    texts = (version.text for policy in directory.policies.values() for version in policy.versions)
    if any(map(_is_large, texts)):
        features.add(LARGE_POLICIES)
    return features


def _is_large(text: str) -> bool:
    """Return whether 0.4.0 would refuse a policy's size. Short ones are not parsed for that."""
    return (
        len(text) > POLICY_BYTES_MAX // _ESCAPE_BYTES_MAX
        and normalized_size(text) > POLICY_BYTES_MAX
    )


def encode(directory: Directory) -> bytes:
    """Return a directory's stored form. Equal directories have equal stored forms."""
    parts = (directory.users, directory.groups, directory.roles, directory.policies)
    fields = [[entry for _, entry in sorted(part.items())] for part in parts]
    providers = [entry for _, entry in sorted(directory.oidc_providers.items())]
    profiles = [entry for _, entry in sorted(directory.instance_profiles.items())]
    version = VERSION if profiles else 3 if providers else 2
    more = (providers, profiles)[: version - 2]
    packed: bytes = msgpack.packb([*fields, sorted(directory.fixed_keys.items()), *more])
    return MAGIC + bytes([version]) + packed


def decode(data: bytes) -> Directory:
    """Return the directory in a stored form.

    Raises:
        DirectoryFormatError: it is not a directory, or has a later version.
    """
    start = len(MAGIC)
    if data[:start] != MAGIC or data[start : start + 1] not in (b"\x01", b"\x02", b"\x03", b"\x04"):
        raise DirectoryFormatError(f"not a directory of version {VERSION} or before")
    users, groups, roles, policies, *more = msgpack.unpackb(data[start + 1 :], use_list=False)
    return Directory(
        _by_name(users, _user),
        _by_name(groups, lambda fields: Group(*fields)),
        _by_name(roles, lambda fields: Role(*fields)),
        _by_name(policies, _policy),
        {name: _keys(keys) for name, keys in (more[0] if more else ())},
        _by_name(more[1] if len(more) > 1 else (), lambda fields: OidcProvider(*fields)),
        _by_name(more[2] if len(more) > 2 else (), lambda fields: InstanceProfile(*fields)),
    )


def _by_name(entries: Iterable[Any], read: Callable[[Any], T]) -> dict[str, T]:
    return {entry.name.lower(): entry for entry in map(read, entries)}


def _user(fields: Any) -> User:
    user = User(*fields)
    return user._replace(keys=_keys(user.keys))


def _keys(entries: Iterable[Any]) -> tuple[Key, ...]:
    return tuple(Key(*one) for one in entries)


def _policy(fields: Any) -> ManagedPolicy:
    policy = ManagedPolicy(*fields)
    return policy._replace(versions=tuple(PolicyVersion(*one) for one in policy.versions))
