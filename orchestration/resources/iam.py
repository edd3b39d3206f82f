"""Resource types for IAM users and their access keys."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from orchestration.resources.managed import managing
from orchestration.resources.properties import ANY, LIST, MAP, Property
from orchestration.resources.resource_type import Job, RefusedError, ResourceType
from orchestration.resources.unmarked import NamedResource

_POLICY: Final = Property(
    type=MAP,
    members={
        "PolicyName": Property(is_required=True),
        "PolicyDocument": Property(type=ANY, is_required=True),
    },
)


def _listed(value: Any) -> list[Any]:
    """Return the entries of a list in an IAM response."""
    members = value.get("member", []) if isinstance(value, Mapping) else []
    return members if isinstance(members, list) else [members]


class User(NamedResource):
    """AWS::IAM::User."""

    type = "AWS::IAM::User"
    about = "An IAM user, with policies."
    unique = ("UserName",)
    properties: Mapping[str, Property] = {
        "UserName": Property(about="The user's name."),
        "Path": Property(default="/", is_updatable=True, about="The user's path."),
        "Policies": Property(type=LIST, entries=_POLICY, default=[], is_updatable=True),
        "ManagedPolicyArns": Property(type=LIST, default=[], is_updatable=True),
        "Groups": Property(type=LIST, default=[], is_updatable=True),
    }
    attributes: Mapping[str, str] = {"Arn": "The user's ARN."}

    def physical_name(self, job: Job) -> str:
        """Return the user's name."""
        return str(job["UserName"] or job.full_name[-64:])

    async def find_named(self, job: Job, name: str) -> str:
        """Return the name if such a user exists, or else an empty string."""
        try:
            await job.store.iam("GetUser", UserName=name)
        except RefusedError as error:
            if error.status != 404:
                raise
            return ""
        return name

    async def create_named(self, job: Job, name: str) -> str:
        """Create the user."""
        await job.store.iam("CreateUser", UserName=name, Path=job["Path"])
        return name

    async def update(self, job: Job) -> None:
        """Update the user's path; `settle` updates policies and groups."""
        if "Path" in self.changes(job.former, job.properties):
            await job.store.iam("UpdateUser", UserName=job.id, NewPath=job["Path"])

    async def settle(self, job: Job) -> bool:
        """Reconcile the template's policies and groups. Those that others have added stay."""
        who = {"UserName": job.id}
        policies, arns, groups = await self._attached(job)
        inline = {one["PolicyName"]: one["PolicyDocument"] for one in job["Policies"]}
        async with managing(job, "Policies") as dropped:
            for name, document in inline.items():
                text = document if isinstance(document, str) else json.dumps(document)
                await job.store.iam("PutUserPolicy", **who, PolicyName=name, PolicyDocument=text)
            for name in policies & {one["PolicyName"] for one in dropped} - inline.keys():
                await job.store.iam("DeleteUserPolicy", **who, PolicyName=name)
        async with managing(job, "ManagedPolicyArns") as dropped:
            for arn in arns & set(dropped):
                await job.store.iam("DetachUserPolicy", **who, PolicyArn=arn)
            for arn in set(job["ManagedPolicyArns"]) - arns:
                await job.store.iam("AttachUserPolicy", **who, PolicyArn=arn)
        async with managing(job, "Groups") as dropped:
            for group in groups & set(dropped):
                await job.store.iam("RemoveUserFromGroup", **who, GroupName=group)
            for group in set(job["Groups"]) - groups:
                await job.store.iam("AddUserToGroup", **who, GroupName=group)
        return True

    async def _attached(self, job: Job) -> tuple[set[str], set[str], set[str]]:
        """Return the user's inline policies, managed policies and groups."""
        inline = await job.store.iam("ListUserPolicies", UserName=job.id)
        attached = await job.store.iam("ListAttachedUserPolicies", UserName=job.id)
        joined = await job.store.iam("ListGroupsForUser", UserName=job.id)
        return (
            set(_listed(inline.get("PolicyNames"))),
            {one["PolicyArn"] for one in _listed(attached.get("AttachedPolicies"))},
            {one["GroupName"] for one in _listed(joined.get("Groups"))},
        )

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the user's ARN."""
        return {"Arn": (await job.store.iam("GetUser", UserName=job.id))["User"]["Arn"]}

    async def delete(self, job: Job) -> bool:
        """Remove the user's policies and group memberships, then delete the user."""
        policies, arns, groups = await self._attached(job)
        for name in policies:
            await job.store.iam("DeleteUserPolicy", UserName=job.id, PolicyName=name)
        for arn in arns:
            await job.store.iam("DetachUserPolicy", UserName=job.id, PolicyArn=arn)
        for group in groups:
            await job.store.iam("RemoveUserFromGroup", UserName=job.id, GroupName=group)
        await job.store.iam("DeleteUser", UserName=job.id)
        return True


class AccessKey(ResourceType):
    """AWS::IAM::AccessKey."""

    type = "AWS::IAM::AccessKey"
    about = "An access key of a user."
    properties: Mapping[str, Property] = {
        "UserName": Property(is_required=True, about="The user who owns it."),
        "Status": Property(default="Active", choices=("Active", "Inactive"), is_updatable=True),
        "Serial": Property(about="Changing it rotates the key."),
    }
    attributes: Mapping[str, str] = {"SecretAccessKey": "The secret."}

    async def create(self, job: Job) -> str:
        """Create the access key, and store its secret.

        Keys carry no mark. If a crash loses the response, the key cannot be told from one that
        somebody else created meanwhile, so it is left behind; nobody knows its secret.
        """
        key = (await job.store.iam("CreateAccessKey", UserName=job["UserName"]))["AccessKey"]
        await job.note(secret=key["SecretAccessKey"], key=key["AccessKeyId"])
        return str(key["AccessKeyId"])

    async def find(self, job: Job) -> str:
        """Return the id of the key whose secret was stored, if any."""
        return str(job.memory.get("key", ""))

    async def settle(self, job: Job) -> bool:
        """Set the key's status."""
        who = {"UserName": job["UserName"], "AccessKeyId": job.id}
        await job.store.iam("UpdateAccessKey", **who, Status=job["Status"])
        return True

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the secret access key."""
        return {"SecretAccessKey": job.memory["secret"]}

    async def delete(self, job: Job) -> bool:
        """Delete the key."""
        await job.store.iam("DeleteAccessKey", UserName=job["UserName"], AccessKeyId=job.id)
        return True


TYPES: Final = (User, AccessKey)
