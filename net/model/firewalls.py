"""The tables of firewall groups."""

from __future__ import annotations

from sqlalchemy import Column, Integer, String, Table

from atoll.sql.columns import (
    flag,
    number,
    text,
)
from net.model.columns import METADATA, link, reference, standard

ENDS = ("source", "destination")

firewall_rules = Table(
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
firewall_policies = Table(
    "firewall_policy",
    METADATA,
    *standard(),
    flag("shared", default=False),
    flag("audited", default=False),
)
firewall_entries = Table(
    "firewall_entry",
    METADATA,
    reference("firewall_policy", name="policy_id", is_key=True),
    Column("position", Integer, primary_key=True),
    reference("firewall_rule", name="rule_id", dies_with=False),
)
"""The rules of policies, in their order."""
firewall_groups = Table(
    "firewall_group",
    METADATA,
    *standard(),
    flag("shared", default=False),
    flag("admin_state_up", default=True),
    link("ingress_firewall_policy_id"),
    link("egress_firewall_policy_id"),
)
firewall_ports = Table(
    "firewall_port",
    METADATA,
    reference("port", is_key=True),
    reference("firewall_group", name="group_id"),
)
