"""VPCs, which are routers (see `topology`), and their route tables, which are read-only."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Any, Literal

from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.errors import Ec2Error, invalid_value
from compute.ec2.forms import (
    CreateRequest,
    Default,
    Ec2Request,
    FalseOnly,
    ListRequest,
    Text,
    Texts,
)
from compute.ec2.gateways import gateways_of
from compute.ec2.ids import GATEWAY, ROUTE_TABLE, VPC, Id, not_found
from compute.ec2.listing import ListSpec, View
from compute.ec2.operation import Result, changes, reads
from compute.ec2.records import Fact
from compute.ec2.topology import Topology, Vpc, read_topology

PREFIX_MIN, PREFIX_MAX = 16, 28
"""The range of prefix lengths that a VPC's CIDR block may have."""
VPCS = ListSpec(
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
ROUTE_TABLES = ListSpec(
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


def _show(account: Account, vpc: Vpc, *, is_default: bool) -> View:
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


class DescribeVpcs(ListRequest):
    """Selects VPCs by id."""

    vpc_id: Texts = ()


async def describe_vpcs(account: Account, params: DescribeVpcs) -> Result:
    """List VPCs: the project's routers, and networks without a router."""
    topology = await read_topology(account)
    views = [
        _show(account, vpc, is_default=vpc.id == topology.default_vpc)
        for vpc in topology.vpcs.values()
    ]
    page, token = await account.select(views, params.vpc_id, params, VPCS)
    return {"vpcSet": page, "nextToken": token}


class CreateVpc(CreateRequest):
    """The CIDR block of a new VPC."""

    cidr_block: Text
    instance_tenancy: Default = "default"
    amazon_provided_ipv6_cidr_block: FalseOnly = False


async def create_vpc(account: Account, params: CreateVpc) -> Result:
    """Create a VPC, as a router without interfaces or a gateway."""
    tags = tags_for(VPC, params.tag_specification)
    cidr = parse_cidr(params.cidr_block)
    if not PREFIX_MIN <= cidr.prefixlen <= PREFIX_MAX:
        message = f"The CIDR '{cidr}' is invalid: it must be from /{PREFIX_MIN} to /{PREFIX_MAX}."
        raise Ec2Error("InvalidVpc.Range", message)
    router_id = await account.networks.create_router(tags.get(NAME, ""))
    await account.set_facts(Fact.CIDR, {router_id: str(cidr)})
    await account.tag(VPC, [router_id], tags)
    vpc = Vpc(id=router_id, name="", cidr=str(cidr), is_router=True)
    return {"vpc": {**_show(account, vpc, is_default=False), "tagSet": tag_set(tags)}}


def parse_cidr(text: str) -> IPv4Network:
    """Parse the parameter CidrBlock; raises Ec2Error."""
    try:
        return IPv4Network(text)
    except ValueError as error:
        raise invalid_value(text, "CidrBlock", "This is not a valid CIDR block.") from error


async def find_router(account: Account, vpc_id: str) -> tuple[Topology, Vpc]:
    """Return the topology, and the VPC with a short id.

    Raises:
        Ec2Error: the VPC does not exist, or is a network without a router.
    """
    topology = await read_topology(account)
    vpc = topology.vpcs.get(await account.find(VPC, vpc_id))
    if vpc is None:
        raise not_found(VPC, vpc_id)
    if not vpc.is_router:
        message = f"{vpc_id} is a network without a router, so change it through Neutron's API."
        raise Ec2Error("UnsupportedOperation", message)
    return topology, vpc


class DeleteVpc(Ec2Request):
    """The VPC to delete."""

    vpc_id: Text


async def delete_vpc(account: Account, params: DeleteVpc) -> Result:
    """Delete a VPC that has no subnets and no internet gateway."""
    _, vpc = await find_router(account, params.vpc_id)
    if vpc.has_gateway:
        message = f"The vpc '{params.vpc_id}' has an internet gateway and cannot be deleted."
        raise Ec2Error("DependencyViolation", message)
    await account.networks.delete_router(vpc.id)
    await account.forget(params.vpc_id, vpc.id, Fact.CIDR)
    return None


class DescribeVpcAttribute(Ec2Request):
    """A VPC, and the attribute to show."""

    vpc_id: Text
    attribute: Literal["enableDnsSupport", "enableDnsHostnames", "enableNetworkAddressUsageMetrics"]


async def describe_vpc_attribute(account: Account, params: DescribeVpcAttribute) -> Result:
    """Show an attribute of a VPC. DNS support is always on, and DNS host names are always off."""
    if await account.find(VPC, params.vpc_id) not in (await read_topology(account)).vpcs:
        raise not_found(VPC, params.vpc_id)
    value = {"value": params.attribute == "enableDnsSupport"}
    return {"vpcId": params.vpc_id, params.attribute: value}


class DescribeRouteTables(ListRequest):
    """Selects route tables by id."""

    route_table_id: Texts = ()


async def describe_route_tables(account: Account, params: DescribeRouteTables) -> Result:
    """List the route table of each VPC."""
    topology = await read_topology(account)
    gateways = await gateways_of(account, topology)
    gateway_ids = {vpc_id: gateway_id for gateway_id, vpc_id in gateways.items() if vpc_id}
    views = [
        {
            "routeTableId": Id(ROUTE_TABLE, vpc.id),
            "vpcId": Id(VPC, vpc.id),
            "ownerId": account.id,
            "routeSet": _routes(vpc, gateway_ids.get(vpc.id)),
            "associationSet": [
                {
                    "main": True,
                    "routeTableId": Id(ROUTE_TABLE, vpc.id),
                    "associationState": {"state": "associated"},
                }
            ],
            "tagSet": {},
        }
        for vpc in topology.vpcs.values()
    ]
    page, token = await account.select(views, params.route_table_id, params, ROUTE_TABLES)
    return {"routeTableSet": page, "nextToken": token}


def _routes(vpc: Vpc, gateway_id: str | None) -> list[dict[str, Any]]:
    """Return the local route, the default route if there is a gateway, and static routes."""
    routes: list[dict[str, Any]] = [
        {"destinationCidrBlock": vpc.cidr, "gatewayId": "local", "origin": "CreateRouteTable"}
    ]
    if gateway_id:
        default = {"destinationCidrBlock": "0.0.0.0/0", "gatewayId": Id(GATEWAY, gateway_id)}
        routes.append({**default, "origin": "CreateRoute"})
    routes += [
        {"destinationCidrBlock": destination, "ipAddress": next_hop, "origin": "CreateRoute"}
        for destination, next_hop in vpc.routes
    ]
    return [{**route, "state": "active"} for route in routes]


ROUTES = (
    reads(describe_vpcs, DescribeVpcs),
    reads(describe_vpc_attribute, DescribeVpcAttribute),
    reads(describe_route_tables, DescribeRouteTables),
    changes(create_vpc, CreateVpc),
    changes(delete_vpc, DeleteVpc),
)
