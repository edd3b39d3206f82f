"""The bodies that clients may send, with Keystone's limits. Unknown attributes are kept."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, model_validator

from atoll.booleans import WORDS_AND_YN, parse_boolean
from identity.defaults import NAME_LENGTH_MAX, SHORT_NAME_LENGTH_MAX


def _read_flag(value: object) -> object:
    """Convert the words for true and false that Keystone accepts."""
    parsed = parse_boolean(value, WORDS_AND_YN, empty=False) if isinstance(value, str) else None
    return value if parsed is None else parsed


def _left_out() -> Any:
    """Declare an optional attribute. It must not be null unless its type allows it."""
    return Field(default=None)


Flag = Annotated[bool, BeforeValidator(_read_flag)]
Name = Annotated[str, Field(min_length=1, max_length=NAME_LENGTH_MAX, pattern=r"\S")]
ShortName = Annotated[str, Field(min_length=1, max_length=SHORT_NAME_LENGTH_MAX, pattern=r"\S")]
Id = Annotated[str, Field(min_length=1, max_length=64, pattern=r"^[a-zA-Z0-9-]+$")]
RegionId = Annotated[str, Field(min_length=1, max_length=255)]
Text = Annotated[str, Field(max_length=65_535)]
ShortText = Annotated[str, Field(max_length=255)]
Tag = Annotated[str, Field(min_length=1, max_length=255, pattern=r"^[^,/]*$")]
Tags = Annotated[list[Tag], Field(max_length=80)]
Url = Annotated[str, Field(max_length=225, pattern=r"^[a-zA-Z0-9+.-]+:.+")]
Amount = Annotated[int, Field(ge=-1, le=2**31 - 1)]
Interface = Literal["admin", "internal", "public"]


class Resource(BaseModel):
    """Attributes of a resource. Unknown ones are stored with it."""

    model_config = ConfigDict(extra="allow", strict=True)


class Closed(BaseModel):
    """A body with these attributes and no others."""

    model_config = ConfigDict(extra="forbid", strict=True)


class _Changes(Resource):
    """Attributes to change; there must be at least one."""

    @model_validator(mode="after")
    def _is_not_empty(self) -> _Changes:
        if not self.model_fields_set:
            raise ValueError("must have at least one attribute")
        return self


class ProjectChanges(_Changes):
    """Changes of a project."""

    name: ShortName = _left_out()
    description: Text | None = None
    domain_id: Id | None = None
    parent_id: Id | None = None
    enabled: Flag = _left_out()
    is_domain: Flag = _left_out()
    tags: Tags = _left_out()
    options: dict[str, Any] = _left_out()


class NewProject(ProjectChanges):
    """A new project."""

    name: ShortName


class DomainChanges(_Changes):
    """Changes of a domain."""

    name: ShortName = _left_out()
    description: ShortText | None = None
    enabled: Flag = _left_out()
    tags: Tags = _left_out()
    options: dict[str, Any] = _left_out()


class NewDomain(DomainChanges):
    """A new domain."""

    name: ShortName
    explicit_domain_id: Id = _left_out()


class UserChanges(_Changes):
    """Changes of a user."""

    name: Name = _left_out()
    domain_id: Id | None = None
    default_project_id: str | None = None
    description: Text | None = None
    enabled: Flag = _left_out()
    password: str | None = None
    options: dict[str, Any] = _left_out()


class NewUser(UserChanges):
    """A new user."""

    name: Name


class NewPassword(Closed):
    """A password that a user chooses."""

    original_password: str
    password: str


class GroupChanges(_Changes):
    """Changes of a group."""

    name: Name = _left_out()
    domain_id: Id | None = None
    description: Text | None = None


class NewGroup(GroupChanges):
    """A new group."""

    name: Name


class RoleChanges(_Changes):
    """Changes of a role."""

    name: Name = _left_out()
    description: Text | None = None
    domain_id: Id | None = None
    options: dict[str, Any] = _left_out()


class NewRole(RoleChanges):
    """A new role."""

    name: Name


class NewRegion(Resource):
    """A new region."""

    id: Annotated[str, Field(max_length=255)] | None = None
    description: ShortText | None = None
    parent_region_id: RegionId | None = None


class RegionChanges(_Changes):
    """Changes of a region."""

    description: ShortText | None = None
    parent_region_id: RegionId | None = None


class ServiceChanges(_Changes):
    """Changes of a service."""

    type: Name = _left_out()
    name: Name = _left_out()
    description: Text | None = None
    enabled: bool = _left_out()


class NewService(ServiceChanges):
    """A new service."""

    type: Name


class EndpointChanges(_Changes):
    """Changes of an endpoint."""

    interface: Interface = _left_out()
    service_id: str = _left_out()
    region_id: str | None = None
    region: str | None = None
    url: Url = _left_out()
    enabled: bool = _left_out()


class NewEndpoint(EndpointChanges):
    """A new endpoint."""

    interface: Interface
    service_id: str
    url: Url


class Scoped(BaseModel):
    """The `auth.identity` object of a token request: the methods, and each one's credentials."""

    model_config = ConfigDict(extra="allow", strict=True)

    methods: Annotated[list[str], Field(max_length=16)]


class Auth(BaseModel):
    """The `auth` object of a token request: the credentials and the requested scope."""

    model_config = ConfigDict(extra="allow", strict=True)

    identity: Scoped
    scope: dict[str, Any] | str | None = None


class Login(BaseModel):
    """The request for a token."""

    auth: Auth


class NewCredential(Resource):
    """A new credential."""

    blob: Text
    type: Name
    user_id: str
    project_id: str | None = None


class CredentialChanges(_Changes):
    """Changes of a credential."""

    blob: Text = _left_out()
    type: Name = _left_out()
    user_id: str = _left_out()
    project_id: str | None = None


class PolicyChanges(_Changes):
    """Changes of a policy."""

    blob: Text = _left_out()
    type: ShortText = _left_out()


class NewPolicy(PolicyChanges):
    """A new policy."""

    blob: Text
    type: ShortText


class ConsumerChanges(Resource):
    """A consumer, or changes of one."""

    description: ShortText | None = None


class RoleName(Closed):
    """A role, by id or name."""

    id: Id = _left_out()
    name: Name = _left_out()


class NewTrust(Resource):
    """A new trust."""

    trustor_user_id: str
    trustee_user_id: str
    impersonation: bool
    project_id: str | None = None
    remaining_uses: Annotated[int, Field(ge=1)] | None = None
    expires_at: str | None = None
    allow_redelegation: bool | None = None
    redelegation_count: Annotated[int, Field(ge=0)] | None = None
    roles: list[RoleName] = _left_out()


class AccessRule(Resource):
    """One kind of request that an application credential may make."""

    id: Id = _left_out()
    service: Id = _left_out()
    method: Literal["DELETE", "GET", "HEAD", "PATCH", "POST", "PUT"] = _left_out()
    path: Annotated[str, Field(max_length=128, pattern=r"^/")] = _left_out()


class NewApplicationCredential(Closed):
    """A new application credential."""

    id: str = _left_out()
    name: Name
    secret: str | None = None
    description: Text | None = None
    expires_at: str | None = None
    project_id: str = _left_out()
    unrestricted: bool | None = None
    system: str | None = None
    roles: list[RoleName] = _left_out()
    access_rules: Annotated[list[AccessRule], Field(max_length=100)] = _left_out()


class NewKey(Closed):
    """A new access key."""

    tenant_id: str


class NewRegisteredLimit(Closed):
    """The default limit of a resource for every project."""

    service_id: str
    region_id: RegionId | None = None
    resource_name: Name
    default_limit: Amount
    description: ShortText | None = None


class RegisteredLimitChanges(Closed):
    """Changes of a registered limit."""

    service_id: str = _left_out()
    region_id: RegionId | None = None
    resource_name: Name = _left_out()
    default_limit: Amount = _left_out()
    description: ShortText | None = None


class NewLimit(Closed):
    """The limit of a resource for one project or domain."""

    project_id: Id | None = None
    domain_id: Id | None = None
    service_id: str
    region_id: RegionId | None = None
    resource_name: Name
    resource_limit: Amount
    description: ShortText | None = None


class LimitChanges(Closed):
    """Changes of a limit."""

    resource_limit: Amount = _left_out()
    description: ShortText | None = None


class EndpointFilters(Closed):
    """The attributes that all endpoints of a group have."""

    interface: Interface = _left_out()
    service_id: str = _left_out()
    region_id: str | None = None
    enabled: Flag = _left_out()


class EndpointGroupChanges(Closed):
    """Changes of an endpoint group."""

    name: Name = _left_out()
    description: Text | None = None
    filters: EndpointFilters = _left_out()


class NewEndpointGroup(EndpointGroupChanges):
    """A new endpoint group."""

    name: Name
    filters: EndpointFilters
