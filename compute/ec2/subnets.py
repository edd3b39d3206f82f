"""Subnets. A new one is a network of its own, with a leg of the VPC's router in it."""

from __future__ import annotations

from ipaddress import IPv4Network

from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import Asked, Listed, Tagged, Text, Texts
from compute.ec2.ids import SUBNET, VPC, Id, missing
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.topology import Subnet, topology
from compute.ec2.vpcs import find_router, read_range
from net.service import addresses, networks, routers, subnets
from net.service.networks import NETWORKS
from net.service.owners import ZONE
from net.service.ports import subnets_of
from net.service.routers import ROUTERS
from net.service.subnets import SUBNETS
from net.service.transaction import Transaction

LISTING = Listing(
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


def _free(tx: Transaction) -> dict[str, int]:
    """Return how many addresses instances can still get, by subnet."""
    return {row["id"]: addresses.free(tx, row) for row in SUBNETS.list(tx)}


def _show(account: Account, subnet: Subnet, free: int, *, is_default: bool) -> Shown:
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


class DescribeSubnets(Listed):
    """Which subnets to show."""

    subnet_id: Texts = ()


async def describe_subnets(account: Account, asked: DescribeSubnets) -> Answer:
    """Show subnets."""
    here = await topology(account)
    usual = next((one.id for one in here.subnets.values() if one.vpc_id == here.default_vpc), "")
    free = await account.read_net(_free)
    shown = [
        _show(account, one, free[one.id], is_default=one.id == usual)
        for one in here.subnets.values()
    ]
    page, token = await account.select(shown, asked.subnet_id, asked, LISTING)
    return {"subnetSet": page, "nextToken": token}


class CreateSubnet(Tagged):
    """A new subnet."""

    vpc_id: Text
    cidr_block: Text
    availability_zone: Text = ""


async def create_subnet(account: Account, asked: CreateSubnet) -> Answer:
    """Create a subnet in a VPC."""
    tags = tags_for(SUBNET, asked.tag_specification)
    cidr = read_range(asked.cidr_block)
    if asked.availability_zone not in ("", ZONE):
        told = f"Invalid availability zone: [{asked.availability_zone}]"
        raise Ec2Error("InvalidParameterValue", told)
    here, vpc = await find_router(account, asked.vpc_id)
    if vpc.is_fixed and not cidr.subnet_of(IPv4Network(vpc.cidr)):
        told = f"The CIDR '{cidr}' is not within that of the VPC, {vpc.cidr}."
        raise Ec2Error("InvalidSubnet.Range", told)
    for one in here.subnets.values():
        if one.vpc_id == vpc.id and cidr.overlaps(IPv4Network(one.cidr)):
            told = f"The CIDR '{cidr}' conflicts with another subnet"
            raise Ec2Error("InvalidSubnet.Conflict", told)

    def run(transaction: Transaction) -> str:
        about = {"name": tags.get(NAME, ""), "project_id": account.project_id}
        network = networks.create(transaction, dict(about))
        inner = {**about, "network_id": network["id"], "cidr": str(cidr)}
        subnet = subnets.create(transaction, inner)
        router = ROUTERS.get_owned(transaction, vpc.id)
        routers.add_interface(transaction, router, {"subnet_id": subnet["id"]})
        return str(subnet["id"])

    subnet_id = await account.write_net(run)
    await account.tag(SUBNET, [subnet_id], tags)
    made, free = (await topology(account)).subnets[subnet_id], await account.read_net(_free)
    shown = _show(account, made, free[subnet_id], is_default=False)
    return {"subnet": {**shown, "tagSet": tag_set(tags)}}


class DeleteSubnet(Asked):
    """Which subnet to delete."""

    subnet_id: Text


async def delete_subnet(account: Account, asked: DeleteSubnet) -> Answer:
    """Delete a subnet that nothing is in, with its network if that has no other."""
    here = await topology(account)
    subnet = here.subnets.get(await account.find(SUBNET, asked.subnet_id))
    if subnet is None:
        raise missing(SUBNET, asked.subnet_id)

    def run(transaction: Transaction) -> None:
        row = SUBNETS.get_owned(transaction, subnet.id)
        if here.vpcs[subnet.vpc_id].is_router:
            router = ROUTERS.get_owned(transaction, subnet.vpc_id)
            routers.remove_interface(transaction, router, {"subnet_id": subnet.id})
        subnets.remove(transaction, row)
        if not subnets_of(transaction, subnet.network_id):
            networks.remove(transaction, NETWORKS.get_owned(transaction, subnet.network_id))

    await account.write_net(run)
    await account.forget(asked.subnet_id)
    return None


ROUTES = (
    reads(describe_subnets, DescribeSubnets),
    changes(create_subnet, CreateSubnet),
    changes(delete_subnet, DeleteSubnet),
)
