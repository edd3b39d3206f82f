"""The entries of the roster and their encoding.

An entry's key is the letter of its kind followed by its id. Its value is a msgpack list of its
fields. Only the control process writes. If `FORMAT_VERSION` differs, it writes the whole roster
again.
"""

from __future__ import annotations

from typing import ClassVar, NamedTuple, TypeAlias

import msgpack

from identity.rbac.roles import Grant

FORMAT_VERSION = 1
SECRETS_CONTEXT = "atoll 2026 identity secrets"
"""The purpose for which secrets of access keys are encrypted, here and in the tables."""


class UserEntry(NamedTuple):
    """A user.

    Attributes:
        is_enabled: whether the user may do anything.
        valid_from_s: older tokens of the user are invalid.
        group_ids: the user's groups.
        password_expires_s: when the password expires; None for never.
    """

    name: str
    domain_id: str
    is_enabled: bool
    valid_from_s: int = 0
    group_ids: tuple[str, ...] = ()
    password_expires_s: float | None = None


class ProjectEntry(NamedTuple):
    """A project or domain.

    Attributes:
        domain_id: empty for a domain.
        is_enabled: whether it is enabled itself; a disabled ancestor is not considered.
        ancestors: the targets above it, in the format of `identity.rbac.roles`.
    """

    name: str
    domain_id: str
    is_enabled: bool
    ancestors: tuple[str, ...] = ()


class RoleEntry(NamedTuple):
    """A role.

    Attributes:
        domain_id: the domain that it belongs to, if any. Such a role has no effect except for the
            roles that it implies.
        implied: ids of the roles that it implies directly.
    """

    name: str
    domain_id: str = ""
    implied: tuple[str, ...] = ()


class DelegationEntry(NamedTuple):
    """Rights that a user delegated, with a trust or an application credential.

    Attributes:
        owner_id: the user whose rights they are.
        bearer_id: the user who may use them.
        project_id: the project in which they hold.
        role_ids: the delegated roles; a role that the owner no longer has is ignored.
        expires_s: when it expires; 0 for never.
        is_impersonating: whether the bearer acts as the owner.
        name: the name of an application credential.
        is_restricted: whether its bearer may not create further ones.
        access_rules: (id, service, method, path) of the only permitted requests; empty if all
            requests are permitted.
    """

    owner_id: str
    bearer_id: str
    project_id: str
    role_ids: tuple[str, ...]
    expires_s: int
    is_impersonating: bool = True
    name: str = ""
    is_restricted: bool = True
    access_rules: tuple[tuple[str, str, str, str], ...] = ()


class KeyEntry(NamedTuple):
    """An EC2-style access key.

    Attributes:
        sealed_secret: the encrypted secret that signs requests.
        user_id: the user whose key it is.
        project_id: the project that it is for.
        delegation_id: the trust or application credential with which it was created, if any.
    """

    sealed_secret: bytes
    user_id: str
    project_id: str
    delegation_id: str = ""


class EndpointEntry(NamedTuple):
    """An endpoint; disabled ones are in no catalog.

    Attributes:
        interface: "public", "internal" or "admin".
        region_id: if it is in a region.
        url: the address, with placeholders such as `$(project_id)s`.
    """

    id: str
    interface: str
    region_id: str | None
    url: str


class ServiceEntry(NamedTuple):
    """A service.

    Attributes:
        type: such as "object-store".
        name: such as "swift".
        endpoints: its addresses.
    """

    id: str
    type: str
    name: str
    endpoints: tuple[EndpointEntry, ...]


class VisibleEndpoints(NamedTuple):
    """The only endpoints that a project sees: the listed ones, and those that match a filter.

    Attributes:
        endpoint_ids: the listed ones.
        filters: each filter consists of pairs (attribute, value) that must all match.
    """

    endpoint_ids: tuple[str, ...]
    filters: tuple[tuple[tuple[str, str], ...], ...]


class EntryKind:
    """The one-letter key prefixes of the roster's entry types."""

    USER: ClassVar = "u"
    PROJECT: ClassVar = "p"
    """Projects, including domains."""
    ROLE: ClassVar = "r"
    GRANTS: ClassVar = "g"
    """Grants of a user or group; the id is theirs."""
    DELEGATION: ClassVar = "d"
    KEY: ClassVar = "k"
    REVOCATION: ClassVar = "x"
    """A revocation, by audit id. Its value is when the last token that it revokes expires."""
    TOKEN_KEYS: ClassVar = "f"  # noqa: S105 - a letter
    """The keys of tokens: a single entry without an id."""
    CATALOG: ClassVar = "c"
    """All services: a single entry without an id."""
    SHOWN: ClassVar = "e"
    """The endpoints that a project sees, by project, unless it sees the whole catalog."""


Fields: TypeAlias = tuple[object, ...]
"""The fields of an entry. For kinds without a class they are `Grant`s or strings."""


def entry_key(kind: str, entry_id: str) -> bytes:
    """Return the key of an entry."""
    return (kind + entry_id).encode()


def pack_entry(fields: Fields) -> bytes:
    """Return the encoded fields of an entry."""
    data: bytes = msgpack.packb(fields)
    return data


def unpack_fields(data: bytes) -> Fields:
    """Return the fields of an entry."""
    fields: Fields = msgpack.unpackb(data, use_list=False)
    return fields


def unpack_catalog(data: bytes) -> tuple[ServiceEntry, ...]:
    """Return the services in the catalog's entry."""
    return tuple(
        ServiceEntry(service_id, kind, name, tuple(EndpointEntry(*one) for one in endpoints))
        for service_id, kind, name, endpoints in msgpack.unpackb(data, use_list=False)
    )


def unpack_grants(data: bytes) -> tuple[Grant, ...]:
    """Return the grants of a user or group."""
    grants: tuple[Grant, ...] = msgpack.unpackb(data, use_list=False)
    return grants
