"""The resource types of firewall groups, policies and rules, with their quotas and sharing."""

from __future__ import annotations

from collections.abc import Collection

from sqlalchemy import ColumnElement, or_, select

from atoll.json_types import Json
from net import model
from net.errors import (
    FirewallGroupNotFound,
    FirewallPolicyNotFound,
    FirewallRuleNotFound,
    FirewallSharing,
)
from net.model.rows import FirewallGroupRow, ResourceRow, ResourceT
from net.service.resource import ResourceType
from net.service.transaction import Transaction

POLICY_COLUMNS = {way: f"{way}_firewall_policy_id" for way in ("ingress", "egress")}


class _Shareable(ResourceRow):
    shared: bool


class Part(ResourceType[ResourceT]):
    """A firewall resource type. Administrators can share its resources with all projects."""

    def visible(self, tx: Transaction) -> ColumnElement[bool]:
        """Return the SQL condition for the rows that the caller may see, including shared ones."""
        return super().visible(tx) | self.table.c.shared

    def create(self, tx: Transaction, body: Json) -> ResourceT:
        """Create a resource, within the project's quota. Only administrators may set `shared`."""
        tx.check_admin_fields(f"create_{self.table.name}", {}, body, "shared")
        tx.check_quota(self.table.name, self.table, body["project_id"])
        return super().create(tx, body)

    def change(self, tx: Transaction, old: ResourceT, new: Json) -> ResourceT:
        """Update a resource. Only administrators may change `shared`."""
        tx.check_admin_fields(f"update_{self.table.name}", old, new, "shared")
        return super().change(tx, old, new)

    def check_shared(self, row: _Shareable, user: _Shareable) -> None:
        """Check that sharing lets a firewall policy use a rule, or a group use a policy."""
        is_public = self.table.name == RULES.table.name and user["shared"]
        if not row["shared"] and (is_public or user["project_id"] != row["project_id"]):
            raise FirewallSharing(self.name, row["id"], user["id"])


GROUPS = Part("firewall group", model.firewall_groups, not_found=FirewallGroupNotFound)
POLICIES = Part("firewall policy", model.firewall_policies, not_found=FirewallPolicyNotFound)
RULES = Part("firewall rule", model.firewall_rules, not_found=FirewallRuleNotFound)


def groups_with(tx: Transaction, policy_ids: Collection[str]) -> list[FirewallGroupRow]:
    """Return the firewall groups that use any of the policies."""
    ways = (GROUPS.table.c[name].in_(policy_ids) for name in POLICY_COLUMNS.values())
    return tx.where(GROUPS.table, or_(*ways))


def touch(tx: Transaction, *groups: FirewallGroupRow) -> None:
    """Resync the routers that the firewall groups are applied to."""
    guarded = model.firewall_ports
    routers = select(model.ports.c.device_id).join(guarded)
    is_meant = guarded.c.group_id.in_([one["id"] for one in groups])
    tx.touch("router", *tx.column(routers.where(is_meant)))
