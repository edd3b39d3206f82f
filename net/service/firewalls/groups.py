"""Firewall groups, which apply an ingress and an egress policy to router interfaces."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from sqlalchemy import delete, insert

from atoll.json_types import Json
from net import model
from net.errors import FirewallGroupInUse, FirewallPortInUse, FirewallPortInvalid, TooMany
from net.model.rows import FirewallGroupRow, PortRow
from net.protocol.networks import FIREWALLS_MAX, Firewall
from net.service.firewalls import policies, rules
from net.service.firewalls.parts import GROUPS, POLICIES, POLICY_COLUMNS, touch
from net.service.owners import INTERFACE
from net.service.ports import PORTS
from net.service.resource import group_by
from net.service.transaction import Transaction

_GROUP_PORTS = model.firewall_ports


def create(tx: Transaction, body: Json) -> FirewallGroupRow:
    """Create a firewall group."""
    return _apply(tx, GROUPS.create(tx, body), body)


def change(tx: Transaction, row: FirewallGroupRow, changes: Json) -> FirewallGroupRow:
    """Update a firewall group."""
    touch(tx, row)
    return _apply(tx, GROUPS.change(tx, row, changes), changes)


def remove(tx: Transaction, row: FirewallGroupRow) -> None:
    """Delete a firewall group that has no ports."""
    if tx.count(_GROUP_PORTS, group_id=row["id"]):
        raise FirewallGroupInUse(row["id"])
    GROUPS.remove(tx, row)


def show(tx: Transaction, rows: Sequence[FirewallGroupRow]) -> list[Json]:
    """Return groups as Neutron shows them."""
    views = GROUPS.show(tx, rows)
    for view in views:
        view["ports"] = sorted(
            link["port_id"] for link in tx.where(_GROUP_PORTS, group_id=view["id"])
        )
        working = "ACTIVE" if view["admin_state_up"] else "DOWN"
        view["status"] = working if view["ports"] else "INACTIVE"
    return views


def firewalls_of(tx: Transaction, port_ids: Collection[str]) -> Iterator[Firewall]:
    """Yield the desired firewalls of router interfaces. A disabled group drops everything."""
    guarded = group_by(tx.where(_GROUP_PORTS, _GROUP_PORTS.c.port_id.in_(port_ids)), "group_id")
    for id_, group in tx.by_id(GROUPS.table, guarded).items():
        ingress, egress = (
            tuple(
                rules.parse(rule)
                for rule in policies.rules_of(tx, policy_id)
                if rule["enabled"] and group["admin_state_up"]
            )
            for policy_id in (
                group["ingress_firewall_policy_id"],
                group["egress_firewall_policy_id"],
            )
        )
        legs = tuple(sorted(one["port_id"] for one in guarded[id_]))
        yield Firewall(id=id_, legs=legs, ingress=ingress, egress=egress)


def _apply(tx: Transaction, row: FirewallGroupRow, changes: Json) -> FirewallGroupRow:
    for policy_id in filter(None, map(changes.get, POLICY_COLUMNS.values())):
        POLICIES.check_shared(POLICIES.get_visible(tx, policy_id), row)
    if "ports" in changes:
        tx.execute(delete(_GROUP_PORTS).filter_by(group_id=row["id"]))
        for port_id in dict.fromkeys(changes["ports"] or ()):
            _add_port(tx, row, PORTS.get_owned(tx, port_id))
    touch(tx, row)
    return row


def _add_port(tx: Transaction, row: FirewallGroupRow, port: PortRow) -> None:
    if port["device_owner"] != INTERFACE:
        raise FirewallPortInvalid(port["id"], "is not a router interface")
    if port["project_id"] != row["project_id"]:
        raise FirewallPortInvalid(port["id"], "belongs to another project")
    if tx.count(_GROUP_PORTS, port_id=port["id"]):
        raise FirewallPortInUse(port["id"])
    tx.execute(insert(_GROUP_PORTS), [{"port_id": port["id"], "group_id": row["id"]}])
    beside = tx.rows(_GROUP_PORTS.select().join(model.ports).filter_by(device_id=port["device_id"]))
    if len({one["group_id"] for one in beside}) > FIREWALLS_MAX:
        raise TooMany("router", FIREWALLS_MAX, "firewall groups")
