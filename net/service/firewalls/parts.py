"""What groups, policies and rules share: quotas, `shared`, and the routers that they concern."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from sqlalchemy import ColumnElement, or_, select

from net import model
from net.errors import (
    FirewallGroupNotFound,
    FirewallPolicyNotFound,
    FirewallRuleNotFound,
    FirewallSharing,
)
from net.service.kinds import Kind
from net.service.work import Ref, Work

POLICY_COLUMNS = {way: f"{way}_firewall_policy_id" for way in ("ingress", "egress")}


@dataclass(frozen=True, slots=True)
class Part(Kind):
    """A group, policy or rule. Administrators can share one with all projects."""

    def seen(self, work: Work) -> ColumnElement[bool]:
        """Return the condition of what the caller sees."""
        return Kind.seen(self, work) | self.table.c.shared

    def create(self, work: Work, ref: Ref) -> Ref:
        """Keep a new one, if the project may have it."""
        work.reserve(f"create_{self.table.name}", {}, ref, "shared")
        work.check_quota(self.table.name, self.table, ref["project_id"])
        return Kind.create(self, work, ref)

    def change(self, work: Work, old: Ref, new: Ref) -> Ref:
        """Change attributes and return the result."""
        work.reserve(f"update_{self.table.name}", old, new, "shared")
        return Kind.change(self, work, old, new)

    def check_shared(self, row: Ref, user: Ref) -> None:
        """See that a policy may use this rule, or a group this policy."""
        is_public = self is RULES and user["shared"]
        if not row["shared"] and (is_public or user["project_id"] != row["project_id"]):
            raise FirewallSharing(self.name, row["id"], user["id"])


GROUPS = Part("firewall group", model.firewall_groups, lost=FirewallGroupNotFound)
POLICIES = Part("firewall policy", model.firewall_policies, lost=FirewallPolicyNotFound)
RULES = Part("firewall rule", model.firewall_rules, lost=FirewallRuleNotFound)


def groups_with(work: Work, policy_ids: Collection[str]) -> list[Ref]:
    """Return the groups that apply one of some policies."""
    ways = (GROUPS.table.c[name].in_(policy_ids) for name in POLICY_COLUMNS.values())
    return work.where(GROUPS.table, or_(*ways))


def touch(work: Work, *groups: Ref) -> None:
    """Have hosts look again at the routers that some groups guard."""
    guarded = model.firewall_ports
    routers = select(model.ports.c.device_id).join(guarded)
    is_meant = guarded.c.group_id.in_([one["id"] for one in groups])
    work.touch("router", *work.column(routers.where(is_meant)))
