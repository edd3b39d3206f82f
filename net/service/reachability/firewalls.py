"""Evaluates a router's firewall groups for a packet."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from net.model.rows import FirewallGroupRow
from net.protocol.networks import FirewallRule, Router
from net.service.firewalls.parts import GROUPS, POLICIES, POLICY_COLUMNS, RULES
from net.service.reachability import remedies, routing
from net.service.reachability.findings import CLIENT_PORTS, Obstacle, Packet, Remedy
from net.service.transaction import Transaction


def check(tx: Transaction, router: Router, entry_id: str, packet: Packet) -> None:
    """Raise `Obstacle` if a firewall stops a packet (after DNAT) entering at port `entry_id`."""
    for translated in [*_to_members(router, packet)] or [packet]:
        way = routing.route(router, translated.target)
        if way is None or way[0].id == entry_id:
            continue
        for direction, leg_id in (("egress", entry_id), ("ingress", way[0].id)):
            if firewall := router.firewall_at(leg_id):
                rule = next(
                    (it for it in firewall.rules(direction) if _matches(it, translated)), None
                )
                if rule is None or rule.action != "allow":
                    raise _obstacle(tx, GROUPS.get(tx, firewall.id), direction, rule, translated)


def _to_members(router: Router, packet: Packet) -> Iterator[Packet]:
    """Yield a packet as a UDP listener translates it for each member, as firewalls see it."""
    destination = packet.protocol, packet.target, packet.port
    for balancer in router.balancers:
        for listener in balancer.udp_listeners:
            if destination == ("udp", balancer.address, listener.port):
                for member in balancer.pool_of(listener).members:
                    yield replace(packet, target=member.address, port=member.port)


def _matches(rule: FirewallRule, packet: Packet) -> bool:
    """Return whether a rule matches a packet for every possible client port."""
    ports = (CLIENT_PORTS, (packet.port or 0, packet.port or 0))[:: -1 if packet.is_reply else 1]
    return (
        rule.version == packet.target.version
        and rule.protocol in (None, packet.protocol_number)
        and (rule.source is None or packet.source in rule.source)
        and (rule.target is None or packet.target in rule.target)
        and all(
            span is None or span[0] <= first <= last <= span[1]
            for span, (first, last) in zip(
                (rule.source_ports, rule.target_ports), ports, strict=True
            )
        )
    )


def _obstacle(
    tx: Transaction,
    group: FirewallGroupRow,
    direction: str,
    rule: FirewallRule | None,
    packet: Packet,
) -> Obstacle:
    if not tx.owns(group):
        return Obstacle("firewall", "firewall_group", group, f"stops {packet}")
    if not group["admin_state_up"]:
        remedy = remedies.enable_firewall(group)
        return Obstacle("firewall", "firewall_group", group, "is disabled", remedy)
    predicate = f"has no {direction} rule for {packet}"
    if rule:
        name = RULES.get(tx, rule.id)["name"] or rule.id
        predicate = f"stops {packet} by its {direction} rule {name}"
    policy = POLICIES.find(tx, str(group.get(POLICY_COLUMNS[direction]) or ""))
    remedy = (
        remedies.allow_first(policy, packet)
        if policy and not policy["shared"]
        else Remedy(f"Give the group an {direction} policy that allows {packet}.")
    )
    return Obstacle("firewall", "firewall_group", group, predicate, remedy)
