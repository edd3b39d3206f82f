"""EC2 instances."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from atoll.failures import ConflictError
from orchestration.resources.aws.addresses import SOURCE_DEST_CHECK
from orchestration.resources.aws.base import schema, sent
from orchestration.resources.aws.ec2 import (
    ATTACHED_GATEWAY,
    Ec2Type,
    View,
    ec2,
    search,
    tag_specification,
)
from orchestration.resources.aws.launch_templates import launch_parameters, user_data
from orchestration.resources.aws.security_groups import default_group_ids
from orchestration.resources.aws.volumes import attachment_status, detach
from orchestration.resources.managed import claim_entries, dropped_entries, release_entries
from orchestration.resources.properties import LIST, MAP, UNCERTAIN, Property
from orchestration.resources.resource_type import Job
from orchestration.template.evaluator import pick

_LAUNCHED: Final = (
    "ImageId InstanceType KeyName SubnetId SecurityGroupIds SecurityGroups NetworkInterfaces "
    "PrivateIpAddress UserData BlockDeviceMappings LaunchTemplate CpuOptions CreditSpecification "
    "MetadataOptions EbsOptimized DisableApiTermination InstanceInitiatedShutdownBehavior"
)
_ONLINE: Final = {
    "DisableApiTermination": False,
    "EbsOptimized": False,
    "InstanceInitiatedShutdownBehavior": "stop",
}
_OFFLINE: Final = ("InstanceType", "UserData")
"""The attributes that change only while the instance is stopped."""
_DEFAULT_TYPE: Final = "m1.small"
_METADATA_DEFAULTS: Final = {
    "HttpTokens": "optional",
    "HttpEndpoint": "enabled",
    "HttpPutResponseHopLimit": 1,
    "InstanceMetadataTags": "disabled",
}
_DISKS: Final = "BlockDeviceMappings"
_ENDED: Final = ("shutting-down", "terminated")


class Instance(Ec2Type):
    """AWS::EC2::Instance."""

    type, about = "AWS::EC2::Instance", "An instance."
    noun, tagged, listing = "Instance", "instance", ("DescribeInstances", "reservationSet")
    is_restartable = survives_failed_creation = takes_creation_policy = True
    # A guest needs its way out when it first boots.
    follows = (ATTACHED_GATEWAY, "AWS::EC2::Route", "AWS::EC2::SubnetRouteTableAssociation")
    is_stateful = True
    properties = schema(
        replacing="ImageId:image KeyName SubnetId:subnet AvailabilityZone SecurityGroups:list "
        "NetworkInterfaces:maps PrivateIpAddress LaunchTemplate:map CpuOptions:map",
        in_place=f"InstanceType UserData SecurityGroupIds:groups IamInstanceProfile {_DISKS}:maps "
        "MetadataOptions:map CreditSpecification:map DisableApiTermination:bool EbsOptimized:bool "
        "InstanceInitiatedShutdownBehavior PropagateTagsToVolumeOnCreation:bool Tags "
        "Monitoring:bool",
        off="AdditionalInfo Affinity ElasticGpuSpecifications ElasticInferenceAccelerators "
        "EnclaveOptions HibernationOptions HostId HostResourceGroupArn Ipv6AddressCount "
        "Ipv6Addresses KernelId LicenseSpecifications PlacementGroupName "
        "PrivateDnsNameOptions RamdiskId SsmAssociations Tenancy",
        SourceDestCheck=SOURCE_DEST_CHECK,
        Volumes=Property(
            type=LIST,
            is_updatable=True,
            entries=Property(type=MAP, members=schema("VolumeId!:volume Device!")),
        ),
    )
    paths: Mapping[str, str] = {
        "InstanceId": "instanceId",
        "AvailabilityZone": "placement.availabilityZone",
        "PrivateIp": "privateIpAddress",
        "PrivateDnsName": "privateDnsName",
        "PublicIp": "ipAddress",
        "PublicDnsName": "ipAddress",  # instances have no public names
        "VpcId": "vpcId",
    }

    async def create(self, job: Job) -> str:
        """Launch the instance."""
        tagged = ["instance", *(["volume"] if job["PropagateTagsToVolumeOnCreation"] else [])]
        response = await ec2(
            job,
            "RunInstances",
            **launch_parameters(sent(job, _LAUNCHED))
            | {"UserData": user_data(job, job["UserData"]) or None},
            Placement=sent(job, "AvailabilityZone"),
            IamInstanceProfile=_profile(job),
            Monitoring={"Enabled": job["Monitoring"]},
            TagSpecification=[tag_specification(job, name) for name in tagged],
            MinCount=1,
            MaxCount=1,
            ClientToken=job.mark,
        )
        return self.id_of(response)

    def id_of(self, view: View) -> str:
        """Return the id of a reservation's instance."""
        return str(view["instancesSet"][0]["instanceId"])

    async def view(self, job: Job) -> View:
        """Return the instance, without its reservation."""
        view: View = (await super().view(job))["instancesSet"][0]
        return view

    def changes(self, former: Mapping[str, Any], properties: Mapping[str, Any]) -> Sequence[str]:
        """Of the disks, only `DeleteOnTermination` changes in place; an unknown name replaces."""
        names = list(super().changes(former, properties))
        old, new = former.get(_DISKS), properties.get(_DISKS)
        if old != UNCERTAIN and _without_flags(old or []) != _without_flags(new or []):
            names.append(f"{_DISKS}.Ebs")
        return names

    async def update(self, job: Job) -> None:
        """Change what a running instance allows; `settle` does the rest."""
        changed = self.changed(job)
        for name in sorted(changed & _ONLINE.keys()):
            await _modify(job, **{name: {"Value": job[name] or _ONLINE[name]}})
        if "SecurityGroupIds" in changed:
            vpc_id = (await self.view(job))["vpcId"]
            await _modify(
                job, GroupId=job["SecurityGroupIds"] or await default_group_ids(job, vpc_id)
            )
        if _DISKS in changed:
            await _modify(job, BlockDeviceMapping=list(map(_deletion_flag, _ebs_devices(job))))
        if "MetadataOptions" in changed:
            options = _METADATA_DEFAULTS | (job["MetadataOptions"] or {})
            await ec2(job, "ModifyInstanceMetadataOptions", InstanceId=job.id, **options)
        if "CreditSpecification" in changed:
            option = pick(job["CreditSpecification"], ["CPUCredits"]) or "standard"
            entries = [{"InstanceId": job.id, "CpuCredits": option}]
            await ec2(job, "ModifyInstanceCreditSpecification", InstanceCreditSpecification=entries)
        if "Monitoring" in changed:
            action = "MonitorInstances" if job["Monitoring"] else "UnmonitorInstances"
            await ec2(job, action, InstanceId=[job.id])
        if "IamInstanceProfile" in changed:
            await _change_profile(job)
        await super().update(job)
        await job.note(offline=sorted(changed.intersection(_OFFLINE)))

    async def settle(self, job: Job) -> bool:
        """Wait for the instance. For a new type or user data, stop it and start it again."""
        state = await self._state(job)
        if names := job.memory.get("offline"):
            if state == "running":
                await job.note(restarts=True)
                await ec2(job, "StopInstances", InstanceId=[job.id])
            elif state == "stopped":
                for name in names:
                    is_data = name == "UserData"
                    value = user_data(job, job[name]) if is_data else job[name] or _DEFAULT_TYPE
                    await _modify(job, **{name: {"Value": value}})
                await job.note(offline=[])
            return False
        if job.memory.get("restarts"):
            if state == "stopped":
                await ec2(job, "StartInstances", InstanceId=[job.id])
            if state != "stopping":
                await job.note(restarts=False)
            return False
        if state not in ("running", "stopped"):
            return False
        return "Volumes" not in self.changed(job) or await _reconcile_volumes(job)

    async def _state(self, job: Job) -> str:
        view = await self.view(job)
        if (state := str(view["instanceState"]["name"])) in _ENDED:
            reason = pick(view, ["stateReason", "message"]) or ""
            raise ConflictError(f"The instance {job.id} is {state}. {reason}".strip())
        return state

    async def check_health(self, job: Job) -> None:
        """Check that the instance is not terminated."""
        await self._state(job)

    async def suspend(self, job: Job) -> bool:
        """Stop the instance."""
        if (state := await self._state(job)) == "running":
            await ec2(job, "StopInstances", InstanceId=[job.id])
        return state == "stopped"

    async def resume(self, job: Job) -> bool:
        """Start the instance."""
        if (state := await self._state(job)) == "stopped":
            await ec2(job, "StartInstances", InstanceId=[job.id])
        return state == "running"

    async def delete(self, job: Job) -> bool:
        """Terminate the instance. One that failed to build looks terminated, but needs this too."""
        response = await ec2(job, "TerminateInstances", InstanceId=[job.id])
        return bool(response["instancesSet"][0]["currentState"]["name"] == "terminated")


async def _modify(job: Job, **attribute: Any) -> None:
    await ec2(job, "ModifyInstanceAttribute", InstanceId=job.id, **attribute)


def _profile(job: Job) -> View | None:
    value = job["IamInstanceProfile"]
    return {"Arn" if value.startswith("arn:") else "Name": value} if value else None


async def _change_profile(job: Job) -> None:
    listing = "DescribeIamInstanceProfileAssociations", "iamInstanceProfileAssociationSet"
    views = await search(job, *listing, {"instance-id": job.id})
    old, new = views[0]["associationId"] if views else None, _profile(job)
    if old and new:
        action = "ReplaceIamInstanceProfileAssociation"
        await ec2(job, action, AssociationId=old, IamInstanceProfile=new)
    elif old:
        await ec2(job, "DisassociateIamInstanceProfile", AssociationId=old)
    elif new:
        await ec2(job, "AssociateIamInstanceProfile", InstanceId=job.id, IamInstanceProfile=new)


def _without_flags(value: Any) -> Any:
    if isinstance(value, list):
        return [_without_flags(entry) for entry in value]
    if isinstance(value, dict):
        return {key: _without_flags(value[key]) for key in value.keys() - {"DeleteOnTermination"}}
    return str(value)


def _ebs_devices(job: Job) -> list[View]:
    return [device for device in job[_DISKS] or () if isinstance(device.get("Ebs"), dict)]


def _deletion_flag(device: View) -> View:
    flag = {"DeleteOnTermination": device["Ebs"].get("DeleteOnTermination", True)}
    return {"DeviceName": device.get("DeviceName"), "Ebs": flag}


async def _reconcile_volumes(job: Job) -> bool:
    """Attach the template's `Volumes`, after detaching those that it dropped."""
    await claim_entries(job, "Volumes")
    for entry in dropped_entries(job, "Volumes"):
        if not await detach(job, entry["VolumeId"], job.id):
            return False
    await release_entries(job, "Volumes")
    for entry in job["Volumes"] or ():
        if not (status := await attachment_status(job, entry["VolumeId"], job.id)):
            await ec2(job, "AttachVolume", InstanceId=job.id, **entry)
        if status != "attached":
            return False
    return True
