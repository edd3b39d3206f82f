"""EBS volumes and their attachments."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from atoll.failures import ConflictError
from orchestration.resources.aws.base import AwsType, schema, sent
from orchestration.resources.aws.ec2 import Ec2Type, View, ec2, search
from orchestration.resources.cinder import check_growth
from orchestration.resources.resource_type import Job
from orchestration.resources.unmarked import Unmarked

_MODIFIED: Final = "Size VolumeType Iops Throughput"


class Volume(Ec2Type):
    """AWS::EC2::Volume."""

    type, about = "AWS::EC2::Volume", "A volume."
    noun, tagged, has_token = "Volume", "volume", True
    parameters = f"AvailabilityZone AvailabilityZoneId SnapshotId Encrypted {_MODIFIED}"
    survives_failed_creation = True
    is_stateful = True
    properties = schema(
        in_place="Size:int VolumeType Iops:int Throughput:int AutoEnableIO:bool Tags",
        fixed="AvailabilityZone AvailabilityZoneId SnapshotId:snapshot Encrypted:bool",
        off="KmsKeyId MultiAttachEnabled OutpostArn",
    )
    paths: Mapping[str, str] = {"VolumeId": "volumeId"}

    def creation(self, job: Job) -> dict[str, Any]:
        """Add the first zone if there is none, as earlier releases did."""
        zone = {} if job["AvailabilityZoneId"] else {"AvailabilityZone": f"{job.region}a"}
        return zone | super().creation(job)

    def check_update(
        self, names: Sequence[str], former: Mapping[str, Any], properties: Mapping[str, Any]
    ) -> None:
        """Reject changes of immutable properties, and a smaller size."""
        super().check_update(names, former, properties)
        check_growth("Size", former, properties)

    async def update(self, job: Job) -> None:
        """Change the size, type and tags. A rollback leaves a volume that has grown as it is."""
        params = sent(job, " ".join(self.changed(job).intersection(_MODIFIED.split())))
        if params.get("Size", 0) <= int((await self.view(job))["size"]):
            params.pop("Size", None)
        if params:
            await ec2(job, "ModifyVolume", VolumeId=job.id, **params)
        await super().update(job)

    async def settle(self, job: Job) -> bool:
        """Return whether the volume is usable, and has its size."""
        view = await self._healthy_view(job)
        return view["status"] != "creating" and int(view["size"]) >= (job["Size"] or 0)

    async def check_health(self, job: Job) -> None:
        """Check that the volume exists, and has not failed."""
        await self._healthy_view(job)

    async def _healthy_view(self, job: Job) -> View:
        if (view := await self.view(job))["status"] == "error":
            raise ConflictError(f"The volume {job.id} has failed.")
        return view

    async def delete(self, job: Job) -> bool:
        """Delete the volume; `view` raises once it is gone."""
        if (await self.view(job))["status"] not in ("creating", "deleting"):
            await super().delete(job)
        return False


async def attachment_status(job: Job, volume_id: str, instance_id: str) -> str:
    """Return the status of a volume's attachment to an instance; empty if there is none."""
    own = {"volume-id": volume_id, "attachment.instance-id": instance_id}
    views = await search(job, "DescribeVolumes", "volumeSet", own)
    return str(views[0]["attachmentSet"][0]["status"]) if views else ""


async def detach(job: Job, volume_id: str, instance_id: str) -> bool:
    """Detach a volume from an instance, and return whether it is free."""
    status = await attachment_status(job, volume_id, instance_id)
    if status == "attached":
        await ec2(job, "DetachVolume", VolumeId=volume_id, InstanceId=instance_id)
    return not status


class VolumeAttachment(AwsType, Unmarked):
    """AWS::EC2::VolumeAttachment."""

    type, about = "AWS::EC2::VolumeAttachment", "Attaches a volume to an instance."
    properties = schema(replacing="InstanceId!:server VolumeId!:volume Device")

    async def existing(self, job: Job) -> str:
        """Return the attachment's id, if the volume is attached to the instance."""
        ids = job["VolumeId"], job["InstanceId"]
        return "|".join(ids) if await attachment_status(job, *ids) else ""

    async def add(self, job: Job) -> str:
        """Attach the volume. Without a device, it gets the first free one."""
        device = job["Device"] or await _free_device(job)
        await ec2(job, "AttachVolume", **sent(job, "VolumeId InstanceId"), Device=device)
        return f"{job['VolumeId']}|{job['InstanceId']}"

    async def settle(self, job: Job) -> bool:
        """Return whether the volume is attached."""
        if not (status := await attachment_status(job, job["VolumeId"], job["InstanceId"])):
            raise ConflictError(f"The volume {job['VolumeId']} could not be attached.")
        return status == "attached"

    async def delete(self, job: Job) -> bool:
        """Detach the volume."""
        return await detach(job, job["VolumeId"], job["InstanceId"])


async def _free_device(job: Job) -> str:
    attached = {"attachment.instance-id": job["InstanceId"]}
    views = await search(job, "DescribeVolumes", "volumeSet", attached)
    used = {view["attachmentSet"][0]["device"][-1] for view in views}
    return f"/dev/sd{min(set('fghijklmnopqrstuvwxyz') - used, default='z')}"
