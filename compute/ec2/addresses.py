"""Elastic IP addresses, which are Neutron's floating IPs."""

from __future__ import annotations

from typing import Any

from compute.clients.networks import Port
from compute.ec2.account import Account, tags_for
from compute.ec2.errors import Ec2Error, invalid_value
from compute.ec2.forms import CreateRequest, Ec2Request, ListRequest, Text, Texts
from compute.ec2.ids import ADDRESS, ASSOCIATION, INSTANCE, INTERFACE, Id, not_found
from compute.ec2.listing import ListSpec, View
from compute.ec2.operation import Result, changes, reads
from compute.service import interfaces, servers
from net.facade.values import FloatingIp

ADDRESSES = ListSpec(
    id="allocationId",
    kind=ADDRESS,
    filters=(
        *("allocation-id", "association-id", "domain", "instance-id", "network-interface-id"),
        *("network-interface-owner-id", "private-ip-address", "public-ip"),
    ),
)


async def external_network(account: Account) -> str:
    """Return the id of the external network to use; raises Ec2Error if there is none."""
    network_id = await account.networks.external_network()
    if network_id is None:
        raise Ec2Error("InsufficientAddressCapacity", "This cloud has no external network.")
    return network_id


async def show_addresses(account: Account) -> list[View]:
    """Return the project's addresses in EC2's form."""
    floating_ips = await account.networks.floating_ips()
    port_ids = [ip.port_id for ip in floating_ips if ip.port_id]
    # Tenants can write a port's `device_id`, so only compute's table links it to a server.
    attached = await account.read_compute(interfaces.of_ports, account.project_id, port_ids)
    server_ids = {port_id: row["server_id"] for port_id, row in attached.items()}
    return [_show(account, ip, server_ids.get(ip.port_id)) for ip in floating_ips]


def _show(account: Account, ip: FloatingIp, server_id: str | None) -> View:
    view: dict[str, Any] = {
        "allocationId": Id(ADDRESS, ip.id),
        "publicIp": ip.address,
        "domain": "vpc",
        "tagSet": {},
    }
    if not ip.port_id:
        return view
    return {
        **view,
        "associationId": Id(ASSOCIATION, ip.id),
        "instanceId": Id(INSTANCE, server_id) if server_id else "",
        "networkInterfaceId": Id(INTERFACE, ip.port_id),
        "networkInterfaceOwnerId": account.id,
        "privateIpAddress": ip.fixed_ip,
    }


class DescribeAddresses(ListRequest):
    """Selects addresses by allocation id or IP."""

    allocation_id: Texts = ()
    public_ip: Texts = ()


async def describe_addresses(account: Account, params: DescribeAddresses) -> Result:
    """List the project's Elastic IP addresses."""
    views = await show_addresses(account)
    for ip in params.public_ip:
        if ip not in [one["publicIp"] for one in views]:
            raise Ec2Error("InvalidAddress.NotFound", f"Address '{ip}' not found.")
    if params.public_ip:
        views = [one for one in views if one["publicIp"] in params.public_ip]
    page, _ = await account.select(views, params.allocation_id, params, ADDRESSES)
    return {"addressesSet": page}


class AllocateAddress(CreateRequest):
    """The domain and tags of a new address."""

    domain: Text = "vpc"


async def allocate_address(account: Account, params: AllocateAddress) -> Result:
    """Allocate an Elastic IP address from the external network."""
    if params.domain != "vpc":
        raise invalid_value(params.domain, "Domain", "It must be vpc.")
    tags = tags_for(ADDRESS, params.tag_specification)
    ip = await account.networks.create_floating_ip(await external_network(account))
    await account.tag(ADDRESS, [ip.id], tags)
    return {"allocationId": Id(ADDRESS, ip.id), "publicIp": ip.address, "domain": "vpc"}


class _AddressRequest(Ec2Request):
    """Names one address, by allocation id or IP."""

    allocation_id: Text = ""
    public_ip: Text = ""


async def _find(account: Account, allocation_id: str, public_ip: str) -> FloatingIp:
    """Return the floating IP that a request names."""
    if bool(allocation_id) == bool(public_ip):
        message = "The request must contain either AllocationId or PublicIp."
        raise Ec2Error("MissingParameter", message)
    uuid = await account.find(ADDRESS, allocation_id) if allocation_id else ""
    for ip in await account.networks.floating_ips():
        if uuid == ip.id or public_ip == ip.address:
            return ip
    if allocation_id:
        raise not_found(ADDRESS, allocation_id)
    raise Ec2Error("InvalidAddress.NotFound", f"Address '{public_ip}' not found.")


class ReleaseAddress(_AddressRequest):
    """The address to release."""


async def release_address(account: Account, params: ReleaseAddress) -> Result:
    """Release an Elastic IP address that is not associated."""
    ip = await _find(account, params.allocation_id, params.public_ip)
    if not await account.networks.delete_unused_floating_ip(ip.id):
        raise Ec2Error("InvalidIPAddress.InUse", f"Address {ip.address} is in use.")
    (short_id,) = await account.ec2.ids.resolve([Id(ADDRESS, ip.id)])
    await account.forget(short_id)
    return None


class AssociateAddress(_AddressRequest):
    """An address, and the instance or network interface to associate it with."""

    instance_id: Text = ""
    network_interface_id: Text = ""
    private_ip_address: Text = ""
    allow_reassociation: bool = True


async def associate_address(account: Account, params: AssociateAddress) -> Result:
    """Associate an Elastic IP address with an instance or a network interface."""
    ip = await _find(account, params.allocation_id, params.public_ip)
    if bool(params.instance_id) == bool(params.network_interface_id):
        message = "The request must contain either InstanceId or NetworkInterfaceId."
        raise Ec2Error("MissingParameter", message)
    if params.instance_id:
        port_id = (await _port_of(account, params.instance_id)).id
    else:
        port_id = await account.find(INTERFACE, params.network_interface_id)
    if not await account.networks.associate(
        ip.id, port_id, params.private_ip_address, may_move=params.allow_reassociation
    ):
        raise Ec2Error("Resource.AlreadyAssociated", f"Address {ip.address} is already associated.")
    return {"return": True, "associationId": Id(ASSOCIATION, ip.id)}


async def _port_of(account: Account, instance_id: str) -> Port:
    """Return the first network interface of an instance."""
    server_id = await account.find(INSTANCE, instance_id)
    await account.read_compute(servers.find, server_id)
    ports = (await account.ec2.compute.ports([server_id])).get(server_id)
    if not ports:
        message = f"The instance {instance_id} has no network interface yet."
        raise Ec2Error("InvalidInstanceID", message)
    return ports[0]


class DisassociateAddress(Ec2Request):
    """The address to disassociate, by association id or IP."""

    association_id: Text = ""
    public_ip: Text = ""


async def disassociate_address(account: Account, params: DisassociateAddress) -> Result:
    """Disassociate an Elastic IP address from its network interface."""
    if params.association_id:
        floating_ip_id = await account.find(ASSOCIATION, params.association_id)
    else:
        floating_ip_id = (await _find(account, "", params.public_ip)).id
    if not await account.networks.disassociate(floating_ip_id) and params.association_id:
        raise not_found(ASSOCIATION, params.association_id)
    return None


ROUTES = (
    reads(describe_addresses, DescribeAddresses),
    changes(allocate_address, AllocateAddress),
    changes(release_address, ReleaseAddress),
    changes(associate_address, AssociateAddress),
    changes(disassociate_address, DisassociateAddress),
)
