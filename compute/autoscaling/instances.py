"""The instances of groups, and the activities that launch and terminate them."""

from __future__ import annotations

from typing import Literal

from atoll.aws.forms import Form
from atoll.aws.member_dialect import invalid
from atoll.json_types import Json
from compute.autoscaling.forms import ManagedPaged, Names, OneGroup
from compute.autoscaling.model import TERMINATING, Activity, Group, Member
from compute.autoscaling.service import NAME, AutoScaling
from compute.ec2.account import Account
from compute.ec2.companions import members, page, route
from compute.ec2.forms import Text
from compute.ec2.zones import zone_in


def show_member(member: Member, region: str) -> Json:
    """Return the view of an instance within its group."""
    return {
        "InstanceId": member.id,
        "InstanceType": member.instance_type,
        "AvailabilityZone": zone_in(region, member.zone),
        "LifecycleState": member.state,
        "HealthStatus": "Healthy" if member.is_healthy else "Unhealthy",
        "LaunchTemplate": members(member.template) if member.template else None,
        "LaunchConfigurationName": member.configuration_name,
        "ProtectedFromScaleIn": member.is_protected,
    }


def _show_activity(group: Group, activity: Activity) -> Json:
    outcome = "Failed" if activity.error else "Successful"
    return {
        "ActivityId": activity.id,
        "AutoScalingGroupName": group.name,
        "AutoScalingGroupARN": group.arn,
        "Description": activity.description,
        "Cause": activity.cause,
        "StartTime": activity.started_at,
        "EndTime": activity.ended_at,
        "StatusCode": outcome if activity.ended_at else "InProgress",
        "StatusMessage": activity.error,
        "Progress": 100 if activity.ended_at else 50,
    }


class DescribeAutoScalingInstances(ManagedPaged):
    """Selects instances by id."""

    instance_ids: Names = ()


async def describe_auto_scaling_instances(
    service: AutoScaling, account: Account, params: DescribeAutoScalingInstances
) -> Json:
    """List the instances of all groups."""
    views = {
        member.id: show_member(member, account.region)
        | {
            "AutoScalingGroupName": group.name,
            "HealthStatus": "HEALTHY" if member.is_healthy else "UNHEALTHY",
        }
        for group in (await service.documents.read(account.project_id)).groups.values()
        for member in group.members
        if member.id and (member.id in params.instance_ids or not params.instance_ids)
    }
    entries, token = page(views, params.next_token, params.max_records)
    return {"AutoScalingInstances": entries, "NextToken": token}


class DescribeScalingActivities(ManagedPaged):
    """Selects activities by group or id."""

    UNSUPPORTED = ("IncludeDeletedGroups", "Filters")

    auto_scaling_group_name: Text = ""
    activity_ids: Names = ()


async def describe_scaling_activities(
    service: AutoScaling, account: Account, params: DescribeScalingActivities
) -> Json:
    """List activities, the latest first."""
    views = [
        _show_activity(group, activity)
        for group in (await service.documents.read(account.project_id)).groups.values()
        if params.auto_scaling_group_name in ("", group.name)
        for activity in reversed(group.activities)
        if activity.id in params.activity_ids or not params.activity_ids
    ]
    views.sort(key=lambda view: view["StartTime"], reverse=True)
    ranked = {f"{rank:09}": view for rank, view in enumerate(views)}
    entries, token = page(ranked, params.next_token, params.max_records)
    return {"Activities": entries, "NextToken": token}


class TerminateInstanceInAutoScalingGroup(Form):
    """The instance to terminate, and whether the group shrinks or replaces it."""

    UNSUPPORTED = ("InstanceIds", "AutoScalingGroupName")

    instance_id: Text
    should_decrement_desired_capacity: bool


async def terminate_instance_in_auto_scaling_group(
    service: AutoScaling, account: Account, params: TerminateInstanceInAutoScalingGroup
) -> Json:
    """Terminate an instance of a group."""
    async with service.changing(account) as records:
        group, member = records.member(params.instance_id)
        if member.state == TERMINATING:
            raise invalid(f"The instance {member.id} is already terminating")
        if params.should_decrement_desired_capacity:
            group.resize(group.settings.desired_capacity - 1)
        activity = service.retire(group, member, "a user requested it")
    return {"Activity": _show_activity(group, activity)}


class SetInstanceHealth(Form):
    """The result of a user's own health check."""

    instance_id: Text
    health_status: Literal["Healthy", "Unhealthy"]
    should_respect_grace_period: bool = True


async def set_instance_health(
    service: AutoScaling, account: Account, params: SetInstanceHealth
) -> None:
    """Mark an instance as healthy, or have it replaced."""
    async with service.changing(account) as records:
        group, member = records.member(params.instance_id)
        grace_ends_s = member.in_service_since_s + group.settings.health_check_grace_period
        if params.health_status == "Healthy":
            member.is_healthy = True
        elif not params.should_respect_grace_period or service.now_s() >= grace_ends_s:
            member.is_healthy = False


class SetInstanceProtection(OneGroup):
    """Instances, and whether a smaller capacity spares them."""

    instance_ids: Names
    protected_from_scale_in: bool


async def set_instance_protection(
    service: AutoScaling, account: Account, params: SetInstanceProtection
) -> None:
    """Protect instances from scale-in, or end that."""
    async with service.changing(account) as records:
        for group, member in map(records.member, params.instance_ids):
            if group is not records.group(params.auto_scaling_group_name):
                raise invalid(f"The instance {member.id} is part of another group")
            member.is_protected = params.protected_from_scale_in


ROUTES = tuple(
    route(NAME, action)
    for action in (
        *(describe_auto_scaling_instances, describe_scaling_activities),
        *(terminate_instance_in_auto_scaling_group, set_instance_health, set_instance_protection),
    )
)
