"""The resource types that are stored as rows of a table."""

from __future__ import annotations

from typing import Final

from identity.model import catalog, delegation, people
from identity.roster.entries import EntryKind
from identity.service.records import (
    Consumer,
    Endpoint,
    EndpointGroup,
    Policy,
    Project,
    Region,
    RegisteredLimit,
    Role,
    Service,
    StoredLimit,
)
from identity.service.transaction import ResourceTable

PROJECTS: Final[ResourceTable[Project]] = ResourceTable(
    "project", people.projects, roster=EntryKind.PROJECT, unset=("domain_id", "parent_id")
)
"""Projects, including domains."""
ROLES: Final[ResourceTable[Role]] = ResourceTable(
    "role", people.roles, roster=EntryKind.ROLE, unset=("domain_id",)
)
REGIONS: Final[ResourceTable[Region]] = ResourceTable("region", catalog.regions)
SERVICES: Final[ResourceTable[Service]] = ResourceTable(
    "service", catalog.services, roster=EntryKind.CATALOG, is_one_entry=True
)
ENDPOINTS: Final[ResourceTable[Endpoint]] = ResourceTable(
    "endpoint", catalog.endpoints, roster=EntryKind.CATALOG, is_one_entry=True
)
ENDPOINT_GROUPS: Final[ResourceTable[EndpointGroup]] = ResourceTable(
    "Endpoint Group", catalog.endpoint_groups
)
POLICIES: Final[ResourceTable[Policy]] = ResourceTable("policy", catalog.policies)
CONSUMERS: Final[ResourceTable[Consumer]] = ResourceTable("consumer", delegation.consumers)
REGISTERED_LIMITS: Final[ResourceTable[RegisteredLimit]] = ResourceTable(
    "registered limit", delegation.registered_limits, unset=("region_id",)
)
LIMITS: Final[ResourceTable[StoredLimit]] = ResourceTable("limit", delegation.limits)
