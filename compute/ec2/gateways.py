"""Internet gateways: the way of a router to an external network.

One that is not attached exists only here. A router that got its way outside through OpenStack has a
gateway with the router's own UUID.
"""

from __future__ import annotations

from collections.abc import Mapping

from atoll.ids import new_uuid
from compute.ec2.account import Account, tag_set, tags_for
from compute.ec2.addresses import external_network
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import Asked, Listed, Tagged, Text, Texts
from compute.ec2.ids import GATEWAY, VPC, Id, missing
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.records import Fact
from compute.ec2.topology import Topology, topology
from net.service import routers
from net.service.routers import ROUTERS
from net.service.transaction import Transaction

GATEWAYS = Listing(
    id="internetGatewayId",
    kind=GATEWAY,
    filters=("internet-gateway-id", "owner-id"),
    others={"attachment.state": "attachmentSet.state", "attachment.vpc-id": "attachmentSet.vpcId"},
)


async def gateways_of(account: Account, here: Topology) -> Mapping[str, str]:
    """Return the internet gateways of a project: UUID → that of the VPC, or nothing."""
    outside = {vpc.id for vpc in here.vpcs.values() if vpc.outside}
    known = await account.facts(Fact.GATEWAY)
    made = {id_: vpc_id if vpc_id in outside else "" for id_, vpc_id in known.items()}
    return {**made, **{vpc_id: vpc_id for vpc_id in outside - {*made.values()}}}


def _show(account: Account, gateway_id: str, vpc_id: str) -> Shown:
    held = [{"state": "available", "vpcId": Id(VPC, vpc_id)}] if vpc_id else []
    return {
        "internetGatewayId": Id(GATEWAY, gateway_id),
        "ownerId": account.id,
        "attachmentSet": held,
        "tagSet": {},
    }


class DescribeInternetGateways(Listed):
    """Which internet gateways to show."""

    internet_gateway_id: Texts = ()


async def describe_internet_gateways(account: Account, asked: DescribeInternetGateways) -> Answer:
    """Show internet gateways."""
    found = await gateways_of(account, await topology(account))
    shown = [_show(account, gateway_id, vpc_id) for gateway_id, vpc_id in found.items()]
    page, token = await account.select(shown, asked.internet_gateway_id, asked, GATEWAYS)
    return {"internetGatewaySet": page, "nextToken": token}


class CreateInternetGateway(Tagged):
    """A new internet gateway."""


async def create_internet_gateway(account: Account, asked: CreateInternetGateway) -> Answer:
    """Create an internet gateway, which leads nowhere until it is attached."""
    tags = tags_for(GATEWAY, asked.tag_specification)
    gateway_id = new_uuid(account.ec2.world.random)
    await account.note(Fact.GATEWAY, {gateway_id: ""})
    await account.tag(GATEWAY, [gateway_id], tags)
    return {"internetGateway": {**_show(account, gateway_id, ""), "tagSet": tag_set(tags)}}


class _Pair(Asked):
    """An internet gateway and a VPC."""

    internet_gateway_id: Text
    vpc_id: Text


class AttachInternetGateway(_Pair):
    """What to connect."""


class DetachInternetGateway(_Pair):
    """What to separate."""


async def attach_internet_gateway(account: Account, asked: AttachInternetGateway) -> Answer:
    """Lead a VPC to the external network."""
    here, gateway_id, vpc_id = await _find(account, asked)
    if (await gateways_of(account, here))[gateway_id]:
        told = f"The gateway '{asked.internet_gateway_id}' is already attached to a network."
        raise Ec2Error("Resource.AlreadyAssociated", told)
    if here.vpcs[vpc_id].outside:
        told = f"Network {asked.vpc_id} already has an internet gateway attached"
        raise Ec2Error("InvalidParameterValue", told)

    def run(transaction: Transaction) -> None:
        outside = {"network_id": external_network(transaction)}
        router = ROUTERS.get_owned(transaction, vpc_id)
        routers.change(transaction, router, {"external_gateway_info": outside})

    await account.write_net(run)
    await account.note(Fact.GATEWAY, {gateway_id: vpc_id})
    return None


async def detach_internet_gateway(account: Account, asked: DetachInternetGateway) -> Answer:
    """Take a VPC's way to the external network."""
    here, gateway_id, vpc_id = await _find(account, asked)
    if (await gateways_of(account, here))[gateway_id] != vpc_id:
        told = f"resource {asked.internet_gateway_id} is not attached to network {asked.vpc_id}"
        raise Ec2Error("Gateway.NotAttached", told)

    def run(transaction: Transaction) -> None:
        router = ROUTERS.get_owned(transaction, vpc_id)
        routers.change(transaction, router, {"external_gateway_info": None})

    await account.write_net(run)
    await account.note(Fact.GATEWAY, {gateway_id: ""})
    return None


async def _find(account: Account, asked: _Pair) -> tuple[Topology, str, str]:
    """Return the topology, and the UUIDs of a gateway and of a router."""
    here = await topology(account)
    gateway_id = await _find_gateway(account, here, asked.internet_gateway_id)
    vpc_id = await account.find(VPC, asked.vpc_id)
    if vpc_id not in here.vpcs:
        raise missing(VPC, asked.vpc_id)
    return here, gateway_id, vpc_id


async def _find_gateway(account: Account, here: Topology, short_id: str) -> str:
    gateway_id = await account.find(GATEWAY, short_id)
    if gateway_id not in await gateways_of(account, here):
        raise missing(GATEWAY, short_id)
    return gateway_id


class DeleteInternetGateway(Asked):
    """Which internet gateway to delete."""

    internet_gateway_id: Text


async def delete_internet_gateway(account: Account, asked: DeleteInternetGateway) -> Answer:
    """Delete an internet gateway that is attached to nothing."""
    here = await topology(account)
    gateway_id = await _find_gateway(account, here, asked.internet_gateway_id)
    if (await gateways_of(account, here))[gateway_id]:
        told = f"The gateway '{asked.internet_gateway_id}' is attached and cannot be deleted."
        raise Ec2Error("DependencyViolation", told)
    await account.forget(asked.internet_gateway_id, gateway_id, Fact.GATEWAY)
    return None


ROUTES = (
    reads(describe_internet_gateways, DescribeInternetGateways),
    changes(create_internet_gateway, CreateInternetGateway),
    changes(attach_internet_gateway, AttachInternetGateway),
    changes(detach_internet_gateway, DetachInternetGateway),
    changes(delete_internet_gateway, DeleteInternetGateway),
)
