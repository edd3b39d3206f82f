"""The tables of networks. Columns are called as the APIs call the attributes, but for `ALIASES`."""

from atoll.sql import Schema
from net.model.balancing import balancers, l7policies, l7rules, listeners, members, monitors, pools
from net.model.columns import METADATA
from net.model.hosting import deliveries, gone_ports, hosts, progress
from net.model.resources import (
    address_groups,
    address_scopes,
    default_rules,
    fixed_ips,
    flavors,
    floating_ips,
    forwardings,
    groups,
    networks,
    port_groups,
    ports,
    qos_policies,
    qos_rules,
    rbac_policies,
    routers,
    rules,
    segments,
    subnet_pools,
    subnets,
    subports,
    tags,
    topologies,
    trunks,
)

__all__ = [
    "ALIASES",
    "SCHEMA",
    "address_groups",
    "address_scopes",
    "balancers",
    "default_rules",
    "deliveries",
    "fixed_ips",
    "flavors",
    "floating_ips",
    "forwardings",
    "gone_ports",
    "groups",
    "hosts",
    "l7policies",
    "l7rules",
    "listeners",
    "members",
    "monitors",
    "networks",
    "pools",
    "port_groups",
    "ports",
    "progress",
    "qos_policies",
    "qos_rules",
    "rbac_policies",
    "routers",
    "rules",
    "segments",
    "subnet_pools",
    "subnets",
    "subports",
    "tags",
    "topologies",
    "trunks",
]

SCHEMA = Schema("net", METADATA, "net.migrations")
ALIASES = {
    "is_external": "router:external",
    "host": "binding:host_id",
    "profile": "binding:profile",
    "vnic_type": "binding:vnic_type",
}
