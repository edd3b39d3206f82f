"""Firewall policies: lists of rules, of which the first that matches decides."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import delete, insert, select

from net import model
from net.errors import FirewallPolicyInUse, FirewallRuleElsewhere, FirewallRuleTwice, TooMany
from net.service.firewalls.parts import POLICIES, RULES, groups_with, touch
from net.service.work import Ref, Work
from net.wanted import FIREWALL_RULES_MAX

_ENTRIES = model.firewall_entries


def create(work: Work, ref: Ref) -> Ref:
    """Make a policy."""
    row = POLICIES.create(work, ref)
    _set_rules(work, row, ref.get("firewall_rules") or [])
    return row


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a policy; it no longer counts as audited, unless the change says so."""
    row = POLICIES.change(work, row, {"audited": False, **changes})
    _set_rules(work, row, changes.get("firewall_rules", _rule_ids(work, row)) or [])
    groups = groups_with(work, [row["id"]])
    for group in groups:
        POLICIES.check_shared(row, group)
    touch(work, *groups)
    return row


def remove(work: Work, row: Ref) -> None:
    """Delete a policy that no group applies; its rules stay."""
    if groups_with(work, [row["id"]]):
        raise FirewallPolicyInUse(row["id"])
    POLICIES.remove(work, row)


def insert_rule(work: Work, row: Ref, ref: Ref) -> Ref:
    """Put a rule into a policy: before another, after another, or else first."""
    ids, position = _rule_ids(work, row), 0
    if ref.get("insert_before"):
        position = _position(row, ids, ref["insert_before"])
    elif ref.get("insert_after"):
        position = _position(row, ids, ref["insert_after"]) + 1
    ids.insert(position, ref["firewall_rule_id"])
    return show(work, [change(work, row, {"firewall_rules": ids})])[0]


def remove_rule(work: Work, row: Ref, ref: Ref) -> Ref:
    """Take a rule out of a policy."""
    ids = _rule_ids(work, row)
    del ids[_position(row, ids, ref["firewall_rule_id"])]
    return show(work, [change(work, row, {"firewall_rules": ids})])[0]


def show(work: Work, rows: Sequence[Ref]) -> list[Ref]:
    """Return policies as Neutron shows them."""
    return [one | {"firewall_rules": _rule_ids(work, one)} for one in POLICIES.show(work, rows)]


def rules_of(work: Work, policy_id: str | None) -> list[Ref]:
    """Return the rules of a policy, in their order."""
    statement = select(RULES.table).join(_ENTRIES).filter_by(policy_id=policy_id)
    return work.rows(statement.order_by(_ENTRIES.c.position))


def _rule_ids(work: Work, row: Ref) -> list[str]:
    return [one["id"] for one in rules_of(work, row["id"])]


def _position(row: Ref, ids: Sequence[str], rule_id: str) -> int:
    if rule_id not in ids:
        raise FirewallRuleElsewhere(rule_id, row["id"])
    return ids.index(rule_id)


def _set_rules(work: Work, row: Ref, ids: Sequence[str]) -> None:
    if len(ids) > FIREWALL_RULES_MAX:
        raise TooMany("firewall policy", FIREWALL_RULES_MAX, "rules")
    work.execute(delete(_ENTRIES).filter_by(policy_id=row["id"]))
    for position, id_ in enumerate(ids):
        if ids.index(id_) != position:
            raise FirewallRuleTwice(id_, row["id"])
        RULES.check_shared(RULES.see(work, id_), row)
        entry = {"policy_id": row["id"], "position": position, "rule_id": id_}
        work.execute(insert(_ENTRIES), [entry])
