"""The types of identity's resources, as service functions return them and the API shows them.

A record is a row with its `extra` column merged in, so it may have further attributes that a client
chose. An empty id column is None in the record.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NotRequired, TypeAlias, TypedDict, TypeVar, cast

from atoll.json_types import Json

AnyRecord: TypeAlias = Mapping[str, Any]
"""A record of any type. It has an `id`."""
RecordT = TypeVar("RecordT", bound=AnyRecord)


def with_extra(record: RecordT, extra: AnyRecord) -> RecordT:
    """Return a record with the further attributes that a client stored. Its own take precedence."""
    return cast(RecordT, {**extra, **record})


class Project(TypedDict):
    """A project, or a domain if `is_domain` is set. A domain has no parent and no domain."""

    id: str
    name: str
    domain_id: str | None
    parent_id: str | None
    is_domain: bool
    enabled: bool
    description: str
    tags: list[str]
    options: Json


class UserView(TypedDict):
    """A user, without passwords."""

    id: str
    name: str
    domain_id: str
    enabled: bool
    options: Mapping[str, Any]
    password_expires_at: str | None
    default_project_id: NotRequired[str]


class GroupView(TypedDict):
    """A group of users."""

    id: str
    name: str
    domain_id: str
    description: str


class Role(TypedDict):
    """A role. It is global unless it has a domain."""

    id: str
    name: str
    domain_id: str | None
    description: str | None
    options: Json


class Region(TypedDict):
    """A region of the catalog."""

    id: str
    description: str
    parent_region_id: str | None


class Service(TypedDict):
    """A service of the catalog."""

    id: str
    type: str
    enabled: bool
    name: NotRequired[str]


class Endpoint(TypedDict):
    """The URL of one interface of a service."""

    id: str
    interface: str
    region_id: str | None
    service_id: str
    url: str
    enabled: bool


class EndpointView(Endpoint):
    """An endpoint with the attribute `region`, which old clients expect."""

    region: str | None


class EndpointGroup(TypedDict):
    """The endpoints whose attributes equal those in `filters`."""

    id: str
    name: str
    description: str | None
    filters: Json


class Policy(TypedDict):
    """A policy document that another service stores here."""

    id: str
    type: str
    blob: str


class Consumer(TypedDict):
    """An OAuth 1 consumer."""

    id: str
    description: str | None
    sealed_secret: bytes


class RegisteredLimit(TypedDict):
    """The default limit of a resource, for all projects."""

    id: str
    service_id: str
    region_id: str | None
    resource_name: str
    default_limit: int
    description: str | None


class StoredLimit(TypedDict):
    """A project's or domain's own limit, as it is stored."""

    id: str
    registered_limit_id: str
    project_id: str
    resource_limit: int
    description: str | None


class Limit(TypedDict):
    """A project's or domain's own limit, with the resource of its registered limit."""

    id: str
    project_id: str | None
    domain_id: str | None
    resource_limit: int
    description: str | None
    service_id: str
    region_id: str | None
    resource_name: str


class Credential(TypedDict):
    """A user's credential, with its decrypted content in `blob`."""

    id: str
    type: str
    user_id: str
    project_id: str | None
    blob: str


class Trust(TypedDict):
    """A trust that is still valid."""

    id: str
    trustor_user_id: str
    trustee_user_id: str
    project_id: str | None
    impersonation: bool
    expires_at: str | None
    deleted_at: None
    remaining_uses: int | None
    redelegated_trust_id: str | None
    redelegation_count: int
    roles: list[Role]


class ApplicationCredential(TypedDict):
    """An application credential, without its secret."""

    id: str
    name: str
    description: str | None
    user_id: str
    project_id: str
    system: None
    expires_at: str | None
    unrestricted: bool
    roles: list[dict[str, str | None]]
    access_rules: NotRequired[list[dict[str, str]]]
