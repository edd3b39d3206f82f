"""Translates security groups into nftables chains."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from net.agent.rules.table import IP, address_sets, chain, digest
from net.protocol.networks import ICMP, ICMP6, Group, Port, Rule


def chain_name(direction: str, port: Port) -> str:
    """Return the name of the chain that filters a port. Ports with the same groups share it."""
    return f"{direction}_{digest(' '.join(sorted(port.groups)))}"


def group_chains(ports: Iterable[Port], groups: Mapping[str, Group]) -> Iterator[str]:
    """Yield the sets and chains for ports that have port security.

    An ingress chain accepts. An egress chain returns, as the receiver's rules still apply. A packet
    that matches no rule is dropped.

    Args:
        groups: by id; a missing group allows nothing.
    """
    by_groups = {port.groups: port for port in ports}
    used = {id_ for ids in by_groups for id_ in ids}
    remote_groups = {
        rule.group for id_ in used if id_ in groups for rule in groups[id_].rules if rule.group
    }
    for id_ in sorted(remote_groups):
        yield address_sets(_members(id_), groups[id_].members if id_ in groups else ())
    done = set()
    for ids, port in sorted(by_groups.items()):
        rules = [rule for id_ in ids if id_ in groups for rule in groups[id_].rules]
        for direction, verdict in (("in", "accept"), ("out", "return")):
            if (name := chain_name(direction, port)) not in done:
                done.add(name)
                lines = {
                    f"{_match(rule)}{verdict}": None
                    for rule in rules
                    if rule.direction == direction
                }
                yield chain(name, *lines, "counter drop")


def _members(group: str) -> str:
    return f"members_{group.replace('-', '')}_"


def _match(rule: Rule) -> str:
    """Return the nftables match expression of a security group rule."""
    other = "saddr" if rule.direction == "in" else "daddr"
    ip = IP[rule.version]
    parts = [f"meta protocol {ip}"]
    if rule.remote is not None and rule.remote.prefixlen:
        parts.append(f"{ip} {other} {rule.remote}")
    if rule.group is not None:
        parts.append(f"{ip} {other} @{_members(rule.group)}{rule.version}")
    if rule.protocol is not None:
        parts.append(f"meta l4proto {rule.protocol}")
    if rule.first is not None and rule.protocol in (ICMP, ICMP6):
        parts.append(f"@th,0,8 {rule.first}")
        parts += [f"@th,8,8 {rule.last}"] if rule.last is not None else []
    elif rule.first is not None:
        is_one = rule.last in (None, rule.first)
        parts.append(f"th dport {rule.first}" + ("" if is_one else f"-{rule.last}"))
    return "".join(f"{part} " for part in parts)
