"""Launch templates and key pairs: what instances are launched from."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Final

from orchestration.resources.aws.base import call, generated_name, ignoring, schema, sent
from orchestration.resources.aws.ec2 import Ec2Type, ec2, tag_specification
from orchestration.resources.resource_type import Job
from orchestration.resources.user_data import decode

_WIRE_NAMES: Final = {
    **{
        f"{name}s": name
        for name in (
            *("BlockDeviceMapping", "NetworkInterface", "SecurityGroup", "SecurityGroupId"),
            *("TagSpecification", "Tag", "LicenseSpecification", "ElasticGpuSpecification"),
        )
    },
    "Groups": "SecurityGroupId",
    "GroupSet": "SecurityGroupId",
    "CPUCredits": "CpuCredits",
}
_NAME_LENGTH_MAX: Final = 128


def launch_parameters(value: Any) -> Any:
    """Return the properties of an instance or a launch template under EC2's names."""
    if isinstance(value, list):
        return [launch_parameters(entry) for entry in value]
    if not isinstance(value, dict):
        return value
    params = {_WIRE_NAMES.get(name, name): launch_parameters(part) for name, part in value.items()}
    if "NoDevice" in params:
        params["NoDevice"] = ""
    if isinstance(names := params.get("SecurityGroup"), list):  # `Ref` yields ids, not names
        ids = [name for name in names if str(name).startswith("sg-")]
        params["SecurityGroup"] = [name for name in names if name not in ids]
        params["SecurityGroupId"] = [*params.get("SecurityGroupId", ()), *ids]
    return params


def user_data(job: Job, encoded: Any) -> str:
    """Return user data with signal URLs that guests can reach."""
    text = decode(str(encoded or "")).decode(errors="surrogateescape")  # it may be binary
    return b64encode(job.for_guests(text).encode(errors="surrogateescape")).decode()


class LaunchTemplate(Ec2Type):
    """AWS::EC2::LaunchTemplate."""

    type, about = "AWS::EC2::LaunchTemplate", "A launch template; each update adds a version."
    noun, tagged, has_token = "LaunchTemplate", "launch-template", True
    listing = "DescribeLaunchTemplates", "launchTemplates"
    properties = schema(
        replacing="LaunchTemplateName",
        in_place="LaunchTemplateData!:map VersionDescription TagSpecifications:maps",
    )
    paths: Mapping[str, str] = {
        "LaunchTemplateId": "launchTemplateId",
        "DefaultVersionNumber": "defaultVersionNumber",
        "LatestVersionNumber": "latestVersionNumber",
    }

    def creation(self, job: Job) -> dict[str, Any]:
        """Return the name, the first version and the tags."""
        name = job["LaunchTemplateName"] or generated_name(job, _NAME_LENGTH_MAX)
        return {
            **self._version(job),
            "LaunchTemplateName": name,
            "TagSpecification": [tag_specification(job, self.tagged, _tags(job.properties))],
            "ClientToken": job.mark,
        }

    def _version(self, job: Job) -> dict[str, Any]:
        data = launch_parameters(job["LaunchTemplateData"])
        if "UserData" in data:
            data["UserData"] = user_data(job, data["UserData"])
        return {"LaunchTemplateData": data, **sent(job, "VersionDescription")}

    def _digest(self, job: Job) -> str:
        return sha256(json.dumps(self._version(job), sort_keys=True).encode()).hexdigest()

    async def update(self, job: Job) -> None:
        """Add a version, and change the tags."""
        if self.changed(job) & {"LaunchTemplateData", "VersionDescription"}:
            params = self._version(job)
            await ec2(job, "CreateLaunchTemplateVersion", LaunchTemplateId=job.id, **params)
        await super().update(
            job.saying({"Tags": _tags(job.properties)}, {"Tags": _tags(job.former)})
        )

    async def settle(self, job: Job) -> bool:
        """Record the version that has the template's data.

        A rollback adds a version too. It must yield the former number, or the instances that were
        launched from that would be replaced.
        """
        digest, versions = self._digest(job), dict(job.memory.get("versions", ())[-2:])
        number = versions.pop(digest, None) or (await self.view(job))["latestVersionNumber"]
        await job.note(versions=[*map(list, versions.items()), [digest, number]])
        return True

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the id and the version numbers."""
        attributes = dict(await super().show(job))
        if versions := job.memory.get("versions"):
            attributes["LatestVersionNumber"] = versions[-1][1]
        return attributes


def _tags(properties: Mapping[str, Any]) -> list[Any]:
    entries = properties.get("TagSpecifications")
    return (
        [tag for entry in entries for tag in entry.get("Tags", ())]
        if isinstance(entries, list)
        else []
    )


class KeyPair(Ec2Type):
    """AWS::EC2::KeyPair."""

    type, about = (
        "AWS::EC2::KeyPair",
        "A key pair; a new private key is in SSM, at /ec2/keypair/ID.",
    )
    noun, tagged, listing = "KeyPair", "key-pair", ("DescribeKeyPairs", "keySet")
    properties = schema(replacing="KeyName! KeyType KeyFormat PublicKeyMaterial", in_place="Tags")
    paths: Mapping[str, str] = {
        "KeyPairId": "keyPairId",
        "KeyName": "keyName",
        "KeyFingerprint": "keyFingerprint",
    }

    def has_data(self, properties: Mapping[str, Any]) -> bool:
        """Return whether the key is generated."""
        return not properties.get("PublicKeyMaterial")

    async def create(self, job: Job) -> str:
        """Import the public key, or create a pair and store its private key."""
        params = self.creation(job) | sent(job, "KeyName")
        if public := job["PublicKeyMaterial"]:
            material = b64encode(public.encode()).decode()
            return self.id_of(await ec2(job, "ImportKeyPair", **params, PublicKeyMaterial=material))
        key = await ec2(job, "CreateKeyPair", **params, **sent(job, "KeyType KeyFormat"))
        name = f"/ec2/keypair/{self.id_of(key)}"
        await call(
            job, "ssm", "PutParameter", Name=name, Value=key["keyMaterial"], Type="SecureString"
        )
        return self.id_of(key)

    async def settle(self, job: Job) -> bool:
        """Check that a crash has not lost the private key."""
        if not job["PublicKeyMaterial"] and not job.former:
            await call(job, "ssm", "GetParameter", Name=f"/ec2/keypair/{job.id}")
        return True

    async def delete(self, job: Job) -> bool:
        """Delete the private key and the pair."""
        if not job["PublicKeyMaterial"]:
            with ignoring():
                await call(job, "ssm", "DeleteParameter", Name=f"/ec2/keypair/{job.id}")
        return await super().delete(job)

    def reference(self, thing_id: str, attributes: Mapping[str, Any]) -> Any:
        """Return the name."""
        return attributes.get("KeyName")


TYPES: Final = (LaunchTemplate, KeyPair)
