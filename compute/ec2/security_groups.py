"""Security groups. Their rules are in `security_rules`."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.json_types import Json
from compute.ec2.account import Account, tag_set, tags_for
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import Asked, Listed, Tagged, Text, Texts
from compute.ec2.ids import GROUP, VPC, Id, missing
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.records import Fact
from compute.ec2.rule_view import permissions
from compute.ec2.topology import topology
from net.service import groups
from net.service.groups import GROUPS
from net.service.transaction import Transaction

SECURITY_GROUPS = Listing(
    id="groupId",
    kind=GROUP,
    filters=("group-id", "group-name", "owner-id", "vpc-id"),
    others={
        "description": "groupDescription",
        **{
            f"{direction}ip-permission.{name}": f"ipPermissions{attribute}.{path}"
            for direction, attribute in (("", ""), ("egress.", "Egress"))
            for name, path in (
                ("cidr", "ipRanges.cidrIp"),
                ("from-port", "fromPort"),
                ("to-port", "toPort"),
                ("protocol", "ipProtocol"),
                ("group-id", "groups.groupId"),
            )
        },
    },
)


async def find_group(account: Account, group_id: str, name: str) -> str:
    """Return the UUID of a security group, which a request names by id or by name.

    Raises:
        Refusal: there is none, or the request names none.
    """
    if group_id:
        return await account.find(GROUP, group_id)
    if not name:
        raise Ec2Error("MissingParameter", "The request must contain the parameter GroupId")
    rows = await account.write_net(_own_groups)
    found = [str(row["id"]) for row in rows if row["name"] == name]
    if len(found) > 1:
        told = f"There are {len(found)} security groups called '{name}'; use a GroupId."
        raise Ec2Error("InvalidParameterValue", told)
    if not found:
        raise missing(GROUP, name)
    return found[0]


def _own_groups(tx: Transaction) -> list[Json]:
    """Return the project's groups, with the default one, which is made when it is first needed."""
    groups.ensure_default(tx, tx.caller.project_id)
    return groups.show(tx, GROUPS.list(tx))


class DescribeSecurityGroups(Listed):
    """Which security groups to show."""

    group_id: Texts = ()
    group_name: Texts = ()


async def describe_security_groups(account: Account, asked: DescribeSecurityGroups) -> Answer:
    """Show security groups with their rules."""

    def run(transaction: Transaction) -> list[Json]:
        return _own_groups(transaction)

    rows = await account.write_net(run)
    homes = await account.facts(Fact.VPC)
    default = (await topology(account)).default_vpc
    shown = [_show(account, row, homes.get(row["id"]) or default) for row in rows]
    if asked.group_name:
        _check_names(asked.group_name, [row["name"] for row in rows])
        shown = [one for one in shown if one["groupName"] in asked.group_name]
    page, token = await account.select(shown, asked.group_id, asked, SECURITY_GROUPS)
    return {"securityGroupInfo": page, "nextToken": token}


def _check_names(wanted: Sequence[str], there: Sequence[str]) -> None:
    for name in wanted:
        if name not in there:
            raise missing(GROUP, name)


def _show(account: Account, row: Json, vpc_id: str | None) -> Shown:
    rules = row["security_group_rules"]
    return {
        "groupId": Id(GROUP, row["id"]),
        "groupName": row["name"],
        "groupDescription": row["description"],
        "ownerId": account.id,
        "vpcId": Id(VPC, vpc_id) if vpc_id else None,
        "ipPermissions": permissions(account, rules, "ingress"),
        "ipPermissionsEgress": permissions(account, rules, "egress"),
        "tagSet": {},
    }


class CreateSecurityGroup(Tagged):
    """A new security group."""

    group_name: Text
    group_description: Text
    vpc_id: Text = ""


async def create_security_group(account: Account, asked: CreateSecurityGroup) -> Answer:
    """Create a security group that lets everything out and nothing in."""
    tags = tags_for(GROUP, asked.tag_specification)
    vpc_id = await account.find(VPC, asked.vpc_id) if asked.vpc_id else ""
    if vpc_id and vpc_id not in (await topology(account)).vpcs:
        raise missing(VPC, asked.vpc_id)

    def run(transaction: Transaction) -> Json:
        if any(row["name"] == asked.group_name for row in _own_groups(transaction)):
            told = f"The security group '{asked.group_name}' already exists"
            raise Ec2Error("InvalidGroup.Duplicate", told)
        about = {"name": asked.group_name, "description": asked.group_description}
        return dict(groups.create(transaction, {**about, "project_id": account.project_id}))

    group_id = str((await account.write_net(run))["id"])
    if vpc_id:
        await account.note(Fact.VPC, {group_id: vpc_id})
    await account.tag(GROUP, [group_id], tags)
    return {"return": True, "groupId": Id(GROUP, group_id), "tagSet": tag_set(tags)}


class DeleteSecurityGroup(Asked):
    """Which security group to delete."""

    group_id: Text = ""
    group_name: Text = ""


async def delete_security_group(account: Account, asked: DeleteSecurityGroup) -> Answer:
    """Delete a security group that nothing is in."""
    group_id = await find_group(account, asked.group_id, asked.group_name)

    def run(transaction: Transaction) -> None:
        groups.remove(transaction, GROUPS.get_owned(transaction, group_id))

    await account.write_net(run)
    (short_id,) = await account.ec2.ids.settle([Id(GROUP, group_id)])
    await account.forget(short_id, group_id, Fact.VPC)
    return {"return": True, "groupId": short_id}


ROUTES = (
    reads(describe_security_groups, DescribeSecurityGroups),
    changes(create_security_group, CreateSecurityGroup),
    changes(delete_security_group, DeleteSecurityGroup),
)
