"""Firewall rules, which match connections and allow, deny or reject them."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.json_types import Json
from net import model
from net.errors import FirewallRuleInUse, InvalidInput
from net.model.rows import FirewallRuleRow
from net.protocol.networks import WITH_PORTS, FirewallRule
from net.service.firewalls.parts import POLICIES, RULES, groups_with, touch
from net.service.firewalls.policies import insert_rule
from net.service.groups import protocol_number
from net.service.ip import parse_range
from net.service.resource import group_by
from net.service.transaction import Transaction

_ENTRIES = model.firewall_entries


def create(tx: Transaction, body: Json) -> FirewallRuleRow:
    """Create a firewall rule; with `firewall_policy_id`, insert it first in that policy."""
    row = RULES.create(tx, {"action": "deny", **body})
    parse(row)
    if policy_id := body.get("firewall_policy_id"):
        insert_rule(tx, POLICIES.get_owned(tx, policy_id), {"firewall_rule_id": row["id"]})
    return row


def change(tx: Transaction, row: FirewallRuleRow, changes: Json) -> FirewallRuleRow:
    """Update a firewall rule, and reset `audited` on its policies."""
    row = RULES.change(tx, row, changes)
    parse(row)
    ids = [one["policy_id"] for one in tx.where(_ENTRIES, rule_id=row["id"])]
    for policy in tx.by_id(POLICIES.table, ids).values():
        RULES.check_shared(row, policy)
        POLICIES.change(tx, policy, {"audited": False})
    touch(tx, *groups_with(tx, ids))
    return row


def remove(tx: Transaction, row: FirewallRuleRow) -> None:
    """Delete a firewall rule that is in no policy."""
    if tx.count(_ENTRIES, rule_id=row["id"]):
        raise FirewallRuleInUse(row["id"])
    RULES.remove(tx, row)


def show(tx: Transaction, rows: Sequence[FirewallRuleRow]) -> list[Json]:
    """Return API views of firewall rules, each with its policies that the caller may see."""
    is_meant = _ENTRIES.c.rule_id.in_([row["id"] for row in rows])
    statement = _ENTRIES.select().join(POLICIES.table).where(is_meant, POLICIES.visible(tx))
    entries = group_by(tx.rows(statement), "rule_id")
    return [
        view | {"firewall_policy_id": sorted(one["policy_id"] for one in entries[view["id"]])}
        for view in RULES.show(tx, rows)
    ]


def parse(row: FirewallRuleRow) -> FirewallRule:
    """Convert a rule to its desired state; raise `InvalidInput` if its attributes conflict."""
    version = row["ip_version"]
    protocol = protocol_number(row["protocol"], f"IPv{version}")
    source, target = (
        parse_range(text, version) if text else None
        for text in (row["source_ip_address"], row["destination_ip_address"])
    )
    source_ports, target_ports = _span(row["source_port"]), _span(row["destination_port"])
    if (source_ports or target_ports) and protocol not in WITH_PORTS:
        raise InvalidInput("a port range requires a protocol with ports, such as tcp or udp")
    return FirewallRule(
        id=row["id"],
        action=row["action"],
        version=version,
        protocol=protocol,
        source=source,
        target=target,
        source_ports=source_ports,
        target_ports=target_ports,
    )


def _span(text: str | None) -> tuple[int, int] | None:
    if text is None:
        return None
    numbers = [int(one) for one in text.split(":")]
    if not 0 < numbers[0] <= numbers[-1] < 2**16:
        raise InvalidInput(f"'{text}' is not a port or an ascending port range within 1 to 65535")
    return numbers[0], numbers[-1]
