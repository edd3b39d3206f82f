"""Firewall groups: a policy for each direction, on interfaces of routers."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from sqlalchemy import delete, insert

from net import model
from net.errors import FirewallGroupInUse, FirewallPortInUse, FirewallPortInvalid, TooMany
from net.service.firewalls import policies, rules
from net.service.firewalls.parts import GROUPS, POLICIES, POLICY_COLUMNS, touch
from net.service.kinds import grouped
from net.service.owners import INTERFACE
from net.service.ports import PORTS
from net.service.work import Ref, Work
from net.wanted import FIREWALLS_MAX, Firewall

_GUARDED = model.firewall_ports


def create(work: Work, ref: Ref) -> Ref:
    """Make a group."""
    return _apply(work, GROUPS.create(work, ref), ref)


def change(work: Work, row: Ref, changes: Ref) -> Ref:
    """Change a group."""
    touch(work, row)
    return _apply(work, GROUPS.change(work, row, changes), changes)


def remove(work: Work, row: Ref) -> None:
    """Delete a group that guards nothing."""
    if work.count(_GUARDED, group_id=row["id"]):
        raise FirewallGroupInUse(row["id"])
    GROUPS.remove(work, row)


def show(work: Work, rows: Sequence[Ref]) -> list[Ref]:
    """Return groups as Neutron shows them."""
    shown = GROUPS.show(work, rows)
    for one in shown:
        one["ports"] = sorted(at["port_id"] for at in work.where(_GUARDED, group_id=one["id"]))
        working = "ACTIVE" if one["admin_state_up"] else "DOWN"
        one["status"] = working if one["ports"] else "INACTIVE"
    return shown


def firewalls_of(work: Work, port_ids: Collection[str]) -> Iterator[Firewall]:
    """Yield what guards the interfaces of a router. A disabled group lets nothing through."""
    guarded = grouped(work.where(_GUARDED, _GUARDED.c.port_id.in_(port_ids)), "group_id")
    for id_, group in work.by_id(GROUPS.table, guarded).items():
        ingress, egress = (
            tuple(
                rules.parse(one)
                for one in policies.rules_of(work, group[column])
                if one["enabled"] and group["admin_state_up"]
            )
            for column in POLICY_COLUMNS.values()
        )
        legs = tuple(sorted(one["port_id"] for one in guarded[id_]))
        yield Firewall(id=id_, legs=legs, ingress=ingress, egress=egress)


def _apply(work: Work, row: Ref, changes: Ref) -> Ref:
    for policy_id in filter(None, map(changes.get, POLICY_COLUMNS.values())):
        POLICIES.check_shared(POLICIES.see(work, policy_id), row)
    if "ports" in changes:
        work.execute(delete(_GUARDED).filter_by(group_id=row["id"]))
        for port_id in dict.fromkeys(changes["ports"] or ()):
            _guard(work, row, PORTS.own(work, port_id))
    touch(work, row)
    return row


def _guard(work: Work, row: Ref, port: Ref) -> None:
    if port["device_owner"] != INTERFACE:
        raise FirewallPortInvalid(port["id"], "is no interface of a router")
    if port["project_id"] != row["project_id"]:
        raise FirewallPortInvalid(port["id"], "belongs to another project")
    if work.count(_GUARDED, port_id=port["id"]):
        raise FirewallPortInUse(port["id"])
    work.execute(insert(_GUARDED), [{"port_id": port["id"], "group_id": row["id"]}])
    beside = work.rows(_GUARDED.select().join(model.ports).filter_by(device_id=port["device_id"]))
    if len({one["group_id"] for one in beside}) > FIREWALLS_MAX:
        raise TooMany("router", FIREWALLS_MAX, "firewall groups")
