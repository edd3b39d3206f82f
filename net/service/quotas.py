"""The default quotas, and the table that counts against each."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from sqlalchemy import Table

from net import model

DEFAULTS: Mapping[str, int] = MappingProxyType(
    {
        "network": 100,
        "subnet": 100,
        "subnetpool": -1,
        "port": 500,
        "router": 10,
        "floatingip": 50,
        "security_group": 10,
        "security_group_rule": 100,
        "rbac_policy": 10,
        "trunk": -1,
        "address_group": 100,
        "address_scope": 100,
        "firewall_group": 10,
        "firewall_policy": 20,
        "firewall_rule": 100,
    }
)
"""Neutron's defaults; -1 means unlimited."""

TABLES: Mapping[str, Table] = MappingProxyType(
    {
        "network": model.networks,
        "subnet": model.subnets,
        "subnetpool": model.subnet_pools,
        "port": model.ports,
        "router": model.routers,
        "floatingip": model.floating_ips,
        "security_group": model.groups,
        "security_group_rule": model.rules,
        "rbac_policy": model.rbac_policies,
        "trunk": model.trunks,
        "address_group": model.address_groups,
        "address_scope": model.address_scopes,
        "firewall_group": model.firewall_groups,
        "firewall_policy": model.firewall_policies,
        "firewall_rule": model.firewall_rules,
    }
)
