"""Instances, as boto3 asks for them."""

from base64 import b64encode
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio

from tests.compute.aws import Aws, AwsCloud, aws_cloud
from tests.identity.identity_cloud import Person

pytestmark = pytest.mark.slow
ONE = {"InstanceType": "m1.nano", "MinCount": 1, "MaxCount": 1}


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[AwsCloud]:
    async with aws_cloud(tmp_path) as cloud:
        yield cloud


def named(name: str) -> list[dict[str, Any]]:
    return [{"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": name}]}]


async def test_the_life_of_an_instance(cloud: AwsCloud) -> None:
    aws, image = cloud.demo, await cloud.demo.image()
    await aws.refused("DryRunOperation", "run_instances", ImageId=image, DryRun=True, **ONE)
    assert (await aws.do("describe_instances"))["Reservations"] == []

    key = await aws.do("create_key_pair", KeyName="mine", KeyType="ed25519")
    assert key["KeyMaterial"].startswith("-----BEGIN OPENSSH PRIVATE KEY-----")
    material = key["KeyFingerprint"].encode()
    await aws.refused(
        "InvalidKey.Format", "import_key_pair", KeyName="x", PublicKeyMaterial=material
    )
    await aws.refused("InvalidKeyPair.Duplicate", "create_key_pair", KeyName="mine")
    script = "#!/bin/sh\necho hello"
    made = await aws.do(
        "run_instances",
        ImageId=image,
        KeyName="mine",
        UserData=script,
        TagSpecifications=named("web"),
        **ONE,
    )
    (instance,) = made["Instances"]
    assert instance["State"]["Name"] == "pending"
    id_ = instance["InstanceId"]
    instance = await aws.becomes(id_, "running")
    assert (instance["ImageId"], instance["InstanceType"]) == (image, "m1.nano")
    assert (instance["KeyName"], instance["Tags"]) == ("mine", named("web")[0]["Tags"])
    assert instance["PrivateIpAddress"].startswith("10.64.0.")
    assert instance["SecurityGroups"][0]["GroupName"] == "default"
    (interface,) = instance["NetworkInterfaces"]
    assert interface["SubnetId"] == instance["SubnetId"]
    wanted = {"InstanceId": id_, "Attribute": "userData"}
    user_data = (await aws.do("describe_instance_attribute", **wanted))["UserData"]["Value"]
    assert user_data == b64encode(script.encode()).decode()
    (status,) = (await aws.do("describe_instance_status"))["InstanceStatuses"]
    assert status["InstanceStatus"]["Status"] == "ok"

    subnet = instance["SubnetId"]
    more = (await aws.do("create_network_interface", SubnetId=subnet))["NetworkInterface"]
    more = {"NetworkInterfaceId": more["NetworkInterfaceId"], "InstanceId": id_}
    held = (await aws.do("attach_network_interface", **more, DeviceIndex=1))["AttachmentId"]
    assert len((await aws.instance(id_))["NetworkInterfaces"]) == 2
    await aws.do("detach_network_interface", AttachmentId=held)

    (change,) = (await aws.do("stop_instances", InstanceIds=[id_]))["StoppingInstances"]
    assert (change["PreviousState"]["Name"], change["CurrentState"]["Name"]) == (
        "running",
        "stopping",
    )
    await aws.becomes(id_, "stopped")
    assert (await aws.do("describe_instance_status"))["InstanceStatuses"] == []
    told = await aws.refused("IncorrectInstanceState", "reboot_instances", InstanceIds=[id_])
    assert id_ in told  # and not the UUID that the compute service has for it
    await aws.do("start_instances", InstanceIds=[id_])
    await aws.becomes(id_, "running")
    await aws.do("reboot_instances", InstanceIds=[id_])
    await aws.becomes(id_, "running")
    assert (await aws.do("get_console_output", InstanceId=id_))["InstanceId"] == id_
    assert (await aws.do("get_password_data", InstanceId=id_))["PasswordData"] == ""

    await aws.do("terminate_instances", InstanceIds=[id_])
    await aws.becomes(id_, "terminated")
    again = await aws.do("terminate_instances", InstanceIds=[id_])
    assert again["TerminatingInstances"][0]["CurrentState"]["Name"] == "terminated"

    cloud.disks.failure = "The disk is full."
    made = await aws.do("run_instances", ImageId=image, **ONE)
    gone = await aws.becomes(made["Instances"][0]["InstanceId"], "terminated")
    assert "The disk is full." in gone["StateReason"]["Message"]


@pytest.mark.long
async def test_many_instances(cloud: AwsCloud) -> None:
    aws, image = cloud.demo, await cloud.demo.image()
    first = await aws.do("run_instances", ImageId=image, ClientToken="once", **ONE)
    second = await aws.do("run_instances", ImageId=image, ClientToken="once", **ONE)
    assert first["ReservationId"] == second["ReservationId"]
    unnamed = first["Instances"][0]["InstanceId"]
    assert second["Instances"][0]["InstanceId"] == unnamed
    assert second["Instances"][0]["ClientToken"] == "once"
    other = {"ImageId": image, **ONE, "InstanceType": "m1.tiny", "ClientToken": "once"}
    await aws.refused("IdempotentParameterMismatch", "run_instances", **other)

    ids = [unnamed]
    for name in ("web-1", "web-2"):
        made = await aws.do("run_instances", ImageId=image, TagSpecifications=named(name), **ONE)
        ids.append(made["Instances"][0]["InstanceId"])
    assert await found(aws, ("tag:Name", "web-?")) == {*ids[1:]}
    assert await found(aws, ("tag:Name", "web*"), ("instance-id", ids[1])) == {ids[1]}
    assert await found(aws, ("instance-state-name", "stopped")) == set()
    assert await found(aws, ("image-id", image)) == {*ids}
    pages = aws.client.get_paginator("describe_instances")
    seen = await trio.to_thread.run_sync(
        lambda: [ids_in(page) for page in pages.paginate(PaginationConfig={"PageSize": 2})]
    )
    assert [len(page) for page in seen] == [2, 1]
    assert {*seen[0], *seen[1]} == {*ids}

    compute = Person(cloud.cloud.apps["compute"], cloud.demo_person.token)
    servers = (await compute.get("/v2.1/servers"))["servers"]
    assert {server["name"] for server in servers} == {unnamed, "web-1", "web-2"}
    assert {f"i-{server['id'].replace('-', '')[:17]}" for server in servers} == {*ids}

    many = {**ONE, "ImageId": image, "MaxCount": 20}
    told = await aws.refused("InstanceLimitExceeded", "run_instances", **many | {"MinCount": 8})
    assert "10 instances" in told
    assert len((await aws.do("run_instances", **many))["Instances"]) == 7


async def found(aws: Aws, *filters: tuple[str, str]) -> set[str]:
    """Return the ids of the instances that fulfil some filters."""
    wanted = [{"Name": name, "Values": [value]} for name, value in filters]
    return {*ids_in(await aws.do("describe_instances", Filters=wanted))}


def ids_in(answer: Any) -> list[str]:
    return [one["InstanceId"] for each in answer["Reservations"] for one in each["Instances"]]


VPC_TAGS = [{"ResourceType": "vpc", "Tags": [{"Key": "a", "Value": "b"}]}]
BAD = [
    ("InvalidAMIID.NotFound", {"ImageId": "ami-11111111111111111"}),
    ("InvalidAMIID.Malformed", {"ImageId": "tiny"}),
    ("InvalidParameterValue", {"InstanceType": "t9.huge"}),
    ("InvalidKeyPair.NotFound", {"KeyName": "none"}),
    ("InvalidGroup.NotFound", {"SecurityGroups": ["none"]}),
    ("InvalidGroup.NotFound", {"SecurityGroupIds": ["sg-11111111111111111"]}),
    ("InvalidSubnetID.NotFound", {"SubnetId": "subnet-11111111111111111"}),
    ("MissingInput", {"PrivateIpAddress": "10.99.0.9"}),
    ("InvalidParameterValue", {"MinCount": 2}),
    ("InvalidParameterValue", {"MaxCount": 0}),
    ("UnsupportedOperation", {"HibernationOptions": {"Configured": True}}),
    ("InvalidParameterValue", {"Placement": {"AvailabilityZone": "moon"}}),
    ("InvalidParameterValue", {"Placement": {"AvailabilityZone": "us-east-1d"}}),
    ("InvalidParameterValue", {"TagSpecifications": VPC_TAGS}),
    ("InvalidParameterValue", {"TagSpecifications": named("a\nb")}),
    ("InvalidBlockDeviceMapping", {"BlockDeviceMappings": [{"DeviceName": "/dev/sdb"}]}),
]


async def test_bad_requests_are_refused_and_change_nothing(cloud: AwsCloud) -> None:
    aws, image = cloud.demo, await cloud.demo.image()
    for code, asked in BAD:
        for is_dry in (False, True):
            params = {"ImageId": image, **ONE, **asked, "DryRun": is_dry}
            await aws.refused(code, "run_instances", **params)
    assert (await aws.do("describe_instances"))["Reservations"] == []
    for name in ("x", "tag", "vpc_id"):
        wanted = [{"Name": name, "Values": ["y"]}]
        told = await aws.refused("InvalidParameterValue", "describe_instances", Filters=wanted)
        assert "instance-state-name" in told
    nobody = "i-11111111111111111"
    for action in ("start_instances", "terminate_instances", "describe_instances"):
        told = await aws.refused("InvalidInstanceID.NotFound", action, InstanceIds=[nobody])
        assert nobody in told
    await aws.refused("InvalidInstanceID.Malformed", "stop_instances", InstanceIds=["web"])
    await aws.refused("InvalidParameterValue", "describe_instances", NextToken="x")
    await aws.refused("InvalidAction", "describe_hosts")
