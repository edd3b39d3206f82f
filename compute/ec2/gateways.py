"""Internet gateways, which are the external gateways of routers.

A detached one exists only in EC2's tables. If a router got its gateway through Neutron, the
internet gateway has the router's UUID.
"""

from __future__ import annotations

from collections.abc import Mapping

from atoll.ids import new_uuid
from compute.ec2.account import Account, tag_set, tags_for
from compute.ec2.addresses import external_network
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import CreateRequest, Ec2Request, ListRequest, Text, Texts
from compute.ec2.ids import GATEWAY, VPC, Id, not_found
from compute.ec2.listing import ListSpec, View
from compute.ec2.operation import Result, changes, reads
from compute.ec2.records import Fact
from compute.ec2.topology import Topology, read_topology

GATEWAYS = ListSpec(
    id="internetGatewayId",
    kind=GATEWAY,
    filters=("internet-gateway-id", "owner-id"),
    others={"attachment.state": "attachmentSet.state", "attachment.vpc-id": "attachmentSet.vpcId"},
)


async def gateways_of(account: Account, topology: Topology) -> Mapping[str, str]:
    """Return the UUID of each internet gateway's VPC, by gateway UUID; empty if it is detached."""
    connected = {vpc.id for vpc in topology.vpcs.values() if vpc.has_gateway}
    stored = await account.facts(Fact.GATEWAY)
    created = {id_: vpc_id if vpc_id in connected else "" for id_, vpc_id in stored.items()}
    return {**created, **{vpc_id: vpc_id for vpc_id in connected - {*created.values()}}}


def _show(account: Account, gateway_id: str, vpc_id: str) -> View:
    attachments = [{"state": "available", "vpcId": Id(VPC, vpc_id)}] if vpc_id else []
    return {
        "internetGatewayId": Id(GATEWAY, gateway_id),
        "ownerId": account.id,
        "attachmentSet": attachments,
        "tagSet": {},
    }


class DescribeInternetGateways(ListRequest):
    """Selects internet gateways by id."""

    internet_gateway_id: Texts = ()


async def describe_internet_gateways(account: Account, params: DescribeInternetGateways) -> Result:
    """List internet gateways."""
    gateways = await gateways_of(account, await read_topology(account))
    views = [_show(account, gateway_id, vpc_id) for gateway_id, vpc_id in gateways.items()]
    page, token = await account.select(views, params.internet_gateway_id, params, GATEWAYS)
    return {"internetGatewaySet": page, "nextToken": token}


class CreateInternetGateway(CreateRequest):
    """The tags of a new internet gateway."""


async def create_internet_gateway(account: Account, params: CreateInternetGateway) -> Result:
    """Create a detached internet gateway."""
    tags = tags_for(GATEWAY, params.tag_specification)
    gateway_id = new_uuid(account.ec2.world.random)
    await account.set_facts(Fact.GATEWAY, {gateway_id: ""})
    await account.tag(GATEWAY, [gateway_id], tags)
    return {"internetGateway": {**_show(account, gateway_id, ""), "tagSet": tag_set(tags)}}


class _AttachmentRequest(Ec2Request):
    """An internet gateway and a VPC."""

    internet_gateway_id: Text
    vpc_id: Text


class AttachInternetGateway(_AttachmentRequest):
    """The gateway and the VPC to attach it to."""


class DetachInternetGateway(_AttachmentRequest):
    """The gateway and the VPC to detach it from."""


async def attach_internet_gateway(account: Account, params: AttachInternetGateway) -> Result:
    """Attach an internet gateway to a VPC, which connects its router to the external network."""
    topology, gateway_id, vpc_id = await _find(account, params)
    if (await gateways_of(account, topology))[gateway_id]:
        message = f"The gateway '{params.internet_gateway_id}' is already attached to a network."
        raise Ec2Error("Resource.AlreadyAssociated", message)
    if topology.vpcs[vpc_id].has_gateway:
        message = f"Network {params.vpc_id} already has an internet gateway attached"
        raise Ec2Error("InvalidParameterValue", message)
    await account.networks.set_gateway(vpc_id, await external_network(account))
    await account.set_facts(Fact.GATEWAY, {gateway_id: vpc_id})
    return None


async def detach_internet_gateway(account: Account, params: DetachInternetGateway) -> Result:
    """Detach an internet gateway, which disconnects the VPC's router from the external network."""
    topology, gateway_id, vpc_id = await _find(account, params)
    if (await gateways_of(account, topology))[gateway_id] != vpc_id:
        message = (
            f"resource {params.internet_gateway_id} is not attached to network {params.vpc_id}"
        )
        raise Ec2Error("Gateway.NotAttached", message)
    await account.networks.set_gateway(vpc_id, None)
    await account.set_facts(Fact.GATEWAY, {gateway_id: ""})
    return None


async def _find(account: Account, params: _AttachmentRequest) -> tuple[Topology, str, str]:
    """Return the topology, and the UUIDs of the gateway and the VPC that a request names."""
    topology = await read_topology(account)
    gateway_id = await _find_gateway(account, topology, params.internet_gateway_id)
    vpc_id = await account.find(VPC, params.vpc_id)
    if vpc_id not in topology.vpcs:
        raise not_found(VPC, params.vpc_id)
    return topology, gateway_id, vpc_id


async def _find_gateway(account: Account, topology: Topology, short_id: str) -> str:
    gateway_id = await account.find(GATEWAY, short_id)
    if gateway_id not in await gateways_of(account, topology):
        raise not_found(GATEWAY, short_id)
    return gateway_id


class DeleteInternetGateway(Ec2Request):
    """The internet gateway to delete."""

    internet_gateway_id: Text


async def delete_internet_gateway(account: Account, params: DeleteInternetGateway) -> Result:
    """Delete a detached internet gateway."""
    topology = await read_topology(account)
    gateway_id = await _find_gateway(account, topology, params.internet_gateway_id)
    if (await gateways_of(account, topology))[gateway_id]:
        message = f"The gateway '{params.internet_gateway_id}' is attached and cannot be deleted."
        raise Ec2Error("DependencyViolation", message)
    await account.forget(params.internet_gateway_id, gateway_id, Fact.GATEWAY)
    return None


ROUTES = (
    reads(describe_internet_gateways, DescribeInternetGateways),
    changes(create_internet_gateway, CreateInternetGateway),
    changes(attach_internet_gateway, AttachInternetGateway),
    changes(detach_internet_gateway, DetachInternetGateway),
    changes(delete_internet_gateway, DeleteInternetGateway),
)
