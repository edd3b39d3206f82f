"""IAM's users, groups and roles, with access keys and instance profiles."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from atoll.aws.internal import flatten
from orchestration.errors import StackValidationFailed
from orchestration.resources.aws.base import (
    AwsType,
    as_document,
    generated_name,
    ignoring,
    managing_tags,
    schema,
    sent,
)
from orchestration.resources.managed import managing
from orchestration.resources.properties import LIST, MAP, Property
from orchestration.resources.resource_type import Job, ResourceType
from orchestration.resources.unmarked import NamedResource

_POLICY: Final = Property(type=MAP, members=schema("PolicyName! PolicyDocument!:any"))
_NAMES: Final = Property(type=LIST, entries=Property(), default=[], is_updatable=True)
_POLICIES: Final = {
    "Policies": Property(type=LIST, entries=_POLICY, default=[], is_updatable=True),
    "ManagedPolicyArns": _NAMES,
}
_MOVABLE_PATH: Final = Property(default="/", is_updatable=True)
_NAME_LENGTH_MAX: Final = 64
_SESSION_S: Final = 3600


async def iam(job: Job, action: str, /, **params: Any) -> Mapping[str, Any]:
    """Call an action of IAM, whose parameters may be nested."""
    return await job.store.iam(action, **dict(flatten(params)))


def members_of(value: Any) -> list[Any]:
    """Return the entries of a list in an IAM response."""
    members = value.get("member", []) if isinstance(value, Mapping) else []
    return members if isinstance(members, list) else [members]


class _Entity(AwsType, NamedResource):
    """Something of IAM's that has a name and a path.

    Attributes:
        noun: its name in actions, such as CreateRole, and in parameters, such as RoleName.
    """

    noun = ""

    def __init__(self) -> None:
        self.unique = (f"{self.noun}Name",)

    def physical_name(self, job: Job) -> str:
        """Return the entity's name."""
        return str(job[f"{self.noun}Name"] or generated_name(job, _NAME_LENGTH_MAX))

    async def act(self, job: Job, action: str, /, **params: Any) -> Mapping[str, Any]:
        """Call an action on the entity; `{}` in its name stands for the noun."""
        return await iam(job, action.format(self.noun), **{f"{self.noun}Name": job.id, **params})

    async def find_named(self, job: Job, name: str) -> str:
        """Return the name if such an entity exists, or else an empty string."""
        with ignoring():
            await self.act(job, "Get{}", **{f"{self.noun}Name": name})
            return name
        return ""

    def creation(self, job: Job) -> dict[str, Any]:
        """Return the parameters of the creation, besides the name."""
        return sent(job, "Path PermissionsBoundary Tags")

    async def create_named(self, job: Job, name: str) -> str:
        """Create the entity."""
        await self.act(job, "Create{}", **{f"{self.noun}Name": name}, **self.creation(job))
        return name

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the entity's attributes."""
        view = (await self.act(job, "Get{}"))[self.noun]
        return {name: view[name] for name in self.attributes}


class _Principal(_Entity):
    """A user, group or role: an entity with policies."""

    async def update(self, job: Job) -> None:
        """Update the path, boundary and tags; `settle` updates the policies."""
        changed = self.changed(job)
        if "Path" in changed and self.properties["Path"].is_updatable:
            await self.act(job, "Update{}", NewPath=job["Path"])
        if "PermissionsBoundary" in changed:
            if boundary := sent(job, "PermissionsBoundary"):
                await self.act(job, "Put{}PermissionsBoundary", **boundary)
            else:
                with ignoring():
                    await self.act(job, "Delete{}PermissionsBoundary")
        if "Tags" in changed:
            async with managing_tags(job) as dropped:
                if dropped:
                    await self.act(job, "Untag{}", TagKeys=dropped)
                if job["Tags"]:
                    await self.act(job, "Tag{}", Tags=job["Tags"])

    async def settle(self, job: Job) -> bool:
        """Reconcile the template's policies. Those that others have added stay."""
        inline = {entry["PolicyName"]: entry["PolicyDocument"] for entry in job["Policies"]}
        async with managing(job, "Policies") as dropped:
            for name, policy in inline.items():
                await self.act(
                    job, "Put{}Policy", PolicyName=name, PolicyDocument=as_document(policy)
                )
            for name in {entry["PolicyName"] for entry in dropped} - inline.keys():
                with ignoring():
                    await self.act(job, "Delete{}Policy", PolicyName=name)
        async with managing(job, "ManagedPolicyArns") as dropped:
            attached = await self._attached(job) if dropped else set()
            for arn in attached.intersection(dropped):
                await self.act(job, "Detach{}Policy", PolicyArn=arn)
            for arn in job["ManagedPolicyArns"]:
                await self.act(job, "Attach{}Policy", PolicyArn=arn)
        return True

    async def _attached(self, job: Job) -> set[str]:
        response = await self.act(job, "ListAttached{}Policies")
        return {policy["PolicyArn"] for policy in members_of(response.get("AttachedPolicies"))}

    async def delete(self, job: Job) -> bool:
        """Remove all policies, then delete the entity."""
        for name in members_of((await self.act(job, "List{}Policies")).get("PolicyNames")):
            await self.act(job, "Delete{}Policy", PolicyName=name)
        for arn in await self._attached(job):
            await self.act(job, "Detach{}Policy", PolicyArn=arn)
        await self.act(job, "Delete{}")
        return True


class User(_Principal):
    """AWS::IAM::User."""

    type, about, noun = "AWS::IAM::User", "An IAM user, with policies.", "User"
    properties = _POLICIES | schema(
        replacing="UserName",
        in_place="PermissionsBoundary Tags",
        off="LoginProfile",
        Path=_MOVABLE_PATH,
        Groups=_NAMES,
    )
    attributes: Mapping[str, str] = {"Arn": "The user's ARN."}

    async def settle(self, job: Job) -> bool:
        """Reconcile the template's policies and groups."""
        async with managing(job, "Groups") as dropped:
            groups = await self._groups(job)
            for group in groups.intersection(dropped):
                await self.act(job, "RemoveUserFromGroup", GroupName=group)
            for group in set(job["Groups"]) - groups:
                await self.act(job, "AddUserToGroup", GroupName=group)
        return await super().settle(job)

    async def _groups(self, job: Job) -> set[str]:
        response = await self.act(job, "ListGroupsForUser")
        return {group["GroupName"] for group in members_of(response.get("Groups"))}

    async def delete(self, job: Job) -> bool:
        """Remove the user from its groups, and delete it."""
        for group in await self._groups(job):
            await self.act(job, "RemoveUserFromGroup", GroupName=group)
        return await super().delete(job)


class Group(_Principal):
    """AWS::IAM::Group."""

    type, about, noun = "AWS::IAM::Group", "A group of IAM users, with policies.", "Group"
    properties = _POLICIES | schema(replacing="GroupName", Path=_MOVABLE_PATH)
    attributes: Mapping[str, str] = {"Arn": "The group's ARN."}


class Role(_Principal):
    """AWS::IAM::Role."""

    type, about, noun = "AWS::IAM::Role", "An IAM role, with policies.", "Role"
    properties = _POLICIES | schema(
        replacing="RoleName",
        in_place="AssumeRolePolicyDocument!:any Description MaxSessionDuration:int "
        "PermissionsBoundary Tags",
        Path=Property(default="/"),
    )
    attributes: Mapping[str, str] = {"Arn": "The role's ARN.", "RoleId": "Its id."}

    def creation(self, job: Job) -> dict[str, Any]:
        """Add the trust policy and the role's options."""
        trust = {"AssumeRolePolicyDocument": as_document(job["AssumeRolePolicyDocument"])}
        return super().creation(job) | trust | sent(job, "Description MaxSessionDuration")

    async def update(self, job: Job) -> None:
        """Also update the trust policy and the role's options."""
        if "AssumeRolePolicyDocument" in (changed := self.changed(job)):
            trust = as_document(job["AssumeRolePolicyDocument"])
            await self.act(job, "UpdateAssumeRolePolicy", PolicyDocument=trust)
        if changed & {"Description", "MaxSessionDuration"}:
            about, duration_s = job["Description"] or "", job["MaxSessionDuration"] or _SESSION_S
            await self.act(job, "UpdateRole", Description=about, MaxSessionDuration=duration_s)
        await super().update(job)


class InstanceProfile(_Entity):
    """AWS::IAM::InstanceProfile."""

    type, about = "AWS::IAM::InstanceProfile", "Passes a role to instances."
    noun = "InstanceProfile"
    properties = schema(
        replacing="InstanceProfileName", in_place="Roles!:list", Path=Property(default="/")
    )
    attributes: Mapping[str, str] = {"Arn": "The profile's ARN."}

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check the number of roles."""
        if isinstance(properties["Roles"], list) and len(properties["Roles"]) > 1:
            raise StackValidationFailed("An instance profile has at most one role.", "Roles")

    async def settle(self, job: Job) -> bool:
        """Give the profile its role."""
        await self._set_roles(job, set(job["Roles"]))
        return True

    async def _set_roles(self, job: Job, desired: set[str]) -> None:
        view = (await self.act(job, "Get{}"))[self.noun]
        present = {role["RoleName"] for role in members_of(view.get("Roles"))}
        for name in present - desired:
            await self.act(job, "RemoveRoleFrom{}", RoleName=name)
        for name in desired - present:
            await self.act(job, "AddRoleTo{}", RoleName=name)

    async def delete(self, job: Job) -> bool:
        """Remove the role, and delete the profile."""
        await self._set_roles(job, set())
        await self.act(job, "Delete{}")
        return True


class AccessKey(ResourceType):
    """AWS::IAM::AccessKey."""

    type = "AWS::IAM::AccessKey"
    about = "An access key of a user."
    is_stateful = True
    properties: Mapping[str, Property] = {
        "UserName": Property(is_required=True, about="The user who owns it."),
        "Status": Property(default="Active", choices=("Active", "Inactive"), is_updatable=True),
        "Serial": Property(about="Changing it rotates the key."),
    }
    attributes: Mapping[str, str] = {"SecretAccessKey": "The secret."}

    async def create(self, job: Job) -> str:
        """Create the access key, and store its secret.

        Keys carry no mark. If a crash loses the response, the key looks like any that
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


TYPES: Final = (User, Group, Role, InstanceProfile, AccessKey)
