"""EBS volumes, which are Cinder's, and their attachments to instances."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Final

from pydantic import Field

from atoll.times import format_time_ms
from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.ebs.types import STANDARD, UNENCRYPTED_TAG, choose_type, show_type
from compute.ec2.errors import Ec2Error, invalid_value, unsupported
from compute.ec2.forms import (
    CreateRequest,
    Ec2Request,
    ManagedListRequest,
    Text,
    Texts,
)
from compute.ec2.ids import INSTANCE, SNAPSHOT, VOLUME, Id
from compute.ec2.instances.view import show_instances
from compute.ec2.listing import ListSpec, View, pick
from compute.ec2.operation import Result, changes, reads
from compute.ec2.options import VolumeOptions
from compute.ec2.records import Fact
from compute.ec2.zones import Zones, read_zones
from compute.model.rows import DiskRow
from compute.service import servers
from compute.service.sagas.attach import attach, detach
from compute.service.servers import DISKS, LEAVING
from compute.service.transaction import Transaction
from volume.facade.project import ProjectVolume

_STATES: Final = {"creating": "creating", "available": "available", "error": "error"}
_IN_USE: Final = "in-use"

VOLUMES = ListSpec(
    id="volumeId",
    time="createTime",
    kind=VOLUME,
    filters=(
        *("volume-id", "availability-zone", "create-time", "encrypted", "size", "snapshot-id"),
        *("status", "volume-type", "multi-attach-enabled", "iops", "throughput"),
    ),
    others={
        "attachment.attach-time": "attachmentSet.attachTime",
        "attachment.delete-on-termination": "attachmentSet.deleteOnTermination",
        "attachment.device": "attachmentSet.device",
        "attachment.instance-id": "attachmentSet.instanceId",
        "attachment.status": "attachmentSet.status",
    },
)
MODIFICATIONS = ListSpec(
    id="volumeId",
    has_tags=False,
    filters=(
        *("volume-id", "modification-state", "start-time", "original-size", "target-size"),
        *("original-iops", "target-iops", "original-volume-type", "target-volume-type"),
    ),
)


async def show_volumes(account: Account, volume_id: str = "") -> list[View]:
    """Return the project's volumes in EC2's form, or the one with a UUID."""
    source = account.volumes
    volumes = [await source.volume(volume_id)] if volume_id else await source.volumes()
    ids = [volume.id for volume in volumes]
    disks = await account.read_compute(_disks_of, ids)
    devices = await account.facts_of((disk["id"] for disk in disks.values()), Fact.DEVICE)
    options, zones = await account.options(ids), await read_zones(account)
    return [
        _show(volume, options.get(volume.id, {}), zones, disks.get(volume.id), devices)
        for volume in volumes
    ]


def _disks_of(tx: Transaction, volume_ids: Sequence[str]) -> dict[str, DiskRow]:
    """Return the disks by which volumes are attached to servers, by volume id.

    Cinder's attachments would show a change only some time after its request.
    """
    return {row["volume_id"]: row for row in tx.where(DISKS, DISKS.c.volume_id.in_(volume_ids))}


def _show(
    volume: ProjectVolume,
    options: VolumeOptions,
    zones: Zones,
    disk: DiskRow | None,
    devices: Mapping[str, str],
) -> View:
    letter, is_encrypted = options.get("zone"), options.get("encrypted") or volume.is_encrypted
    status = _STATES.get(volume.status, _IN_USE)
    return {
        "volumeId": Id(VOLUME, volume.id),
        "size": volume.size_gib,
        "snapshotId": Id(SNAPSHOT, volume.snapshot_id) if volume.snapshot_id else "",
        "availabilityZone": zones.name(letter) if letter else zones.name_of_native(volume.zone),
        "status": _IN_USE if disk and status == "available" else status,
        "createTime": utc_time(volume.created_at),
        "attachmentSet": [_attachment(volume, disk, devices)] if disk else [],
        **show_type(volume.type_name, volume.size_gib, options),
        "encrypted": is_encrypted,
        "multiAttachEnabled": False,
        "tagSet": {
            **named(None if options.get("hides_name") else volume.name),
            **(UNENCRYPTED_TAG if is_encrypted and not volume.is_encrypted else {}),
        },
        "_modification": options.get("modification"),
    }


def utc_time(time: str) -> str:
    """Convert one of Cinder's times, which have no zone, to milliseconds with a trailing Z."""
    return f"{time[:23]}Z"


def _attachment(volume: ProjectVolume, disk: DiskRow, devices: Mapping[str, str]) -> View:
    attached_at = next(
        (
            attachment.attached_at
            for attachment in volume.attachments
            if attachment.id == disk["attachment_id"] and attachment.status == "attached"
        ),
        None,
    )
    status = "attached" if attached_at else "attaching"
    return {
        "volumeId": Id(VOLUME, volume.id),
        "instanceId": Id(INSTANCE, disk["server_id"]),
        "device": devices.get(disk["id"]) or disk["device"],
        "status": "detaching" if disk["state"] == LEAVING else status,
        "attachTime": utc_time(attached_at) if attached_at else None,
        "deleteOnTermination": disk["dies_with_server"],
    }


class DescribeVolumes(ManagedListRequest):
    """Selects volumes by id."""

    volume_id: Texts = ()


async def describe_volumes(account: Account, params: DescribeVolumes) -> Result:
    """List volumes."""
    views = await show_volumes(account)
    page, token = await account.select(views, params.volume_id, params, VOLUMES)
    return {"volumeSet": page, "nextToken": token}


class DescribeVolumeStatus(DescribeVolumes):
    """Selects volumes by id."""


async def describe_volume_status(account: Account, params: DescribeVolumeStatus) -> Result:
    """List whether each volume is ok or impaired."""
    views = await show_volumes(account)
    page, token = await account.select(views, params.volume_id, params, VOLUMES)
    statuses = [
        {
            "volumeId": view["volumeId"],
            "availabilityZone": view["availabilityZone"],
            "volumeStatus": {"status": "impaired" if view["status"] == "error" else "ok"},
        }
        for view in page
    ]
    return {"volumeStatusSet": statuses, "nextToken": token}


class CreateVolume(CreateRequest):
    """The size or snapshot, type and zone of a new volume."""

    UNSUPPORTED = (
        *("KmsKeyId", "OutpostArn", "MultiAttachEnabled", "VolumeInitializationRate", "Operator"),
    )

    availability_zone: Text = ""
    availability_zone_id: Text = ""
    size: Annotated[int, Field(ge=1)] | None = None
    snapshot_id: Text = ""
    volume_type: Text = ""
    iops: Annotated[int, Field(ge=0)] = 0
    throughput: Annotated[int, Field(ge=0)] = 0
    encrypted: bool = False
    client_token: Annotated[str, Field(max_length=64)] = ""


async def create_volume(account: Account, params: CreateVolume) -> Result:
    """Create a volume."""
    if params.size is None and not params.snapshot_id:
        raise Ec2Error("MissingParameter", "The request must contain the parameter size/snapshotId")
    tags = tags_for(VOLUME, params.tag_specification)
    snapshot_id = await account.find(SNAPSHOT, params.snapshot_id) if params.snapshot_id else ""
    native, options = await choose_type(
        account, params, STANDARD, is_encrypted=params.encrypted, snapshot_id=snapshot_id
    )
    zone = params.availability_zone or params.availability_zone_id
    backend_zones = await account.volumes.zones()
    if zone not in backend_zones:
        zones = await read_zones(account)
        options["zone"], zone = zones.letter(zone), zones.native(zone)
    volume, is_new = await account.volumes.create_volume(
        volume_id=account.uuid_for(params.client_token),
        size_gib=params.size,
        name=tags.get(NAME),
        type_name=native,
        zone=zone if zone in backend_zones else "",  # back ends need not have the hosts' zones
        snapshot_id=snapshot_id,
    )
    is_same = params.size in (None, volume.size_gib) and snapshot_id == volume.snapshot_id
    if params.encrypted and not account.ec2.settings.accepts_encrypted:
        is_same &= volume.is_encrypted
    if not is_new and not is_same:
        raise Ec2Error(
            "IdempotentParameterMismatch",
            f"The client token {params.client_token} was used for a request with other parameters.",
        )
    await account.set_options(VOLUME, {volume.id: options})
    await account.tag(VOLUME, [volume.id], tags)
    (view,) = await show_volumes(account, volume.id)
    return {**view, "tagSet": tag_set({**view["tagSet"], **tags})}


class DeleteVolume(Ec2Request):
    """The volume to delete."""

    volume_id: Text


async def delete_volume(account: Account, params: DeleteVolume) -> Result:
    """Delete a volume that is not attached."""
    volume_id = await account.find(VOLUME, params.volume_id)
    (view,) = await show_volumes(account, volume_id)
    if view["status"] == _IN_USE:
        raise Ec2Error("VolumeInUse", f"Volume {params.volume_id} is currently attached.")
    await account.volumes.delete_volume(volume_id)
    await account.forget(params.volume_id)
    return None


class ModifyVolume(Ec2Request):
    """A volume, and its new size in GiB, type or performance."""

    UNSUPPORTED = ("MultiAttachEnabled",)

    volume_id: Text
    size: Annotated[int, Field(ge=1)] | None = None
    volume_type: Text = ""
    iops: Annotated[int, Field(ge=0)] = 0
    throughput: Annotated[int, Field(ge=0)] = 0


async def modify_volume(account: Account, params: ModifyVolume) -> Result:
    """Extend a volume, which may be attached, or change it between AWS's types."""
    volume_id = await account.find(VOLUME, params.volume_id)
    volume = await account.volumes.volume(volume_id)
    stored: VolumeOptions = (await account.options([volume_id])).get(volume_id, {})
    before = show_type(volume.type_name, volume.size_gib, stored)
    native, options = await choose_type(account, params, before["volumeType"])
    if params.volume_type not in ("", before["volumeType"]) and native != volume.type_name:
        raise unsupported(f"Changing the type {before['volumeType']} to {params.volume_type}")
    options["iops"] = params.iops or stored.get("iops", 0)
    options["throughput"] = params.throughput or stored.get("throughput", 0)
    size_gib = params.size or volume.size_gib
    if size_gib < volume.size_gib:
        raise invalid_value(size_gib, "Size", f"It must be at least {volume.size_gib}.")
    if size_gib > volume.size_gib:
        await account.volumes.extend_volume(volume_id, size_gib)
    after = show_type(volume.type_name, size_gib, options)
    now = format_time_ms(account.ec2.compute.now_ms())
    options["modification"] = {
        "originalSize": volume.size_gib,
        "targetSize": size_gib,
        **{f"original{name[0].upper()}{name[1:]}": value for name, value in before.items()},
        **{f"target{name[0].upper()}{name[1:]}": value for name, value in after.items()},
        "startTime": now,
        "endTime": now,
    }
    await account.set_options(VOLUME, {volume_id: options})
    (view,) = await show_volumes(account, volume_id)
    return {"volumeModification": _modification(view)}


def _modification(volume: View) -> View:
    """Return a volume's latest modification. If a back end fails to extend it, its size reverts."""
    has_failed = volume["size"] < volume["_modification"]["targetSize"]
    return {
        "volumeId": volume["volumeId"],
        "modificationState": "failed" if has_failed else "completed",
        "progress": 0 if has_failed else 100,
        **volume["_modification"],
    }


class DescribeVolumesModifications(DescribeVolumes):
    """Selects volumes by id."""


async def describe_volumes_modifications(
    account: Account, params: DescribeVolumesModifications
) -> Result:
    """List the latest modification of each volume that has one."""
    volumes = pick(
        await account.ec2.ids.resolve(await show_volumes(account)), params.volume_id, VOLUMES
    )
    for volume in volumes:
        if params.volume_id and not volume["_modification"]:
            message = f"The volume '{volume['volumeId']}' has no modification."
            raise Ec2Error("InvalidVolumeModification.NotFound", message)
    views = [_modification(volume) for volume in volumes if volume["_modification"]]
    page, token = await account.select(views, (), params, MODIFICATIONS)
    return {"volumeModificationSet": page, "nextToken": token}


class AttachVolume(Ec2Request):
    """A volume, the instance to attach it to, and the device name."""

    UNSUPPORTED = ("EbsCardIndex",)

    volume_id: Text
    instance_id: Text
    device: Annotated[str, Field(max_length=32)]


async def attach_volume(account: Account, params: AttachVolume) -> Result:
    """Attach a volume to an instance."""
    server_id = await account.find(INSTANCE, params.instance_id)
    volume_id = await account.find(VOLUME, params.volume_id)
    (volume,) = await show_volumes(account, volume_id)
    (instance,) = await show_instances(
        account, [await account.read_compute(servers.find, server_id)]
    )
    if volume["status"] != "available":
        code = "VolumeInUse" if volume["status"] == _IN_USE else "IncorrectState"
        raise Ec2Error(code, f"The volume {params.volume_id} is {volume['status']}, not available.")
    options = await account.options([server_id, volume_id])
    if len({stored.get("zone") for stored in options.values()} - {None, ""}) > 1:
        message = f"{params.volume_id} is not in the availability zone of {params.instance_id}."
        raise Ec2Error("InvalidVolume.ZoneMismatch", message)
    if any(params.device == disk["deviceName"] for disk in instance["blockDeviceMapping"]):
        raise invalid_value(params.device, "Device", "The attachment point is already in use.")
    disk = await attach(account.ec2.compute, account.caller, server_id, volume_id)
    await account.set_facts(Fact.DEVICE, {disk["id"]: params.device})
    return _change(account, params.volume_id, params.instance_id, params.device, "attaching")


class DetachVolume(Ec2Request):
    """The volume to detach. The instance and device, if given, must match."""

    volume_id: Text
    instance_id: Text = ""
    device: Text = ""
    force: bool = False


async def detach_volume(account: Account, params: DetachVolume) -> Result:
    """Detach a volume from its instance. Even with Force, a running guest must release it."""
    volume_id = await account.find(VOLUME, params.volume_id)
    (view,) = await account.ec2.ids.resolve(await show_volumes(account, volume_id))
    attachments = view["attachmentSet"]
    if not attachments:
        raise Ec2Error(
            "IncorrectState", f"Volume '{params.volume_id}' is in the 'available' state."
        )
    (attachment,) = attachments
    for name, expected in (("instanceId", params.instance_id), ("device", params.device)):
        if expected not in ("", attachment[name]):
            message = (
                f"The volume is attached to {attachment['instanceId']} as {attachment['device']}."
            )
            raise Ec2Error("InvalidAttachment.NotFound", message)
    server_id = await account.find(INSTANCE, attachment["instanceId"])
    await account.write_compute(detach, server_id, volume_id)
    return _change(
        account, params.volume_id, attachment["instanceId"], attachment["device"], "detaching"
    )


def _change(
    account: Account, volume_id: str, instance_id: str, device: str, status: str
) -> Mapping[str, Any]:
    return {
        "volumeId": volume_id,
        "instanceId": instance_id,
        "device": device,
        "status": status,
        "attachTime": format_time_ms(account.ec2.compute.now_s() * 1000),
        "deleteOnTermination": False,
    }


ROUTES = (
    reads(describe_volumes, DescribeVolumes),
    reads(describe_volume_status, DescribeVolumeStatus),
    reads(describe_volumes_modifications, DescribeVolumesModifications),
    changes(create_volume, CreateVolume),
    changes(delete_volume, DeleteVolume),
    changes(modify_volume, ModifyVolume),
    changes(attach_volume, AttachVolume),
    changes(detach_volume, DetachVolume),
)
