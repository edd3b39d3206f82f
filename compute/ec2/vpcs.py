"""VPCs, which are routers (`topology`), and their route tables, which follow from the routers."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Any, Literal

from atoll.json_types import Json
from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.errors import Ec2Error, wrong_value
from compute.ec2.forms import Asked, Default, Listed, Off, Tagged, Text, Texts
from compute.ec2.gateways import gateways_of
from compute.ec2.ids import GATEWAY, ROUTE_TABLE, VPC, Id, missing
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.records import Fact
from compute.ec2.topology import Topology, Vpc, topology
from net.service import routers
from net.service.routers import ROUTERS
from net.service.transaction import Transaction

PREFIX_MIN, PREFIX_MAX = 16, 28
"""How large and how small the range of a VPC may be."""
VPCS = Listing(
    id="vpcId",
    kind=VPC,
    filters=("vpc-id", "state", "owner-id", "is-default"),
    others={
        "cidr": "cidrBlock",
        "cidr-block": "cidrBlock",
        "cidr-block-association.cidr-block": "cidrBlockAssociationSet.cidrBlock",
        "isDefault": "isDefault",
    },
)
ROUTE_TABLES = Listing(
    id="routeTableId",
    kind=ROUTE_TABLE,
    filters=("route-table-id", "vpc-id", "owner-id"),
    others={
        "association.main": "associationSet.main",
        "association.subnet-id": "associationSet.subnetId",
        "route.destination-cidr-block": "routeSet.destinationCidrBlock",
        "route.gateway-id": "routeSet.gatewayId",
    },
)


def _show(account: Account, vpc: Vpc, *, is_default: bool) -> Shown:
    return {
        "vpcId": Id(VPC, vpc.id),
        "ownerId": account.id,
        "state": "available",
        "cidrBlock": vpc.cidr,
        "cidrBlockAssociationSet": [
            {"cidrBlock": vpc.cidr, "cidrBlockState": {"state": "associated"}}
        ],
        "dhcpOptionsId": "default",
        "instanceTenancy": "default",
        "isDefault": is_default,
        "tagSet": named(vpc.name),
    }


class DescribeVpcs(Listed):
    """Which VPCs to show."""

    vpc_id: Texts = ()


async def describe_vpcs(account: Account, asked: DescribeVpcs) -> Answer:
    """Show VPCs: routers, and networks without one."""
    here = await topology(account)
    shown = [
        _show(account, vpc, is_default=vpc.id == here.default_vpc) for vpc in here.vpcs.values()
    ]
    page, token = await account.select(shown, asked.vpc_id, asked, VPCS)
    return {"vpcSet": page, "nextToken": token}


class CreateVpc(Tagged):
    """A new VPC."""

    cidr_block: Text
    instance_tenancy: Default = "default"
    amazon_provided_ipv6_cidr_block: Off = False


async def create_vpc(account: Account, asked: CreateVpc) -> Answer:
    """Create a VPC: a router that leads nowhere yet."""
    tags = tags_for(VPC, asked.tag_specification)
    cidr = read_range(asked.cidr_block)
    if not PREFIX_MIN <= cidr.prefixlen <= PREFIX_MAX:
        told = f"The CIDR '{cidr}' is invalid: it must be from /{PREFIX_MIN} to /{PREFIX_MAX}."
        raise Ec2Error("InvalidVpc.Range", told)
    about = {"name": tags.get(NAME, ""), "project_id": account.project_id}
    router_id = str((await account.write_net(routers.create, about))["id"])
    await account.note(Fact.CIDR, {router_id: str(cidr)})
    await account.tag(VPC, [router_id], tags)
    vpc = Vpc(id=router_id, name="", cidr=str(cidr), is_router=True)
    return {"vpc": {**_show(account, vpc, is_default=False), "tagSet": tag_set(tags)}}


def read_range(text: str) -> IPv4Network:
    """Return a range of addresses.

    Raises:
        Refusal: it is none.
    """
    try:
        return IPv4Network(text)
    except ValueError as error:
        raise wrong_value(text, "CidrBlock", "This is not a valid CIDR block.") from error


async def find_router(account: Account, vpc_id: str) -> tuple[Topology, Vpc]:
    """Return the topology, and a VPC that is a router.

    Raises:
        Refusal: there is no such VPC, or it is a network without a router.
    """
    here = await topology(account)
    vpc = here.vpcs.get(await account.find(VPC, vpc_id))
    if vpc is None:
        raise missing(VPC, vpc_id)
    if not vpc.is_router:
        told = f"{vpc_id} is a network without a router, which only OpenStack's API changes."
        raise Ec2Error("UnsupportedOperation", told)
    return here, vpc


class DeleteVpc(Asked):
    """Which VPC to delete."""

    vpc_id: Text


async def delete_vpc(account: Account, asked: DeleteVpc) -> Answer:
    """Delete a VPC without subnets."""
    _, vpc = await find_router(account, asked.vpc_id)
    if vpc.outside:
        told = f"The vpc '{asked.vpc_id}' has an internet gateway and cannot be deleted."
        raise Ec2Error("DependencyViolation", told)

    def run(transaction: Transaction) -> None:
        routers.remove(transaction, ROUTERS.get_owned(transaction, vpc.id))

    await account.write_net(run)
    await account.forget(asked.vpc_id, vpc.id, Fact.CIDR)
    return None


class DescribeVpcAttribute(Asked):
    """Which attribute of a VPC to show."""

    vpc_id: Text
    attribute: Literal["enableDnsSupport", "enableDnsHostnames", "enableNetworkAddressUsageMetrics"]


async def describe_vpc_attribute(account: Account, asked: DescribeVpcAttribute) -> Answer:
    """Show an attribute of a VPC. Names are resolved everywhere, and guests' own names nowhere."""
    if await account.find(VPC, asked.vpc_id) not in (await topology(account)).vpcs:
        raise missing(VPC, asked.vpc_id)
    value = {"value": asked.attribute == "enableDnsSupport"}
    return {"vpcId": asked.vpc_id, asked.attribute: value}


class DescribeRouteTables(Listed):
    """Which route tables to show."""

    route_table_id: Texts = ()


async def describe_route_tables(account: Account, asked: DescribeRouteTables) -> Answer:
    """Show the route table of each VPC."""
    here = await topology(account)
    gateways = await gateways_of(account, here)
    leading = {vpc_id: gateway_id for gateway_id, vpc_id in gateways.items() if vpc_id}
    shown = [
        {
            "routeTableId": Id(ROUTE_TABLE, vpc.id),
            "vpcId": Id(VPC, vpc.id),
            "ownerId": account.id,
            "routeSet": _routes(vpc, leading.get(vpc.id)),
            "associationSet": [
                {
                    "main": True,
                    "routeTableId": Id(ROUTE_TABLE, vpc.id),
                    "associationState": {"state": "associated"},
                }
            ],
            "tagSet": {},
        }
        for vpc in here.vpcs.values()
    ]
    page, token = await account.select(shown, asked.route_table_id, asked, ROUTE_TABLES)
    return {"routeTableSet": page, "nextToken": token}


def _routes(vpc: Vpc, gateway_id: str | None) -> list[dict[str, Any]]:
    state = {"state": "active"}
    found: list[dict[str, Any]] = [
        {
            "destinationCidrBlock": vpc.cidr,
            "gatewayId": "local",
            "origin": "CreateRouteTable",
            **state,
        }
    ]
    if gateway_id:
        outside = {"destinationCidrBlock": "0.0.0.0/0", "gatewayId": Id(GATEWAY, gateway_id)}
        found.append({**outside, "origin": "CreateRoute", **state})
    return found + [_static(route) | state for route in vpc.routes]


def _static(route: Json) -> dict[str, Any]:
    """Return a route that only a router of OpenStack's can have: by an address."""
    return {
        "destinationCidrBlock": route["destination"],
        "ipAddress": route["nexthop"],
        "origin": "CreateRoute",
    }


ROUTES = (
    reads(describe_vpcs, DescribeVpcs),
    reads(describe_vpc_attribute, DescribeVpcAttribute),
    reads(describe_route_tables, DescribeRouteTables),
    changes(create_vpc, CreateVpc),
    changes(delete_vpc, DeleteVpc),
)
