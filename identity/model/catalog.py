"""The catalog of services, which projects see which endpoints, and policies of services."""

from __future__ import annotations

from sqlalchemy import Boolean, Column, ForeignKey, String, Table, Text

from atoll.sql.columns import (
    json_value,
    text,
)
from identity.model.base import ID_LENGTH_MAX, METADATA, NAME_LENGTH_MAX, id_column, reference

regions = Table(
    "region",
    METADATA,
    Column("id", String(NAME_LENGTH_MAX), primary_key=True),
    Column("description", Text, nullable=False, default=""),
    Column("parent_region_id", String(NAME_LENGTH_MAX), ForeignKey("region.id")),
    json_value("extra", dict),
)

services = Table(
    "service",
    METADATA,
    id_column(),
    text("type"),
    Column("enabled", Boolean, nullable=False, default=True),
    json_value("extra", dict),
)

endpoints = Table(
    "endpoint",
    METADATA,
    id_column(),
    text("interface", 8),
    Column("region_id", String(NAME_LENGTH_MAX), ForeignKey("region.id"), index=True),
    reference("service_id", "service.id"),
    Column("url", Text, nullable=False),
    Column("enabled", Boolean, nullable=False, default=True),
    json_value("extra", dict),
)

published_endpoints = Table(
    "published_endpoint",
    METADATA,
    reference("endpoint_id", "endpoint.id", is_key=True),
    Column("url", Text, nullable=False),
)
"""Endpoint addresses that follow the configuration.

If an endpoint has a different address, an operator has changed it, so it stays as it is.
"""

endpoint_groups = Table(
    "endpoint_group",
    METADATA,
    id_column(),
    text("name"),
    Column("description", Text),
    json_value("filters", dict),
)

project_endpoints = Table(
    "project_endpoint",
    METADATA,
    reference("project_id", "project.id", is_key=True),
    reference("endpoint_id", "endpoint.id", is_key=True),
)

project_endpoint_groups = Table(
    "project_endpoint_group",
    METADATA,
    reference("project_id", "project.id", is_key=True),
    reference("endpoint_group_id", "endpoint_group.id", is_key=True),
)

policies = Table(
    "policy",
    METADATA,
    id_column(),
    text("type"),
    Column("blob", Text, nullable=False),
    json_value("extra", dict),
)

policy_associations = Table(
    "policy_association",
    METADATA,
    reference("policy_id", "policy.id"),
    Column("endpoint_id", String(ID_LENGTH_MAX), primary_key=True, default=""),
    Column("service_id", String(ID_LENGTH_MAX), primary_key=True, default=""),
    Column("region_id", String(NAME_LENGTH_MAX), primary_key=True, default=""),
)
"""Each endpoint, service, or service in a region has at most one policy."""
