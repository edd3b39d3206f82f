"""The kinds of resources that are stored as rows of a table."""

from __future__ import annotations

from typing import Final

from identity.model import catalog, delegation, people
from identity.roster.entries import Kind as Letter
from identity.service.transaction import Kind

PROJECTS: Final = Kind(
    "project", people.projects, roster=Letter.PROJECT, unset=("domain_id", "parent_id")
)
"""Projects, including domains, which `identity.service.domains` shows separately."""
ROLES: Final = Kind("role", people.roles, roster=Letter.ROLE, unset=("domain_id",))
REGIONS: Final = Kind("region", catalog.regions)
SERVICES: Final = Kind("service", catalog.services, roster=Letter.CATALOG, is_one_entry=True)
ENDPOINTS: Final = Kind("endpoint", catalog.endpoints, roster=Letter.CATALOG, is_one_entry=True)
ENDPOINT_GROUPS: Final = Kind("Endpoint Group", catalog.endpoint_groups)
POLICIES: Final = Kind("policy", catalog.policies)
CONSUMERS: Final = Kind("consumer", delegation.consumers)
REGISTERED_LIMITS: Final = Kind(
    "registered limit", delegation.registered_limits, unset=("region_id",)
)
LIMITS: Final = Kind("limit", delegation.limits)
