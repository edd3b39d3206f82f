"""The tables of firewall groups."""

from __future__ import annotations

from sqlalchemy import Column, Integer, String

from atoll.sql.columns import (
    flag,
    number,
    text,
)
from atoll.sql.typed_table import TypedTable
from net.model import rows
from net.model.columns import METADATA, link, reference, standard

ENDS = ("source", "destination")

firewall_rules = TypedTable[rows.FirewallRuleRow](
    "firewall_rule",
    METADATA,
    *standard(),
    flag("shared", default=False),
    flag("enabled", default=True),
    text("action", 8),
    number("ip_version", 4),
    Column("protocol", String(40)),
    *(Column(f"{end}_ip_address", String(64)) for end in ENDS),
    *(Column(f"{end}_port", String(11)) for end in ENDS),
)
firewall_policies = TypedTable[rows.FirewallPolicyRow](
    "firewall_policy",
    METADATA,
    *standard(),
    flag("shared", default=False),
    flag("audited", default=False),
)
firewall_entries = TypedTable[rows.FirewallEntryRow](
    "firewall_entry",
    METADATA,
    reference("firewall_policy", name="policy_id", is_key=True),
    Column("position", Integer, primary_key=True),
    reference("firewall_rule", name="rule_id", dies_with=False),
)
"""The rules of policies, in their order."""
firewall_groups = TypedTable[rows.FirewallGroupRow](
    "firewall_group",
    METADATA,
    *standard(),
    flag("shared", default=False),
    flag("admin_state_up", default=True),
    link("ingress_firewall_policy_id"),
    link("egress_firewall_policy_id"),
)
firewall_ports = TypedTable[rows.FirewallPortRow](
    "firewall_port",
    METADATA,
    reference("port", is_key=True),
    reference("firewall_group", name="group_id"),
)
