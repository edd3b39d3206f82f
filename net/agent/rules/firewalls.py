"""Rules for firewall groups (FWaaS), which filter traffic at a router's interfaces.

Every packet is checked, replies against mirrored rules. So a change immediately stops the
connections that it forbids, and no others. The rules match private addresses.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from net.agent.rules.table import IP, chain, hook, named_map, named_set, table, without_table
from net.protocol.host_names import leg
from net.protocol.networks import FirewallRule, Router

_VERDICTS = {"allow": "return", "deny": "counter drop", "reject": "counter reject"}


def firewall_rules(router: Router) -> str:
    """Return the table for a router's firewall groups, or its deletion if there are none."""
    if not router.firewalls:
        return without_table("inet", "firewalls")
    names = [f'"{leg(id_)}"' for one in router.firewalls for id_ in one.legs]
    return table(
        "inet",
        "firewalls",
        *_policies(router, is_reply=False),
        *_policies(router, is_reply=True),
        named_set("turning", "type ifname . ifname", (f"{name} . {name}" for name in names)),
        chain("replies", "oifname vmap @reply_egress", "iifname vmap @reply_ingress"),
        chain(
            "passing",
            "iifname . oifname @turning accept",
            "ct state related accept",
            "ct status expected accept",
            "ct direction reply goto replies",
            "iifname vmap @egress",
            "oifname vmap @ingress",
            hook=hook("forward", "accept", "filter - 1"),
        ),
        chain("balancers", *_balancers(router), hook=hook("input", "accept", "filter - 1")),
    )


def _policies(router: Router, *, is_reply: bool) -> Iterator[str]:
    """Yield a chain for each group and direction, and maps from interfaces to these."""
    for direction in ("ingress", "egress"):
        name, jumps = f"reply_{direction}" if is_reply else direction, []
        for one in router.firewalls:
            yield _policy(f"{name}_{one.id}", one.rules(direction), is_reply=is_reply)
            jumps += [f'"{leg(id_)}" : jump {name}_{one.id}' for id_ in one.legs]
        yield named_map(name, "ifname : verdict", jumps)


def _policy(name: str, rules: Iterable[FirewallRule], *, is_reply: bool) -> str:
    lines = (" ".join(_rule(one, "ds" if is_reply else "sd")) for one in rules)
    return chain(name, *lines, "counter drop")


def _rule(rule: FirewallRule, sides: str) -> Iterator[str]:
    yield f"meta nfproto ipv{rule.version}"
    if rule.protocol is not None:
        yield f"meta l4proto {rule.protocol}"
    ends = ((rule.source, rule.source_ports), (rule.target, rule.target_ports))
    for side, (range_, ports) in zip(sides, ends, strict=True):
        if range_ is not None:
            yield f"{IP[rule.version]} {side}addr {range_}"
        if ports is not None:
            yield f"th {side}port {'-'.join(map(str, dict.fromkeys(ports)))}"
    yield _VERDICTS[rule.action]


def _balancers(router: Router) -> Iterator[str]:
    """Yield rules that treat a VIP as part of its subnet, although the router itself holds it."""
    yield "ct direction reply accept"
    for balancer in router.balancers:
        address = balancer.address
        for home in (one for one in router.legs if one.is_near(address)):
            is_crossing = f'{IP[address.version]} daddr {address} iifname != "{leg(home.id)}"'
            yield f"{is_crossing} iifname vmap @egress"
            if firewall := router.firewall_at(home.id):
                yield f"{is_crossing} jump ingress_{firewall.id}"
