"""Firewall policies: ordered lists of rules, in which the first match decides."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import delete, insert, select

from atoll.json_types import Json
from net import model
from net.errors import FirewallPolicyInUse, FirewallRuleElsewhere, FirewallRuleTwice, TooMany
from net.model.rows import FirewallPolicyRow, FirewallRuleRow
from net.protocol.networks import FIREWALL_RULES_MAX
from net.service.firewalls.parts import POLICIES, RULES, groups_with, touch
from net.service.transaction import Transaction

_ENTRIES = model.firewall_entries


def create(tx: Transaction, body: Json) -> FirewallPolicyRow:
    """Create a firewall policy."""
    row = POLICIES.create(tx, body)
    _set_rules(tx, row, body.get("firewall_rules") or [])
    return row


def change(tx: Transaction, row: FirewallPolicyRow, changes: Json) -> FirewallPolicyRow:
    """Update a firewall policy, and reset `audited` unless the request sets it."""
    row = POLICIES.change(tx, row, {"audited": False, **changes})
    _set_rules(tx, row, changes.get("firewall_rules", _rule_ids(tx, row)) or [])
    groups = groups_with(tx, [row["id"]])
    for group in groups:
        POLICIES.check_shared(row, group)
    touch(tx, *groups)
    return row


def remove(tx: Transaction, row: FirewallPolicyRow) -> None:
    """Delete a firewall policy that no group uses; its rules are kept."""
    if groups_with(tx, [row["id"]]):
        raise FirewallPolicyInUse(row["id"])
    POLICIES.remove(tx, row)


def insert_rule(tx: Transaction, row: FirewallPolicyRow, body: Json) -> Json:
    """Insert a rule into a firewall policy: before or after another, by default first."""
    ids, position = _rule_ids(tx, row), 0
    if body.get("insert_before"):
        position = _position(row, ids, body["insert_before"])
    elif body.get("insert_after"):
        position = _position(row, ids, body["insert_after"]) + 1
    ids.insert(position, body["firewall_rule_id"])
    return show(tx, [change(tx, row, {"firewall_rules": ids})])[0]


def remove_rule(tx: Transaction, row: FirewallPolicyRow, body: Json) -> Json:
    """Remove a rule from a firewall policy."""
    ids = _rule_ids(tx, row)
    del ids[_position(row, ids, body["firewall_rule_id"])]
    return show(tx, [change(tx, row, {"firewall_rules": ids})])[0]


def show(tx: Transaction, rows: Sequence[FirewallPolicyRow]) -> list[Json]:
    """Return policies as Neutron shows them."""
    return [
        view | {"firewall_rules": _rule_ids(tx, row)}
        for row, view in zip(rows, POLICIES.show(tx, rows), strict=True)
    ]


def rules_of(tx: Transaction, policy_id: str | None) -> list[FirewallRuleRow]:
    """Return the rules of a policy, in their order."""
    statement = select(RULES.table).join(_ENTRIES).filter_by(policy_id=policy_id)
    return tx.rows(statement.order_by(_ENTRIES.c.position), FirewallRuleRow)


def _rule_ids(tx: Transaction, row: FirewallPolicyRow) -> list[str]:
    return [one["id"] for one in rules_of(tx, row["id"])]


def _position(row: FirewallPolicyRow, ids: Sequence[str], rule_id: str) -> int:
    if rule_id not in ids:
        raise FirewallRuleElsewhere(rule_id, row["id"])
    return ids.index(rule_id)


def _set_rules(tx: Transaction, row: FirewallPolicyRow, ids: Sequence[str]) -> None:
    if len(ids) > FIREWALL_RULES_MAX:
        raise TooMany("firewall policy", FIREWALL_RULES_MAX, "rules")
    tx.execute(delete(_ENTRIES).filter_by(policy_id=row["id"]))
    for position, id_ in enumerate(ids):
        if ids.index(id_) != position:
            raise FirewallRuleTwice(id_, row["id"])
        RULES.check_shared(RULES.get_visible(tx, id_), row)
        entry = {"policy_id": row["id"], "position": position, "rule_id": id_}
        tx.execute(insert(_ENTRIES), [entry])
