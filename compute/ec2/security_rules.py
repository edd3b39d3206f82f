"""Rules of security groups: added, removed, and shown one by one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final

from pydantic import Field

from atoll.json_types import Json
from compute.ec2.account import Account, tag_set, tags_for
from compute.ec2.errors import Ec2Error, unsupported, wrong_value
from compute.ec2.forms import Asked, Form, Listed, Tagged, Text, Texts
from compute.ec2.ids import RULE
from compute.ec2.listing import Listing
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.rule_view import ANY, EVERYWHERE, NAMED, show_old_rule, show_rule
from compute.ec2.security_groups import find_group
from net.errors import RuleExists
from net.service import groups
from net.service.groups import GROUPS, ICMP, PROTOCOLS, RULES
from net.service.transaction import Transaction

_DISTINCT: Final = (
    *("direction", "ethertype", "protocol", "port_range_min", "port_range_max"),
    *("remote_ip_prefix", "remote_group_id"),
)

SECURITY_GROUP_RULES = Listing(
    id="securityGroupRuleId",
    kind=RULE,
    filters=("group-id", "is-egress", "ip-protocol"),
    others={"security-group-rule-id": "securityGroupRuleId"},
)


class IpRange(Form):
    """A range of IPv4 addresses."""

    cidr_ip: Text
    description: Text = ""


class Ipv6Range(Form):
    """A range of IPv6 addresses."""

    cidr_ipv6: Text
    description: Text = ""


class GroupPair(Form):
    """A security group whose members a rule is about."""

    group_id: Text = ""
    group_name: Text = ""
    user_id: Text = ""
    description: Text = ""


class IpPermission(Form):
    """What may pass, and from or to where."""

    ip_protocol: Text
    from_port: Annotated[int, Field(ge=ANY, le=65_535)] | None = None
    to_port: Annotated[int, Field(ge=ANY, le=65_535)] | None = None
    ip_ranges: Annotated[tuple[IpRange, ...], Field(max_length=100)] = ()
    ipv6_ranges: Annotated[tuple[Ipv6Range, ...], Field(max_length=100)] = ()
    groups: Annotated[tuple[GroupPair, ...], Field(max_length=100)] = ()


class _Rules(Asked):
    """Rules of a security group, as permissions or as a single one in short."""

    group_id: Text = ""
    group_name: Text = ""
    ip_permissions: Annotated[tuple[IpPermission, ...], Field(max_length=100)] = ()
    ip_protocol: Text | None = None
    from_port: Annotated[int, Field(ge=ANY, le=65_535)] | None = None
    to_port: Annotated[int, Field(ge=ANY, le=65_535)] | None = None
    cidr_ip: Text | None = None
    source_security_group_name: Text = ""

    def all_permissions(self) -> Iterator[IpPermission]:
        """Yield the permissions, whichever way they were written."""
        yield from self.ip_permissions
        if self.ip_protocol is not None or self.cidr_ip is not None:
            ranges = [] if self.cidr_ip is None else [{"CidrIp": self.cidr_ip}]
            name = self.source_security_group_name
            yield IpPermission.model_validate(
                {
                    "IpProtocol": "-1" if self.ip_protocol is None else self.ip_protocol,
                    "FromPort": self.from_port,
                    "ToPort": self.to_port,
                    "IpRanges": ranges,
                    "Groups": [{"GroupName": name}] if name else [],
                }
            )
        elif self.source_security_group_name:
            raise unsupported("A source security group without a protocol")


class _NewRules(_Rules, Tagged):
    """Rules that come."""


class AuthorizeSecurityGroupIngress(_NewRules):
    """What to let in."""


class AuthorizeSecurityGroupEgress(_NewRules):
    """What to let out."""


class _OldRules(_Rules):
    """Rules that go, which may be named by their ids."""

    security_group_rule_id: Texts = ()


class RevokeSecurityGroupIngress(_OldRules):
    """What to let in no longer."""


class RevokeSecurityGroupEgress(_OldRules):
    """What to let out no longer."""


async def authorize_security_group_ingress(
    account: Account, asked: AuthorizeSecurityGroupIngress
) -> Answer:
    """Add rules about what comes in to a security group."""
    return await _authorize(account, asked, "ingress")


async def authorize_security_group_egress(
    account: Account, asked: AuthorizeSecurityGroupEgress
) -> Answer:
    """Add rules about what goes out to a security group."""
    return await _authorize(account, asked, "egress")


async def _authorize(account: Account, asked: _NewRules, direction: str) -> Answer:
    tags = tags_for(RULE, asked.tag_specification)
    group_id, wanted = await _read(account, asked, direction)

    def run(transaction: Transaction) -> list[Json]:
        GROUPS.get_owned(transaction, group_id)
        about = {"security_group_id": group_id, "project_id": account.project_id}
        rows = [groups.create_rule(transaction, {**about, **rule}) for rule in wanted]
        return groups.show_rules(transaction, rows)

    try:
        rows = await account.write_net(run)
    except RuleExists as error:
        told = "the specified rule already exists"
        raise Ec2Error("InvalidPermission.Duplicate", told) from error
    await account.tag(RULE, [row["id"] for row in rows], tags)
    shown = [{**show_rule(account, row), "tagSet": tag_set(tags)} for row in rows]
    return {"return": True, "securityGroupRuleSet": shown}


async def revoke_security_group_ingress(
    account: Account, asked: RevokeSecurityGroupIngress
) -> Answer:
    """Take rules about what comes in from a security group."""
    return await _revoke(account, asked, "ingress")


async def revoke_security_group_egress(
    account: Account, asked: RevokeSecurityGroupEgress
) -> Answer:
    """Take rules about what goes out from a security group."""
    return await _revoke(account, asked, "egress")


async def _revoke(account: Account, asked: _OldRules, direction: str) -> Answer:
    ids = await account.find_all(RULE, asked.security_group_rule_id)
    group_id, wanted = await _read(account, asked, direction, is_any=bool(ids))

    def run(transaction: Transaction) -> list[Json]:
        group = groups.show(transaction, [GROUPS.get_owned(transaction, group_id)])[0]
        there = [rule for rule in group["security_group_rules"] if rule["direction"] == direction]
        found = [rule for rule in there if rule["id"] in ids]
        for one in wanted:
            same = [rule for rule in there if _is_same(rule, one)]
            if not same:
                told = "The specified rule does not exist in this security group."
                raise Ec2Error("InvalidPermission.NotFound", told)
            found += same
        if len({rule["id"] for rule in found} & {*ids}) < len(ids):
            told = "A specified rule does not exist in this security group."
            raise Ec2Error("InvalidSecurityGroupRuleId.NotFound", told)
        for rule in {one["id"]: one for one in found}.values():
            groups.remove_rule(transaction, rule)
        return found

    rows = await account.write_net(run)
    shown = [show_old_rule(account, row) for row in rows]
    return {"return": True, "revokedSecurityGroupRuleSet": shown}


async def _read(
    account: Account, asked: _Rules, direction: str, *, is_any: bool = False
) -> tuple[str, list[Json]]:
    """Return the UUID of the group, and the rules that a request describes, as Neutron has them.

    Args:
        account: who asks.
        asked: the request.
        direction: "ingress" or "egress".
        is_any: whether the request may describe none.
    """
    group_id = await find_group(account, asked.group_id, asked.group_name)
    wanted = []
    for permission in asked.all_permissions():
        about = {"direction": direction, **_traffic(permission)}
        ranges = [(one.cidr_ip, "IPv4", one.description) for one in permission.ip_ranges]
        ranges += [(one.cidr_ipv6, "IPv6", one.description) for one in permission.ipv6_ranges]
        wanted += [
            {**about, **_range(cidr, ethertype), "description": description}
            for cidr, ethertype, description in ranges
        ]
        for pair in permission.groups:
            if pair.user_id not in ("", account.id):
                raise unsupported("A security group of another account")
            remote = await find_group(account, pair.group_id, pair.group_name)
            place = {"ethertype": "IPv4", "remote_ip_prefix": None, "remote_group_id": remote}
            wanted.append({**about, **place, "description": pair.description})
    if not wanted and not is_any:
        told = "The request must contain the parameter IpPermissions, with a range or a group."
        raise Ec2Error("MissingParameter", told)
    return group_id, wanted


def _traffic(permission: IpPermission) -> Json:
    """Return protocol and ports as Neutron has them: nothing stands for any."""
    protocol = permission.ip_protocol.lower()
    if protocol in (str(ANY), "all"):
        return {"protocol": None, "port_range_min": None, "port_range_max": None}
    number = PROTOCOLS.get(protocol) or (int(protocol) if protocol.isdecimal() else None)
    if number is None:
        raise wrong_value(protocol, "IpProtocol", "It must be -1, a name or a number.")
    ports = [None if port == ANY else port for port in (permission.from_port, permission.to_port)]
    if number not in ICMP and ports == [0, 65_535]:
        ports = [None, None]
    name = NAMED.get(str(number), protocol)
    return {"protocol": name, "port_range_min": ports[0], "port_range_max": ports[1]}


def _range(cidr: str, ethertype: str) -> Json:
    prefix = None if cidr == EVERYWHERE[ethertype] else cidr
    return {"ethertype": ethertype, "remote_ip_prefix": prefix, "remote_group_id": None}


def _is_same(rule: Json, wanted: Json) -> bool:
    """Tell whether a rule of Neutron's is the one that a request describes."""

    def plain(one: Json) -> list[object]:
        told = dict(one)
        told["protocol"] = NAMED.get(str(told["protocol"]), told["protocol"])
        if told["remote_ip_prefix"] == EVERYWHERE[told["ethertype"]]:
            told["remote_ip_prefix"] = None
        return [told[name] for name in _DISTINCT]

    return plain(rule) == plain(wanted)


class DescribeSecurityGroupRules(Listed):
    """Which rules to show."""

    security_group_rule_id: Texts = ()


async def describe_security_group_rules(
    account: Account, asked: DescribeSecurityGroupRules
) -> Answer:
    """Show rules of security groups, one by one."""

    def run(transaction: Transaction) -> list[Json]:
        return groups.show_rules(transaction, RULES.list(transaction))

    shown = [show_rule(account, row) for row in await account.read_net(run)]
    names = asked.security_group_rule_id
    page, token = await account.select(shown, names, asked, SECURITY_GROUP_RULES)
    return {"securityGroupRuleSet": page, "nextToken": token}


ROUTES = (
    reads(describe_security_group_rules, DescribeSecurityGroupRules),
    changes(authorize_security_group_ingress, AuthorizeSecurityGroupIngress),
    changes(authorize_security_group_egress, AuthorizeSecurityGroupEgress),
    changes(revoke_security_group_ingress, RevokeSecurityGroupIngress),
    changes(revoke_security_group_egress, RevokeSecurityGroupEgress),
)
