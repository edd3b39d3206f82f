"""Elastic IP addresses, which are floating IPs."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from compute.clients.networks import Port
from compute.ec2.account import Account, tags_for
from compute.ec2.errors import Ec2Error, wrong_value
from compute.ec2.forms import Asked, Listed, Tagged, Text, Texts
from compute.ec2.ids import ADDRESS, ASSOCIATION, INSTANCE, INTERFACE, Id, missing
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.service import interfaces, servers
from net.service import floating_ips
from net.service.floating_ips import FLOATING_IPS
from net.service.networks import NETWORKS
from net.service.transaction import Transaction

ADDRESSES = Listing(
    id="allocationId",
    kind=ADDRESS,
    filters=(
        *("allocation-id", "association-id", "domain", "instance-id", "network-interface-id"),
        *("network-interface-owner-id", "private-ip-address", "public-ip"),
    ),
)


def external_network(tx: Transaction) -> str:
    """Return the network that leads outside: the default one, or else the oldest.

    Raises:
        Refusal: there is none.
    """
    found = [row for row in NETWORKS.list(tx) if row["is_external"]]
    if not found:
        raise Ec2Error("InsufficientAddressCapacity", "This cloud has no external network.")
    first = min(found, key=lambda row: (not row["is_default"], row["created_at"], row["id"]))
    return str(first["id"])


async def show_addresses(account: Account) -> list[Shown]:
    """Return the project's addresses as EC2 shows them."""

    def run(transaction: Transaction) -> list[Json]:
        return floating_ips.show(transaction, FLOATING_IPS.list(transaction))

    rows = await account.read_net(run)
    port_ids = [row["port_id"] for row in rows if row["port_id"]]
    attached = await account.read_compute(interfaces.of_ports, account.project_id, port_ids)
    return [_show(account, row, attached.get(row["port_id"])) for row in rows]


def _show(account: Account, row: Json, interface: Json | None) -> Shown:
    shown: dict[str, Any] = {
        "allocationId": Id(ADDRESS, row["id"]),
        "publicIp": row["floating_ip_address"],
        "domain": "vpc",
        "tagSet": {},
    }
    if row["port_details"] is None:
        return shown
    return {
        **shown,
        "associationId": Id(ASSOCIATION, row["id"]),
        "instanceId": Id(INSTANCE, interface["server_id"]) if interface else "",
        "networkInterfaceId": Id(INTERFACE, row["port_id"]),
        "networkInterfaceOwnerId": account.id,
        "privateIpAddress": row["fixed_ip_address"],
    }


class DescribeAddresses(Listed):
    """Which addresses to show."""

    allocation_id: Texts = ()
    public_ip: Texts = ()


async def describe_addresses(account: Account, asked: DescribeAddresses) -> Answer:
    """Show the project's public addresses."""
    shown = await show_addresses(account)
    for ip in asked.public_ip:
        if ip not in [one["publicIp"] for one in shown]:
            raise Ec2Error("InvalidAddress.NotFound", f"Address '{ip}' not found.")
    if asked.public_ip:
        shown = [one for one in shown if one["publicIp"] in asked.public_ip]
    page, _ = await account.select(shown, asked.allocation_id, asked, ADDRESSES)
    return {"addressesSet": page}


class AllocateAddress(Tagged):
    """A new address."""

    domain: Text = "vpc"


async def allocate_address(account: Account, asked: AllocateAddress) -> Answer:
    """Take a public address for the project."""
    if asked.domain != "vpc":
        raise wrong_value(asked.domain, "Domain", "It must be vpc.")
    tags = tags_for(ADDRESS, asked.tag_specification)

    def run(transaction: Transaction) -> Json:
        about = {"floating_network_id": external_network(transaction)}
        return dict(floating_ips.create(transaction, {**about, "project_id": account.project_id}))

    row = await account.write_net(run)
    await account.tag(ADDRESS, [row["id"]], tags)
    return {
        "allocationId": Id(ADDRESS, row["id"]),
        "publicIp": row["floating_ip_address"],
        "domain": "vpc",
    }


class _One(Asked):
    """An address, by its id or by itself."""

    allocation_id: Text = ""
    public_ip: Text = ""


async def _find(account: Account, allocation_id: str, public_ip: str) -> Json:
    """Return the floating IP that a request names."""
    if bool(allocation_id) == bool(public_ip):
        told = "The request must contain either AllocationId or PublicIp."
        raise Ec2Error("MissingParameter", told)
    uuid = await account.find(ADDRESS, allocation_id) if allocation_id else ""
    for row in await account.read_net(FLOATING_IPS.list):
        if uuid == row["id"] or public_ip == row["floating_ip_address"]:
            return dict(row)
    if allocation_id:
        raise missing(ADDRESS, allocation_id)
    raise Ec2Error("InvalidAddress.NotFound", f"Address '{public_ip}' not found.")


class ReleaseAddress(_One):
    """Which address to give back."""


async def release_address(account: Account, asked: ReleaseAddress) -> Answer:
    """Give a public address back."""
    found = await _find(account, asked.allocation_id, asked.public_ip)

    def run(transaction: Transaction) -> None:
        row = FLOATING_IPS.get_owned(transaction, found["id"])
        if row["port_id"]:
            told = f"Address {row['floating_ip_address']} is in use."
            raise Ec2Error("InvalidIPAddress.InUse", told)
        floating_ips.remove(transaction, row)

    await account.write_net(run)
    (short_id,) = await account.ec2.ids.settle([Id(ADDRESS, found["id"])])
    await account.forget(short_id)
    return None


class AssociateAddress(_One):
    """An address for an instance or a network interface."""

    instance_id: Text = ""
    network_interface_id: Text = ""
    private_ip_address: Text = ""
    allow_reassociation: bool = True


async def associate_address(account: Account, asked: AssociateAddress) -> Answer:
    """Have a public address lead to an instance or a network interface."""
    found = await _find(account, asked.allocation_id, asked.public_ip)
    if bool(asked.instance_id) == bool(asked.network_interface_id):
        told = "The request must contain either InstanceId or NetworkInterfaceId."
        raise Ec2Error("MissingParameter", told)
    if asked.instance_id:
        port_id = (await _port_of(account, asked.instance_id)).id
    else:
        port_id = await account.find(INTERFACE, asked.network_interface_id)

    def run(transaction: Transaction) -> None:
        row = FLOATING_IPS.get_owned(transaction, found["id"])
        if row["port_id"] not in (None, port_id) and not asked.allow_reassociation:
            told = f"Address {row['floating_ip_address']} is already associated."
            raise Ec2Error("Resource.AlreadyAssociated", told)
        target = {"port_id": port_id, "fixed_ip_address": asked.private_ip_address or None}
        floating_ips.change(transaction, row, target)

    await account.write_net(run)
    return {"return": True, "associationId": Id(ASSOCIATION, found["id"])}


async def _port_of(account: Account, instance_id: str) -> Port:
    """Return the first network interface of an instance."""
    server_id = await account.find(INSTANCE, instance_id)
    await account.read_compute(servers.find, server_id)
    ports = (await account.ec2.compute.ports([server_id])).get(server_id)
    if not ports:
        told = f"The instance {instance_id} has no network interface yet."
        raise Ec2Error("InvalidInstanceID", told)
    return ports[0]


class DisassociateAddress(Asked):
    """Which address is to lead nowhere."""

    association_id: Text = ""
    public_ip: Text = ""


async def disassociate_address(account: Account, asked: DisassociateAddress) -> Answer:
    """Have a public address lead nowhere."""
    if asked.association_id:
        wanted = await account.find(ASSOCIATION, asked.association_id)
    else:
        wanted = (await _find(account, "", asked.public_ip))["id"]

    def run(transaction: Transaction) -> None:
        row = FLOATING_IPS.get_owned(transaction, wanted)
        if asked.association_id and not row["port_id"]:
            raise missing(ASSOCIATION, asked.association_id)
        floating_ips.change(transaction, row, {"port_id": None})

    await account.write_net(run)
    return None


ROUTES = (
    reads(describe_addresses, DescribeAddresses),
    changes(allocate_address, AllocateAddress),
    changes(release_address, ReleaseAddress),
    changes(associate_address, AssociateAddress),
    changes(disassociate_address, DisassociateAddress),
)
