"""QoS policies and their rules. A policy is accepted only where all its rules can be enforced."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sqlalchemy import select

from atoll.json_types import Json
from net import model
from net.errors import (
    QosDefaultExists,
    QosPolicyInUse,
    QosPolicyNotFound,
    QosRuleNotFound,
    QosRuleNotSupported,
    QosRulesConflict,
)
from net.model.rows import QosPolicyRow, QosRuleRow
from net.service.resource import ResourceType, group_by, pick
from net.service.transaction import Transaction

POLICIES = ResourceType(
    "QoS policy", model.qos_policies, not_found=QosPolicyNotFound, object_type="qos_policy"
)
RULES = ResourceType("QoS rule", model.qos_rules, not_found=QosRuleNotFound)
TYPES: Mapping[str, tuple[str, ...]] = {
    "bandwidth_limit": ("max_kbps", "max_burst_kbps", "direction"),
    "dscp_marking": ("dscp_mark",),
    "minimum_bandwidth": ("min_kbps", "direction"),
    "packet_rate_limit": ("max_kpps", "max_burst_kpps", "direction"),
    "minimum_packet_rate": ("min_kpps", "direction"),
}
"""Rule type → its attributes."""
UNSUPPORTED_TYPE = "minimum_packet_rate"
DSCP_MARKS = (0, *range(8, 41, 2), 44, 46, 48, 56)

_USERS = (
    (model.networks, "network", "id"),
    (model.ports, "network", "network_id"),
    (model.routers, "router", "id"),
    (model.floating_ips, "router", "router_id"),
)
"""For each resource with a policy: its table, and the kind and id column of its desired state."""


def create(tx: Transaction, body: Json) -> QosPolicyRow:
    """Create a QoS policy."""
    _check_default(tx, body)
    return POLICIES.create(tx, body)


def change(tx: Transaction, row: QosPolicyRow, changes: Json) -> QosPolicyRow:
    """Update a QoS policy."""
    _check_default(tx, row | changes)
    return POLICIES.change(tx, row, changes)


def remove(tx: Transaction, row: QosPolicyRow) -> None:
    """Delete a QoS policy that is not in use."""
    for table, _, _ in _USERS:
        for user in tx.where(table, qos_policy_id=row["id"]):
            raise QosPolicyInUse(row["id"], table.name, user["id"])
    POLICIES.delete(tx, row["id"])


def show(tx: Transaction, rows: Sequence[QosPolicyRow]) -> list[Json]:
    """Return policies as Neutron shows them, with their rules."""
    rule_rows = tx.where(RULES.table, RULES.table.c.qos_policy_id.in_([row["id"] for row in rows]))
    rules = group_by(show_rules(tx, rule_rows), "qos_policy_id")
    return [{**view, "rules": rules[view["id"]]} for view in POLICIES.show(tx, rows)]


def default_of(tx: Transaction, project_id: str) -> str | None:
    """Return the id of the QoS policy for a project's new networks, or None."""
    return next(
        (row["id"] for row in tx.where(POLICIES.table, project_id=project_id, is_default=True)),
        None,
    )


def check_usable(tx: Transaction, policy_id: str | None, network_id: str | None = None) -> None:
    """Check that a policy is visible and enforceable on a network, or else on a router."""
    if not policy_id:
        return
    POLICIES.get_visible(tx, policy_id)
    for rule in tx.where(RULES.table, qos_policy_id=policy_id):
        is_enforceable = rule["type"] != UNSUPPORTED_TYPE
        if rule["type"] == "minimum_bandwidth":  # needs a physical interface to reserve it on
            is_flat = tx.count(model.segments, network_id=network_id, network_type="flat") > 0
            is_enforceable = is_flat and rule["direction"] == "egress"
        if not is_enforceable:
            raise QosRuleNotSupported(rule["type"], policy_id)


def create_rule(tx: Transaction, body: Json) -> QosRuleRow:
    """Add a rule to a QoS policy."""
    return _apply(tx, RULES.create(tx, {"direction": "egress", **body}))


def change_rule(tx: Transaction, row: QosRuleRow, changes: Json) -> QosRuleRow:
    """Update a QoS rule."""
    return _apply(tx, RULES.change(tx, row, changes))


def remove_rule(tx: Transaction, row: QosRuleRow) -> None:
    """Delete a QoS rule."""
    RULES.delete(tx, row["id"])
    _apply(tx, row)


def show_rules(_tx: Transaction, rows: Sequence[QosRuleRow]) -> list[Json]:
    """Return rules as Neutron shows them."""
    return [pick(row, "id", "type", "qos_policy_id", *TYPES[row["type"]]) for row in rows]


def _apply(tx: Transaction, rule: QosRuleRow) -> QosRuleRow:
    """Resync the users of a rule's policy. Raise if the rule conflicts or cannot be enforced."""
    id_ = rule["qos_policy_id"]
    for other in tx.where(RULES.table, qos_policy_id=id_, direction=rule["direction"]):
        is_twin = other["type"] == rule["type"] and other["id"] != rule["id"]
        if is_twin or _exceeds(rule, other) or _exceeds(other, rule):
            raise QosRulesConflict(rule["type"], other["id"], id_)
    tx.revise(POLICIES.table, POLICIES.table.c.id == id_)
    for table, kind, column in _USERS:
        for user in set(tx.column(select(table.c[column]).filter_by(qos_policy_id=id_))):
            check_usable(tx, id_, user if kind == "network" else None)
            tx.touch(kind, user)
    return rule


def _exceeds(minimum: QosRuleRow, limit: QosRuleRow) -> bool:
    return (
        0 < limit["max_kbps"] < minimum["min_kbps"] or 0 < limit["max_kpps"] < minimum["min_kpps"]
    )


def _check_default(tx: Transaction, body: Json) -> None:
    if body.get("is_default") and default_of(tx, body["project_id"]) not in (None, body.get("id")):
        raise QosDefaultExists(body["project_id"])
