"""A fixed number of servers, and the launch configuration that describes them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from atoll.failures import ConflictError
from orchestration.errors import StackValidationFailed
from orchestration.resources.groups import ResourceGroup, check_count, members_of
from orchestration.resources.nested import group_of
from orchestration.resources.properties import INTEGER, LIST, MAP, Property
from orchestration.resources.resource_type import Job, ResourceType
from orchestration.resources.user_data import decode_text
from orchestration.template.design import StackInputs
from orchestration.template.values import UNKNOWN

_DURATION: Final = re.compile(r"PT(?:(\d{1,6})H)?(?:(\d{1,6})M)?(?:(\d{1,6})S)?")
_LAUNCH: Final = "launch"
_SERVER_PROPERTIES: Final = {
    "ImageId": "image",
    "InstanceType": "flavor",
    "KeyName": "key_name",
    "SecurityGroups": "security_groups",
}


class LaunchConfiguration(ResourceType):
    """AWS::AutoScaling::LaunchConfiguration."""

    type = "AWS::AutoScaling::LaunchConfiguration"
    about = "The properties of the instances in an instance group."
    properties: Mapping[str, Property] = {
        "ImageId": Property(names="image", is_required=True, about="Id or name of an image."),
        "InstanceType": Property(names="flavor", is_required=True, about="Id or name of a flavor."),
        "KeyName": Property(names="key", about="The key pair for logging in."),
        "SecurityGroups": Property(type=LIST, entries=Property(names="security_group")),
        "UserData": Property(about="User data, plain or base64-encoded."),
    }

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check the user data's encoding."""
        if isinstance(user_data := properties.get("UserData"), str):
            decode_text(user_data)

    async def create(self, job: Job) -> str:
        """Store a server's properties for the groups that name this resource."""
        server = {
            **{name: job[key] for key, name in _SERVER_PROPERTIES.items() if job[key]},
            "user_data": decode_text(job["UserData"] or ""),
            **dict.fromkeys(("image_update_policy", "flavor_update_policy"), "REPLACE"),
        }
        await job.note(**{_LAUNCH: server})
        return job.full_name


class InstanceGroup(ResourceGroup):
    """OS::Heat::InstanceGroup."""

    type = "OS::Heat::InstanceGroup"
    about = "A number of identical instances; unhealthy ones are replaced."
    is_watcher = True
    properties: Mapping[str, Property] = {
        "LaunchConfigurationName": Property(
            is_required=True, is_updatable=True, about="A launch configuration of this stack."
        ),
        "Size": Property(
            type=INTEGER, is_required=True, is_updatable=True, about="The number of instances."
        ),
        "AvailabilityZones": Property(
            type=LIST,
            is_required=True,
            entries=Property(),
            about="Zones that the instances take in turn; if empty, the scheduler chooses.",
        ),
        "Tags": Property(
            type=LIST,
            is_updatable=True,
            entries=Property(
                type=MAP, members=dict.fromkeys(("Key", "Value"), Property(is_required=True))
            ),
        ),
    }
    update_policy: Mapping[str, Property] = {
        "RollingUpdate": Property(
            type=MAP,
            members={
                "MinInstancesInService": Property(type=INTEGER, default=0),
                "MaxBatchSize": Property(type=INTEGER, default=1),
                "PauseTime": Property(default="PT0S", about="An ISO 8601 duration."),
            },
        )
    }
    attributes: Mapping[str, str] = {"InstanceList": "The instances' addresses, with commas."}

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check the size."""
        if properties["Size"] is not UNKNOWN:
            check_count(properties["Size"], "Size")

    def validate_update_policy(self, policy: Mapping[str, Any]) -> None:
        """Check the rolling update's batches and pause."""
        super().validate_update_policy({"RollingUpdate": _rolling_policy(policy)})

    async def membership(self, job: Job) -> dict[str, Any]:
        """Return the members' names, and the properties from the launch configuration."""
        try:
            launch = (await job.recall(job["LaunchConfigurationName"]))[_LAUNCH]
        except (ConflictError, KeyError) as error:
            reason = "It must refer to a launch configuration of this stack."
            raise StackValidationFailed(reason, "LaunchConfigurationName") from error
        return {"members": [str(index) for index in range(job["Size"])], _LAUNCH: launch}

    def stack_of(self, job: Job, names: list[str], membership: Mapping[str, Any]) -> StackInputs:
        """Return the inputs of a nested stack with the named instances."""
        tags = {tag["Key"]: tag["Value"] for tag in job["Tags"] or ()}
        properties = {**membership[_LAUNCH], "metadata": tags}
        definition = {"type": "OS::Nova::Server", "properties": properties}
        inputs = group_of(job, names, definition, "")
        if zones := [zone for zone in job["AvailabilityZones"] if zone]:
            for name, member in members_of(inputs).items():
                member["properties"]["availability_zone"] = zones[int(name) % len(zones)]
        return inputs

    def rolling_policy(self, job: Job) -> Mapping[str, Any] | None:
        """Return how instances are replaced in batches; None if all are replaced at once."""
        return _rolling_policy(job.update_policy)

    def has_attribute(self, name: str) -> bool:
        """Return whether the name is one of the group's own attributes."""
        return name in (*self.attributes, "show")

    def attribute(self, attributes: Mapping[str, Any], name: str) -> Any:
        """Return the instances' addresses."""
        return ",".join(super().attribute(attributes, "first_address"))


def _rolling_policy(update_policy: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return a `RollingUpdate` in the form of a resource group's `rolling_update`."""
    if (policy := update_policy.get("RollingUpdate")) is None:
        return None
    return {
        "min_in_service": policy["MinInstancesInService"],
        "max_batch_size": policy["MaxBatchSize"],
        "pause_time": duration_s(policy["PauseTime"], "PauseTime"),
    }


def duration_s(text: str, name: str) -> int:
    """Return the seconds of an ISO 8601 duration, which is the value of the key `name`."""
    if not (duration := _DURATION.fullmatch(text)):
        raise StackValidationFailed("It must be a duration such as PT1M30S.", name)
    hours, minutes, seconds = (int(part or 0) for part in duration.groups())
    return (hours * 60 + minutes) * 60 + seconds


TYPES: Final = (LaunchConfiguration, InstanceGroup)
