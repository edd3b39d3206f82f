"""Security groups. Their rules are in `security_rules`."""

from __future__ import annotations

from compute.ec2.account import Account, tag_set, tags_for
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import CreateRequest, Ec2Request, ListRequest, Text, Texts
from compute.ec2.ids import GROUP, VPC, Id, not_found
from compute.ec2.listing import ListSpec, View
from compute.ec2.operation import Result, changes, reads
from compute.ec2.records import Fact
from compute.ec2.rule_view import permissions
from compute.ec2.topology import read_topology
from net.facade.values import SecurityGroup

SECURITY_GROUPS = ListSpec(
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
    """Return the UUID of the security group that a request names by id or by name.

    Raises:
        Ec2Error: the request names no group, or the name matches none or several.
    """
    if group_id:
        return await account.find(GROUP, group_id)
    if not name:
        raise Ec2Error("MissingParameter", "The request must contain the parameter GroupId")
    ids = [group.id for group in await account.networks.security_groups() if group.name == name]
    if len(ids) > 1:
        message = f"There are {len(ids)} security groups called '{name}'; use a GroupId."
        raise Ec2Error("InvalidParameterValue", message)
    if not ids:
        raise not_found(GROUP, name)
    return ids[0]


class DescribeSecurityGroups(ListRequest):
    """Selects security groups by id or name."""

    group_id: Texts = ()
    group_name: Texts = ()


async def describe_security_groups(account: Account, params: DescribeSecurityGroups) -> Result:
    """List security groups with their rules."""
    groups = await account.networks.security_groups()
    names = {group.name for group in groups}
    for name in params.group_name:
        if name not in names:
            raise not_found(GROUP, name)
    vpc_ids = await account.facts(Fact.VPC)
    default = (await read_topology(account)).default_vpc
    views = [
        _show(account, group, vpc_ids.get(group.id) or default)
        for group in groups
        if not params.group_name or group.name in params.group_name
    ]
    page, token = await account.select(views, params.group_id, params, SECURITY_GROUPS)
    return {"securityGroupInfo": page, "nextToken": token}


def _show(account: Account, group: SecurityGroup, vpc_id: str | None) -> View:
    return {
        "groupId": Id(GROUP, group.id),
        "groupName": group.name,
        "groupDescription": group.description,
        "ownerId": account.id,
        "vpcId": Id(VPC, vpc_id) if vpc_id else None,
        "ipPermissions": permissions(account, group.rules, "ingress"),
        "ipPermissionsEgress": permissions(account, group.rules, "egress"),
        "tagSet": {},
    }


class CreateSecurityGroup(CreateRequest):
    """The name, description and VPC of a new security group."""

    group_name: Text
    group_description: Text
    vpc_id: Text = ""


async def create_security_group(account: Account, params: CreateSecurityGroup) -> Result:
    """Create a security group that allows all outbound and no inbound traffic."""
    tags = tags_for(GROUP, params.tag_specification)
    vpc_id = await account.find(VPC, params.vpc_id) if params.vpc_id else ""
    if vpc_id and vpc_id not in (await read_topology(account)).vpcs:
        raise not_found(VPC, params.vpc_id)
    group_id = await account.networks.create_unique_group(
        params.group_name, params.group_description
    )
    if group_id is None:
        message = f"The security group '{params.group_name}' already exists"
        raise Ec2Error("InvalidGroup.Duplicate", message)
    if vpc_id:
        await account.set_facts(Fact.VPC, {group_id: vpc_id})
    await account.tag(GROUP, [group_id], tags)
    return {"return": True, "groupId": Id(GROUP, group_id), "tagSet": tag_set(tags)}


class DeleteSecurityGroup(Ec2Request):
    """The security group to delete, by id or name."""

    group_id: Text = ""
    group_name: Text = ""


async def delete_security_group(account: Account, params: DeleteSecurityGroup) -> Result:
    """Delete a security group that no network interface uses."""
    group_id = await find_group(account, params.group_id, params.group_name)
    await account.networks.delete_group(group_id)
    (short_id,) = await account.ec2.ids.resolve([Id(GROUP, group_id)])
    await account.forget(short_id, group_id, Fact.VPC)
    return {"return": True, "groupId": short_id}


ROUTES = (
    reads(describe_security_groups, DescribeSecurityGroups),
    changes(create_security_group, CreateSecurityGroup),
    changes(delete_security_group, DeleteSecurityGroup),
)
