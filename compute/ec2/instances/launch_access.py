"""Applies IAM's policies to a launch, once its template, names and defaults are resolved."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.aws.principal import Access
from compute.ec2.access import Accesses
from compute.ec2.account import Account
from compute.ec2.ebs.types import show_type
from compute.ec2.ids import GROUP, INSTANCE, INTERFACE, SNAPSHOT, SUBNET, VOLUME, VPC, Id
from compute.ec2.instances.disks import Disk
from compute.ec2.instances.specification import Specification
from compute.ec2.instances.view import show_metadata_options
from compute.ec2.listing import View
from compute.ec2.network.launch import InterfacePlan
from compute.ec2.options import InstanceOptions
from compute.ec2.selection import default_groups
from compute.ec2.zones import read_zones, zone_name


async def authorize_launch(
    account: Account,
    params: Specification,
    used: Sequence[Id | str],
    nics: InterfacePlan,
    disks: Sequence[Disk],
    options: InstanceOptions,
) -> None:
    """Raise ForbiddenError unless the caller's policies allow all that a launch uses and creates.

    Args:
        params: merged with the launch template, and with the instance type.
        used: the image, the key pair and the launch template.
    """
    if account.user.principal is None:
        return
    accesses = Accesses(account, "RunInstances", params)
    snapshots = [
        Id(SNAPSHOT, disk.mapping["uuid"])
        for disk in disks
        if disk.mapping.get("source_type") == "snapshot"
    ]
    ids = [*used, *snapshots, *await _networking(account, accesses, params, nics)]
    needed: list[Access] = await accesses.existing(await account.ec2.ids.resolve(ids))
    # Without a zone the scheduler chooses one, so policies cannot rely on any.
    letter = (await read_zones(account)).letter(nics.zone)
    zone = {"availabilityZone": zone_name(account.ec2.region, letter)} if nics.zone else {}
    instance = {
        "ebsOptimized": params.ebs_optimized,
        "iamInstanceProfile": options.get("profile"),
        "instanceType": params.instance_type,
        "metadataOptions": show_metadata_options(options.get("metadata", {})),
        "rootDeviceType": "ebs",
        **({"placement": {"tenancy": "default", **zone}} if zone else {}),
    }
    needed += accesses.new(INSTANCE.name, instance)
    for disk in disks:
        needed += accesses.new(VOLUME.name, {**_volume(disk), **zone})
    views = [{"subnetId": Id(SUBNET, it.id), "vpcId": Id(VPC, it.vpc_id)} for it in nics.subnets]
    for view in await account.ec2.ids.resolve(views) or [{}]:
        needed += accesses.new(INTERFACE.name, view | zone)
    account.user.authorize(*needed)


async def _networking(
    account: Account, accesses: Accesses, params: Specification, nics: InterfacePlan
) -> list[Id | str]:
    """Return the subnets, the groups, and the existing interfaces with their groups."""
    existing = [id_ for nic in params.network_interface if (id_ := nic.network_interface_id)]
    ids: list[Id | str] = [*existing, *(Id(SUBNET, subnet.id) for subnet in nics.subnets)]
    if existing:
        views = await accesses.inventory.views(INTERFACE.name, existing)
        ids += [group["groupId"] for view in views for group in view.get("groupSet", ())]
    if len(nics.subnets) > len(existing):
        ids += [Id(GROUP, id_) for id_ in nics.group_ids or await default_groups(account)]
    return [*ids, *params.security_group_id]  # the plan of a cloud without networks has no groups


def _volume(disk: Disk) -> View:
    view = {"encrypted": disk.options.get("encrypted", False)}
    if not disk.mapping:  # a flavor's local disk
        return view
    size_gib, native = disk.mapping["volume_size"], disk.mapping.get("volume_type")
    return {**view, "size": size_gib, **show_type(native, size_gib, disk.options)}
