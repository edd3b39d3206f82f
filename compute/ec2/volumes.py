"""Volumes, and which instances have them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, Final

from pydantic import Field

from atoll.json_types import Json
from atoll.times import format_time_ms
from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import Asked, Listed, Off, Tagged, Text, Texts
from compute.ec2.ids import INSTANCE, SNAPSHOT, VOLUME, Id
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.records import Fact
from compute.service import servers
from compute.service.sagas.attach import attach, detach
from volume.service import attachments, types, volumes
from volume.service.transaction import Transaction
from volume.service.volumes import NewVolume

STANDARD: Final = "standard"
"""What the usual type of volumes is called here."""
_STATES: Final = {"creating": "creating", "available": "available", "error": "error"}
_IN_USE: Final = "in-use"

VOLUMES = Listing(
    id="volumeId",
    time="createTime",
    kind=VOLUME,
    filters=(
        *("volume-id", "availability-zone", "create-time", "encrypted", "size", "snapshot-id"),
        *("status", "volume-type", "multi-attach-enabled"),
    ),
    others={
        "attachment.attach-time": "attachmentSet.attachTime",
        "attachment.delete-on-termination": "attachmentSet.deleteOnTermination",
        "attachment.device": "attachmentSet.device",
        "attachment.instance-id": "attachmentSet.instanceId",
        "attachment.status": "attachmentSet.status",
    },
)


async def show_volumes(account: Account) -> list[Shown]:
    """Return the project's volumes as EC2 shows them."""

    def run(transaction: Transaction) -> tuple[list[Json], list[Json], dict[str, str]]:
        rows = volumes.of_project(transaction)
        held = attachments.of_volumes(transaction, *(row["id"] for row in rows))
        names = {one["id"]: one["name"] for one in types.list_types(transaction)}
        return rows, held, names

    rows, held, names = await account.read_volumes(run)
    shown = await _attachments(account, held)
    return [
        {
            **_show(row, names.get(row["type_id"], "")),
            "attachmentSet": [one for one in shown if one["volumeId"].resource_id == row["id"]],
        }
        for row in rows
    ]


def _show(row: Json, type_name: str) -> Shown:
    return {
        "volumeId": Id(VOLUME, row["id"]),
        "size": row["size_gib"],
        "snapshotId": Id(SNAPSHOT, row["snapshot_id"]) if row["snapshot_id"] else "",
        "availabilityZone": row["zone"],
        "status": _STATES.get(row["status"], _IN_USE),
        "createTime": moment(row["created_at"]),
        "attachmentSet": [],
        "volumeType": STANDARD if type_name == types.DEFAULT else type_name,
        "encrypted": False,
        "multiAttachEnabled": False,
        "tagSet": named(row["name"]),
    }


def moment(time: str) -> str:
    """Return a time of the volume service with its zone."""
    return f"{time[:23]}Z"


async def _attachments(account: Account, held: Iterable[Json]) -> list[dict[str, Any]]:
    """Return attachments as EC2 shows them.

    Only those that the compute service made have an instance: a client may name any server.
    """
    rows = list(held)
    disks = {
        disk["attachment_id"]: disk
        for disk in await account.read_compute(
            servers.disks_of, *{row["server_id"] for row in rows if row["is_guarded"]}
        )
    }
    named = await account.facts_of((disk["id"] for disk in disks.values()), Fact.DEVICE)
    devices = {id_: named.get(disk["id"]) for id_, disk in disks.items()}
    return [
        {
            "volumeId": Id(VOLUME, row["volume_id"]),
            "instanceId": Id(INSTANCE, row["server_id"]) if row["is_guarded"] else None,
            "device": devices.get(row["id"]) or row["device"],
            "status": "attached" if row["status"] == "attached" else "attaching",
            "attachTime": moment(row["attached_at"]) if row["attached_at"] else None,
            "deleteOnTermination": disks.get(row["id"], {}).get("dies_with_server", False),
        }
        for row in rows
    ]


class DescribeVolumes(Listed):
    """Which volumes to show."""

    volume_id: Texts = ()


async def describe_volumes(account: Account, asked: DescribeVolumes) -> Answer:
    """Show volumes."""
    shown = await show_volumes(account)
    page, token = await account.select(shown, asked.volume_id, asked, VOLUMES)
    return {"volumeSet": page, "nextToken": token}


class DescribeVolumeStatus(DescribeVolumes):
    """Which volumes to show."""


async def describe_volume_status(account: Account, asked: DescribeVolumeStatus) -> Answer:
    """Show whether volumes are in order."""
    shown = await show_volumes(account)
    page, token = await account.select(shown, asked.volume_id, asked, VOLUMES)
    told = [
        {
            "volumeId": one["volumeId"],
            "availabilityZone": one["availabilityZone"],
            "volumeStatus": {"status": "impaired" if one["status"] == "error" else "ok"},
        }
        for one in page
    ]
    return {"volumeStatusSet": told, "nextToken": token}


class CreateVolume(Tagged):
    """A new volume."""

    availability_zone: Text = ""
    size: Annotated[int, Field(ge=1)] | None = None
    snapshot_id: Text = ""
    volume_type: Text = STANDARD
    encrypted: Off = False
    multi_attach_enabled: Off = False
    client_token: Annotated[str, Field(max_length=64)] = ""


async def create_volume(account: Account, asked: CreateVolume) -> Answer:
    """Create a volume."""
    if asked.size is None and not asked.snapshot_id:
        raise Ec2Error("MissingParameter", "The request must contain the parameter size/snapshotId")
    tags = tags_for(VOLUME, asked.tag_specification)
    new = NewVolume(
        id=account.uuid_for(asked.client_token),
        size_gib=asked.size,
        name=tags.get(NAME),
        type=None if asked.volume_type == STANDARD else asked.volume_type,
        zone=asked.availability_zone,
        snapshot_id=await account.find(SNAPSHOT, asked.snapshot_id) if asked.snapshot_id else "",
    )

    def run(transaction: Transaction) -> Json:
        for there in volumes.of_project(transaction):
            if there["id"] == new.id:
                _check_same(asked, new, there)
                return there
        return volumes.create(transaction, new)

    row = await account.write_volumes(run)
    await account.tag(VOLUME, [row["id"]], tags)
    return {**_show(row, asked.volume_type), "tagSet": tag_set(tags)}


def _check_same(asked: CreateVolume, new: NewVolume, there: Json) -> None:
    """Check that a volume is what a repeated request asks for.

    Raises:
        Refusal: the client token was used for another volume.
    """
    told = (new.size_gib or there["size_gib"], new.snapshot_id)
    if told != (there["size_gib"], there["snapshot_id"]):
        raise Ec2Error(
            "IdempotentParameterMismatch",
            f"The client token {asked.client_token} was used for a request with other parameters.",
        )


class DeleteVolume(Asked):
    """Which volume to delete."""

    volume_id: Text


async def delete_volume(account: Account, asked: DeleteVolume) -> Answer:
    """Delete a volume that no instance has."""
    volume_id = await account.find(VOLUME, asked.volume_id)
    row = await account.read_volumes(volumes.get, volume_id)
    if _STATES.get(row["status"]) is None:
        raise Ec2Error("VolumeInUse", f"Volume {asked.volume_id} is currently {row['status']}.")
    await account.write_volumes(volumes.delete, volume_id)
    await account.forget(asked.volume_id)
    return None


class ModifyVolume(Asked):
    """How to change a volume."""

    volume_id: Text
    size: Annotated[int, Field(ge=1)]


async def modify_volume(account: Account, asked: ModifyVolume) -> Answer:
    """Let a volume grow that no instance has."""
    volume_id = await account.find(VOLUME, asked.volume_id)
    before = await account.read_volumes(volumes.get, volume_id)
    await account.write_volumes(volumes.extend, volume_id, asked.size)
    now = format_time_ms(account.ec2.compute.now_s() * 1000)
    told = {
        "volumeId": asked.volume_id,
        "modificationState": "completed",
        "targetSize": asked.size,
        "originalSize": before["size_gib"],
        "progress": 100,
        "startTime": now,
        "endTime": now,
    }
    return {"volumeModification": told}


class AttachVolume(Asked):
    """A volume for an instance."""

    volume_id: Text
    instance_id: Text
    device: Annotated[str, Field(max_length=32)]


async def attach_volume(account: Account, asked: AttachVolume) -> Answer:
    """Attach a volume to an instance."""
    server_id = await account.find(INSTANCE, asked.instance_id)
    volume_id = await account.find(VOLUME, asked.volume_id)
    disk = await attach(account.ec2.compute, account.in_compute(), server_id, volume_id)
    await account.note(Fact.DEVICE, {disk["id"]: asked.device})
    return _change(account, asked.volume_id, asked.instance_id, asked.device, "attaching")


class DetachVolume(Asked):
    """Which volume to detach."""

    volume_id: Text
    instance_id: Text = ""
    device: Text = ""
    force: Off = False


async def detach_volume(account: Account, asked: DetachVolume) -> Answer:
    """Detach a volume from its instance."""
    shown = await account.ec2.ids.settle(await show_volumes(account))
    found = [
        one
        for volume in shown
        for one in volume["attachmentSet"]
        if one["volumeId"] == asked.volume_id and one["instanceId"]
    ]
    volume_id = await account.find(VOLUME, asked.volume_id)
    if not found:
        raise Ec2Error("IncorrectState", f"Volume '{asked.volume_id}' is in the 'available' state.")
    (held,) = found
    for name, wanted in (("instanceId", asked.instance_id), ("device", asked.device)):
        if wanted not in ("", held[name]):
            told = f"The volume is attached to {held['instanceId']} as {held['device']}."
            raise Ec2Error("InvalidAttachment.NotFound", told)
    server_id = await account.find(INSTANCE, held["instanceId"])
    await account.write_compute(detach, server_id, volume_id)
    return _change(account, asked.volume_id, held["instanceId"], held["device"], "detaching")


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
    changes(create_volume, CreateVolume),
    changes(delete_volume, DeleteVolume),
    changes(modify_volume, ModifyVolume),
    changes(attach_volume, AttachVolume),
    changes(detach_volume, DetachVolume),
)
