"""Rules of security groups as EC2 shows them.

It has two forms: rules with ids, one by one, and permissions, each of which may have many ranges
and groups. A range without limits is `0.0.0.0/0` here, and nothing at all in Neutron.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from atoll.json_types import Json
from compute.ec2.account import Account
from compute.ec2.ids import GROUP, RULE, Id
from compute.ec2.listing import Shown

ANY: Final = -1
EVERYWHERE: Final = {"IPv4": "0.0.0.0/0", "IPv6": "::/0"}
NAMED: Final = {"1": "icmp", "6": "tcp", "17": "udp", "58": "icmpv6"}
"""Protocols that EC2 shows by name."""


def permissions(account: Account, rules: Iterable[Json], direction: str) -> list[Mapping[str, Any]]:
    """Return the rules of one direction as permissions."""
    found: dict[tuple[object, ...], dict[str, Any]] = {}
    for rule in rules:
        if rule["direction"] == direction:
            about = _traffic(rule)
            new = {**about, "groups": [], "ipRanges": [], "ipv6Ranges": []}
            permission = found.setdefault(tuple(about.values()), new)
            name, place = _place(account, rule)
            if place not in permission[name]:  # Neutron has a group once for each version of IP
                permission[name].append(place)
    return list(found.values())


def _traffic(rule: Json) -> dict[str, Any]:
    """Return protocol and ports."""
    if rule["protocol"] is None:
        return {"ipProtocol": str(ANY)}
    name = NAMED.get(str(rule["protocol"]), str(rule["protocol"]))
    first, last = rule["port_range_min"], rule["port_range_max"]
    if name in ("icmp", "icmpv6"):
        first, last = (ANY if port is None else port for port in (first, last))
    elif first is None and name in ("tcp", "udp"):
        first, last = 0, 65_535
    return {"ipProtocol": name, "fromPort": first, "toPort": last}


def _place(account: Account, rule: Json) -> tuple[str, Mapping[str, Any]]:
    """Return the list of a permission that a rule belongs to, and its member there."""
    about = {"description": rule["description"]} if rule["description"] else {}
    if rule["remote_group_id"]:
        group_id = Id(GROUP, rule["remote_group_id"])
        return "groups", {"userId": account.id, "groupId": group_id, **about}
    cidr = rule["remote_ip_prefix"] or EVERYWHERE[rule["ethertype"]]
    if rule["ethertype"] == "IPv6":
        return "ipv6Ranges", {"cidrIpv6": cidr, **about}
    return "ipRanges", {"cidrIp": cidr, **about}


def show_rule(account: Account, rule: Json) -> Shown:
    """Return a rule by itself."""
    shown = {
        "securityGroupRuleId": Id(RULE, rule["id"]),
        "groupId": Id(GROUP, rule["security_group_id"]),
        "groupOwnerId": account.id,
        "isEgress": rule["direction"] == "egress",
        "fromPort": ANY,
        "toPort": ANY,
        **_traffic(rule),
        "description": rule["description"] or None,
        "tagSet": {},
    }
    if rule["remote_group_id"]:
        remote = {"groupId": Id(GROUP, rule["remote_group_id"]), "userId": account.id}
        return {**shown, "referencedGroupInfo": remote}
    name = "cidrIpv6" if rule["ethertype"] == "IPv6" else "cidrIpv4"
    return {**shown, name: rule["remote_ip_prefix"] or EVERYWHERE[rule["ethertype"]]}


def show_old_rule(account: Account, rule: Json) -> Shown:
    """Return a rule that is gone."""
    shown = dict(show_rule(account, rule))
    remote = shown.pop("referencedGroupInfo", None)
    kept = {name: shown[name] for name in shown if name not in ("groupOwnerId", "tagSet")}
    return {**kept, "referencedGroupId": remote["groupId"]} if remote else kept
