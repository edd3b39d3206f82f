"""Decides where and how a group launches an instance, and which one it terminates. No I/O."""

from __future__ import annotations

from collections import Counter
from typing import Final

from atoll.json_types import Json
from compute.autoscaling.forms import Configuration
from compute.autoscaling.model import Group, Member, Records
from compute.ec2.companions import members

GROUP_TAG: Final = "aws:autoscaling:groupName"


def next_location(group: Group) -> str:
    """Return the location in the zone with the fewest members. After a failure, try another."""
    zones = Counter(member.zone for member in group.active)
    used = Counter(member.location for member in group.active)
    ranked = sorted(group.locations, key=lambda it: (zones[group.locations[it]], used[it]))
    return ranked[group.failures % len(ranked)]


def next_to_terminate(group: Group) -> Member | None:
    """Return the member that a smaller capacity removes: zones stay balanced, as in AWS."""
    zones = Counter(member.zone for member in group.active)
    policies = group.settings.termination_policies or ("Default",)

    def rank(entry: tuple[int, Member]) -> list[int]:
        index, member = entry
        is_current = (member.template, member.configuration_name) == (
            group.template,
            group.configuration_name,
        )
        ranks = {"OldestInstance": index, "NewestInstance": -index}
        by_policy = (ranks.get(policy, is_current) for policy in policies)
        return [member.location in group.locations, -zones[member.zone], *by_policy, index]

    candidates = [entry for entry in enumerate(group.active) if not entry[1].is_protected]
    return min(candidates, key=rank)[1] if candidates else None


def launch_request(records: Records, group: Group, location: str) -> Json:
    """Return the parameters of RunInstances for one instance of a group."""
    subnet_id = location if location != group.locations[location] else None
    if template := group.template:
        source = {"LaunchTemplateId": template.launch_template_id, "Version": template.version}
        request: Json = {"LaunchTemplate": source, "SubnetId": subnet_id}
    else:
        stored = records.configurations[group.configuration_name or ""]
        request = configured_request(stored.configuration, subnet_id)
    tags = {key: tag.value for key, tag in group.tags.items() if tag.propagate_at_launch}
    entries = [{"Key": k, "Value": v} for k, v in (tags | {GROUP_TAG: group.name}).items()]
    return request | {
        "MinCount": 1,
        "MaxCount": 1,
        "Placement": None if subnet_id else {"AvailabilityZone": location},
        "TagSpecification": [{"ResourceType": "instance", "Tag": entries}],
    }


def configured_request(configuration: Configuration, subnet_id: str | None) -> Json:
    """Return the parameters of RunInstances for a launch configuration."""
    values = members(configuration)
    same = ("ImageId", "InstanceType", "KeyName", "UserData", "EbsOptimized", "MetadataOptions")
    request = {name: values[name] for name in same if values.get(name)}
    request["Monitoring"] = values["InstanceMonitoring"]
    request["BlockDeviceMapping"] = [
        device | {"NoDevice": "" if device.get("NoDevice") else None}
        for device in values["BlockDeviceMappings"]
    ]
    if profile := configuration.iam_instance_profile:
        request["IamInstanceProfile"] = {"Arn" if profile.startswith("arn:") else "Name": profile}
    ids = [group for group in configuration.security_groups if group.startswith("sg-")]
    request["SecurityGroup"] = [name for name in configuration.security_groups if name not in ids]
    interface = {"SubnetId": subnet_id, "SecurityGroupId": ids}
    is_public = configuration.associate_public_ip_address
    if is_public is None:
        return request | interface
    return request | {"NetworkInterface": [interface | {"AssociatePublicIpAddress": is_public}]}
