"""Subnets. Each new one gets its own Neutron network, and an interface on the VPC's router."""

from __future__ import annotations

from ipaddress import IPv4Network

from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import CreateRequest, Ec2Request, ListRequest, Text, Texts
from compute.ec2.ids import SUBNET, VPC, Id, not_found
from compute.ec2.listing import ListSpec, View
from compute.ec2.operation import Result, changes, reads
from compute.ec2.topology import Subnet, read_topology
from compute.ec2.vpcs import find_router, parse_cidr
from net.facade.project import ZONE

LISTING = ListSpec(
    id="subnetId",
    kind=SUBNET,
    filters=("subnet-id", "vpc-id", "state", "availability-zone", "owner-id"),
    others={
        "availabilityZone": "availabilityZone",
        "available-ip-address-count": "availableIpAddressCount",
        "cidr": "cidrBlock",
        "cidr-block": "cidrBlock",
        "default-for-az": "defaultForAz",
        "defaultForAz": "defaultForAz",
        "map-public-ip-on-launch": "mapPublicIpOnLaunch",
    },
)


def _show(account: Account, subnet: Subnet, free: int, *, is_default: bool) -> View:
    return {
        "subnetId": Id(SUBNET, subnet.id),
        "vpcId": Id(VPC, subnet.vpc_id),
        "ownerId": account.id,
        "state": "available",
        "cidrBlock": subnet.cidr,
        "availableIpAddressCount": free,
        "availabilityZone": ZONE,
        "defaultForAz": is_default,
        "mapPublicIpOnLaunch": False,
        "assignIpv6AddressOnCreation": False,
        "tagSet": named(subnet.name),
    }


class DescribeSubnets(ListRequest):
    """Selects subnets by id."""

    subnet_id: Texts = ()


async def describe_subnets(account: Account, params: DescribeSubnets) -> Result:
    """List subnets."""
    topology = await read_topology(account)
    default_id = next(
        (
            subnet.id
            for subnet in topology.subnets.values()
            if subnet.vpc_id == topology.default_vpc
        ),
        "",
    )
    free = await account.networks.free_addresses()
    views = [
        _show(account, subnet, free[subnet.id], is_default=subnet.id == default_id)
        for subnet in topology.subnets.values()
    ]
    page, token = await account.select(views, params.subnet_id, params, LISTING)
    return {"subnetSet": page, "nextToken": token}


class CreateSubnet(CreateRequest):
    """The VPC and CIDR block of a new subnet."""

    vpc_id: Text
    cidr_block: Text
    availability_zone: Text = ""


async def create_subnet(account: Account, params: CreateSubnet) -> Result:
    """Create a subnet in a VPC."""
    tags = tags_for(SUBNET, params.tag_specification)
    cidr = parse_cidr(params.cidr_block)
    if params.availability_zone not in ("", ZONE):
        message = f"Invalid availability zone: [{params.availability_zone}]"
        raise Ec2Error("InvalidParameterValue", message)
    topology, vpc = await find_router(account, params.vpc_id)
    if vpc.has_explicit_cidr and not cidr.subnet_of(IPv4Network(vpc.cidr)):
        message = f"The CIDR '{cidr}' is not within that of the VPC, {vpc.cidr}."
        raise Ec2Error("InvalidSubnet.Range", message)
    for other in topology.subnets.values():
        if other.vpc_id == vpc.id and cidr.overlaps(IPv4Network(other.cidr)):
            message = f"The CIDR '{cidr}' conflicts with another subnet"
            raise Ec2Error("InvalidSubnet.Conflict", message)
    subnet_id = await account.networks.create_routed_subnet(vpc.id, tags.get(NAME, ""), str(cidr))
    await account.tag(SUBNET, [subnet_id], tags)
    subnet = (await read_topology(account)).subnets[subnet_id]
    free = await account.networks.free_addresses()
    view = _show(account, subnet, free[subnet_id], is_default=False)
    return {"subnet": {**view, "tagSet": tag_set(tags)}}


class DeleteSubnet(Ec2Request):
    """The subnet to delete."""

    subnet_id: Text


async def delete_subnet(account: Account, params: DeleteSubnet) -> Result:
    """Delete an unused subnet, and its network unless that has other subnets."""
    topology = await read_topology(account)
    subnet = topology.subnets.get(await account.find(SUBNET, params.subnet_id))
    if subnet is None:
        raise not_found(SUBNET, params.subnet_id)
    router_id = subnet.vpc_id if topology.vpcs[subnet.vpc_id].is_router else None
    await account.networks.delete_routed_subnet(subnet.id, router_id)
    await account.forget(params.subnet_id)
    return None


ROUTES = (
    reads(describe_subnets, DescribeSubnets),
    changes(create_subnet, CreateSubnet),
    changes(delete_subnet, DeleteSubnet),
)
