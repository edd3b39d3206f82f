"""What groups, policies and rules share: quotas, `shared`, and the routers that they concern."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from sqlalchemy import ColumnElement, or_, select

from atoll.json_types import Json
from net import model
from net.errors import (
    FirewallGroupNotFound,
    FirewallPolicyNotFound,
    FirewallRuleNotFound,
    FirewallSharing,
)
from net.service.resource import Kind
from net.service.transaction import Transaction

POLICY_COLUMNS = {way: f"{way}_firewall_policy_id" for way in ("ingress", "egress")}


@dataclass(frozen=True, slots=True)
class Part(Kind):
    """A group, policy or rule. Administrators can share one with all projects."""

    def seen(self, tx: Transaction) -> ColumnElement[bool]:
        """Return the condition of what the caller sees."""
        return Kind.seen(self, tx) | self.table.c.shared

    def create(self, tx: Transaction, ref: Json) -> Json:
        """Keep a new one, if the project may have it."""
        tx.reserve(f"create_{self.table.name}", {}, ref, "shared")
        tx.check_quota(self.table.name, self.table, ref["project_id"])
        return Kind.create(self, tx, ref)

    def change(self, tx: Transaction, old: Json, new: Json) -> Json:
        """Change attributes and return the result."""
        tx.reserve(f"update_{self.table.name}", old, new, "shared")
        return Kind.change(self, tx, old, new)

    def check_shared(self, row: Json, user: Json) -> None:
        """See that a policy may use this rule, or a group this policy."""
        is_public = self is RULES and user["shared"]
        if not row["shared"] and (is_public or user["project_id"] != row["project_id"]):
            raise FirewallSharing(self.name, row["id"], user["id"])


GROUPS = Part("firewall group", model.firewall_groups, lost=FirewallGroupNotFound)
POLICIES = Part("firewall policy", model.firewall_policies, lost=FirewallPolicyNotFound)
RULES = Part("firewall rule", model.firewall_rules, lost=FirewallRuleNotFound)


def groups_with(tx: Transaction, policy_ids: Collection[str]) -> list[Json]:
    """Return the groups that apply one of some policies."""
    ways = (GROUPS.table.c[name].in_(policy_ids) for name in POLICY_COLUMNS.values())
    return tx.where(GROUPS.table, or_(*ways))


def touch(tx: Transaction, *groups: Json) -> None:
    """Have hosts look again at the routers that some groups guard."""
    guarded = model.firewall_ports
    routers = select(model.ports.c.device_id).join(guarded)
    is_meant = guarded.c.group_id.in_([one["id"] for one in groups])
    tx.touch("router", *tx.column(routers.where(is_meant)))
