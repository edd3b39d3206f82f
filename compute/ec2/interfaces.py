"""Network interfaces, which are ports."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import Field

from atoll.json_types import Json
from compute.clients.networks import PortRequest as Wanted
from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.addresses import show_addresses
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import Asked, Listed, Off, Tagged, Text, Texts
from compute.ec2.ids import (
    ATTACHMENT,
    GROUP,
    INSTANCE,
    INTERFACE,
    SUBNET,
    VPC,
    Id,
    missing,
)
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.topology import Topology, topology
from compute.service import interfaces
from compute.service.sagas.attach import plug_in, unplug
from net.service import ports
from net.service.groups import GROUPS
from net.service.owners import SERVICE_OWNERS, ZONE
from net.service.ports import PORTS
from net.service.transaction import Transaction

INTERFACES = Listing(
    id="networkInterfaceId",
    kind=INTERFACE,
    filters=(
        *("network-interface-id", "subnet-id", "vpc-id", "status", "mac-address", "owner-id"),
        *("private-ip-address", "availability-zone", "description", "interface-type"),
    ),
    others={
        "addresses.private-ip-address": "privateIpAddressesSet.privateIpAddress",
        "association.public-ip": "association.publicIp",
        "attachment.attachment-id": "attachment.attachmentId",
        "attachment.device-index": "attachment.deviceIndex",
        "attachment.instance-id": "attachment.instanceId",
        "attachment.status": "attachment.status",
        "group-id": "groupSet.groupId",
        "group-name": "groupSet.groupName",
    },
)


async def _find(account: Account, here: Topology) -> list[Shown]:
    """Return the interfaces of a project, without those that networks themselves have."""

    def run(transaction: Transaction) -> tuple[list[Json], dict[str, str]]:
        rows = [row for row in PORTS.list(transaction) if row["device_owner"] not in SERVICE_OWNERS]
        own = [row for row in rows if row["project_id"] == account.project_id]
        names = {str(row["id"]): str(row["name"]) for row in GROUPS.list(transaction)}
        return ports.show(transaction, own), names

    rows, names = await account.read_net(run)
    public = {
        one["networkInterfaceId"].resource_id: {
            "publicIp": one["publicIp"],
            "ipOwnerId": account.id,
            "allocationId": one["allocationId"],
            "associationId": one["associationId"],
        }
        for one in await show_addresses(account)
        if "networkInterfaceId" in one
    }
    port_ids = [row["id"] for row in rows]
    attached = await account.read_compute(interfaces.of_ports, account.project_id, port_ids)
    indexes: dict[str, int] = {}
    counts: Counter[str] = Counter()
    for port_id, interface in attached.items():
        indexes[port_id] = counts[interface["server_id"]]
        counts[interface["server_id"]] += 1
    found: list[Shown] = []
    for row in sorted(rows, key=lambda row: (row["created_at"], row["id"])):
        shown = _show(account, row, here, names)
        if row["id"] in attached:
            place = attached[row["id"]]["server_id"], indexes[row["id"]]
            shown |= {"status": "in-use", "attachment": _attachment(account, row, *place)}
        if row["id"] in public:
            shown["association"] = public[row["id"]]
        found.append(shown)
    return found


def _show(account: Account, row: Json, here: Topology, names: Mapping[str, str]) -> dict[str, Any]:
    fixed = row["fixed_ips"]
    subnet_id = fixed[0]["subnet_id"] if fixed else ""
    vpc_id = here.vpc_of(subnet_id)
    return {
        "networkInterfaceId": Id(INTERFACE, row["id"]),
        "subnetId": Id(SUBNET, subnet_id) if vpc_id else None,
        "vpcId": Id(VPC, vpc_id) if vpc_id else None,
        "availabilityZone": ZONE,
        "description": row["description"],
        "ownerId": account.id,
        "requesterManaged": False,
        "status": "in-use" if row["device_id"] else "available",
        "macAddress": row["mac_address"],
        "privateIpAddress": fixed[0]["ip_address"] if fixed else None,
        "privateIpAddressesSet": [
            {"privateIpAddress": one["ip_address"], "primary": one is fixed[0]} for one in fixed
        ],
        "sourceDestCheck": row["port_security_enabled"],
        "interfaceType": "interface",
        "groupSet": [
            {"groupId": Id(GROUP, one), "groupName": names.get(one, "")}
            for one in row["security_groups"]
        ],
        "tagSet": named(row["name"]),
    }


def _attachment(account: Account, row: Json, server_id: str, index: int) -> Mapping[str, Any]:
    return {
        "attachmentId": Id(ATTACHMENT, row["id"]),
        "instanceId": Id(INSTANCE, server_id),
        "instanceOwnerId": account.id,
        "deviceIndex": index,
        "status": "attached",
        "attachTime": row["updated_at"],
    }


class DescribeNetworkInterfaces(Listed):
    """Which network interfaces to show."""

    network_interface_id: Texts = ()


async def describe_network_interfaces(account: Account, asked: DescribeNetworkInterfaces) -> Answer:
    """Show network interfaces."""
    shown = await _find(account, await topology(account))
    page, token = await account.select(shown, asked.network_interface_id, asked, INTERFACES)
    return {"networkInterfaceSet": page, "nextToken": token}


class CreateNetworkInterface(Tagged):
    """A new network interface."""

    subnet_id: Text
    description: Text = ""
    private_ip_address: Text = ""
    security_group_id: Texts = ()
    client_token: Annotated[str, Field(max_length=64)] = ""


async def create_network_interface(account: Account, asked: CreateNetworkInterface) -> Answer:
    """Create a network interface in a subnet."""
    tags = tags_for(INTERFACE, asked.tag_specification)
    here = await topology(account)
    subnet = here.subnets.get(await account.find(SUBNET, asked.subnet_id))
    if subnet is None:
        raise missing(SUBNET, asked.subnet_id)
    place = {"subnet_id": subnet.id}
    if asked.private_ip_address:
        place["ip_address"] = asked.private_ip_address
    new: Json = {
        "network_id": subnet.network_id,
        "project_id": account.project_id,
        "name": tags.get(NAME, ""),
        "description": asked.description,
        "fixed_ips": [place],
    }
    if asked.security_group_id:
        new["security_groups"] = await account.find_all(GROUP, asked.security_group_id)
    if asked.client_token:
        new["id"] = account.uuid_for(asked.client_token)

    def run(transaction: Transaction) -> Json:
        there = [row for row in PORTS.list(transaction) if row["id"] == new.get("id")]
        return dict(there[0] if there else ports.create(transaction, new))

    port_id = str((await account.write_net(run))["id"])
    await account.tag(INTERFACE, [port_id], tags)
    (shown,) = [
        one
        for one in await _find(account, here)
        if one["networkInterfaceId"].resource_id == port_id
    ]
    return {"networkInterface": {**shown, "tagSet": tag_set(tags)}}


class DeleteNetworkInterface(Asked):
    """Which network interface to delete."""

    network_interface_id: Text


async def delete_network_interface(account: Account, asked: DeleteNetworkInterface) -> Answer:
    """Delete a network interface that no instance has."""
    port_id = await account.find(INTERFACE, asked.network_interface_id)

    def run(transaction: Transaction) -> None:
        row = PORTS.get_owned(transaction, port_id)
        if row["device_id"]:
            told = f"Network interface '{asked.network_interface_id}' is currently in use."
            raise Ec2Error("InvalidNetworkInterface.InUse", told)
        ports.remove(transaction, row)

    await account.write_net(run)
    await account.forget(asked.network_interface_id)
    return None


class AttachNetworkInterface(Asked):
    """A network interface for an instance."""

    network_interface_id: Text
    instance_id: Text
    device_index: Annotated[int, Field(ge=1)]


async def attach_network_interface(account: Account, asked: AttachNetworkInterface) -> Answer:
    """Give an instance a network interface."""
    server_id = await account.find(INSTANCE, asked.instance_id)
    wanted = Wanted(port_id=await account.find(INTERFACE, asked.network_interface_id))
    port_id = await plug_in(account.ec2.compute, account.in_compute(), server_id, wanted)
    return {"attachmentId": Id(ATTACHMENT, port_id)}


class DetachNetworkInterface(Asked):
    """Which network interface to detach."""

    attachment_id: Text
    force: Off = False


async def detach_network_interface(account: Account, asked: DetachNetworkInterface) -> Answer:
    """Take a network interface from its instance."""
    port_id = await account.find(ATTACHMENT, asked.attachment_id)
    attached = await account.read_compute(interfaces.of_ports, account.project_id, [port_id])
    if not attached:
        raise missing(ATTACHMENT, asked.attachment_id)
    await account.write_compute(unplug, attached[port_id]["server_id"], port_id)
    return None


ROUTES = (
    reads(describe_network_interfaces, DescribeNetworkInterfaces),
    changes(create_network_interface, CreateNetworkInterface),
    changes(delete_network_interface, DeleteNetworkInterface),
    changes(attach_network_interface, AttachNetworkInterface),
    changes(detach_network_interface, DetachNetworkInterface),
)
