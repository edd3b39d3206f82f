"""The collections and request bodies of firewalls (FWaaS v2)."""

from __future__ import annotations

from typing import Annotated

from pydantic import BeforeValidator, Field

from atoll.web import Action
from net import model
from net.api import filters
from net.api.bodies import (
    Body,
    Changes,
    Id,
    IpVersion,
    ListOfIds,
    OptionalId,
    Owned,
    Unsupported,
    blank_as_null,
    lowered,
)
from net.api.collection import Collection
from net.api.extension_bodies import PortRange
from net.protocol.networks import FirewallAction
from net.service.firewalls import groups, parts, policies, rules


def _any_as_null(value: object) -> str | None:
    """Convert a value to lower-case text, or to None if it is a client's spelling of "any"."""
    return None if value in (None, "", "any", 0, "0") else str(value).lower()


_ANY = BeforeValidator(_any_as_null)
Ports = Annotated[PortRange | None, _ANY]
Prefix = Annotated[Annotated[str, Field(max_length=64)] | None, BeforeValidator(blank_as_null)]


class FirewallRuleChanges(Changes):
    """The attributes that can be updated on a firewall rule."""

    shared: bool = False
    enabled: bool = True
    action: Annotated[FirewallAction, BeforeValidator(lowered)] = "deny"
    ip_version: IpVersion = 4
    protocol: Annotated[Annotated[str, Field(max_length=40)] | None, _ANY] = None
    source_ip_address: Prefix = None
    destination_ip_address: Prefix = None
    source_port: Ports = None
    destination_port: Ports = None
    source_firewall_group_id: Unsupported = None
    destination_firewall_group_id: Unsupported = None


class NewFirewallRule(FirewallRuleChanges, Owned):
    """A new firewall rule."""

    firewall_policy_id: OptionalId = None


class FirewallPolicyChanges(Changes):
    """The attributes that can be updated on a firewall policy."""

    shared: bool = False
    audited: bool = False
    firewall_rules: list[Id] | None = None


class NewFirewallPolicy(FirewallPolicyChanges, Owned):
    """A new firewall policy."""


class FirewallEntry(Body):
    """A rule of a policy."""

    firewall_rule_id: Id


class NewFirewallEntry(FirewallEntry):
    """A rule to insert, and its position in the policy."""

    insert_before: OptionalId = None
    insert_after: OptionalId = None


class FirewallGroupChanges(Changes):
    """The attributes that can be updated on a firewall group."""

    shared: bool = False
    admin_state_up: bool = True
    ingress_firewall_policy_id: OptionalId = None
    egress_firewall_policy_id: OptionalId = None
    ports: ListOfIds | None = None


class NewFirewallGroup(FirewallGroupChanges, Owned):
    """A new firewall group."""


_ENTRIES, _GUARDED = model.firewall_entries.c, model.firewall_ports.c
COLLECTIONS = (
    Collection(
        name="firewall_rule",
        plural="firewall_rules",
        path="/v2.0/fwaas/firewall_rules",
        kind=parts.RULES,
        view=rules.show,
        new=NewFirewallRule,
        changes=FirewallRuleChanges,
        create=rules.create,
        change=rules.change,
        delete=rules.remove,
        narrow={
            "protocol": None,
            "action": None,
            "firewall_policy_id": filters.by_link(_ENTRIES.rule_id, _ENTRIES.policy_id),
        },
    ),
    Collection(
        name="firewall_policy",
        plural="firewall_policies",
        path="/v2.0/fwaas/firewall_policies",
        kind=parts.POLICIES,
        view=policies.show,
        new=NewFirewallPolicy,
        changes=FirewallPolicyChanges,
        create=policies.create,
        change=policies.change,
        delete=policies.remove,
        narrow={"firewall_rules": filters.by_link(_ENTRIES.policy_id, _ENTRIES.rule_id)},
        actions=[
            Action("insert_rule", policies.insert_rule, NewFirewallEntry),
            Action("remove_rule", policies.remove_rule, FirewallEntry),
        ],
    ),
    Collection(
        name="firewall_group",
        plural="firewall_groups",
        path="/v2.0/fwaas/firewall_groups",
        kind=parts.GROUPS,
        view=groups.show,
        new=NewFirewallGroup,
        changes=FirewallGroupChanges,
        create=groups.create,
        change=groups.change,
        delete=groups.remove,
        narrow={"status": None, "ports": filters.by_link(_GUARDED.group_id, _GUARDED.port_id)},
    ),
)
