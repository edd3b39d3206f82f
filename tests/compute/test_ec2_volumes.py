"""Volumes, snapshots, images and tags, as boto3 asks for them."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio

from tests.compute.aws import PATIENCE_S, Aws, AwsCloud, aws_cloud
from volume.service.scheduler import ENCRYPTING, ENCRYPTION

pytestmark = pytest.mark.slow


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[AwsCloud]:
    async with aws_cloud(tmp_path) as cloud:
        yield cloud


ATTACHED_AS_SDF = [
    {"Name": "attachment.device", "Values": ["/dev/sdf"]},
    {"Name": "attachment.status", "Values": ["attached"]},
]


async def volume_in(aws: Aws, volume_id: str, state: str) -> Any:
    """Return a volume once it is in a state."""
    return await aws.until("describe_volumes", "Volumes", state, VolumeIds=[volume_id])


async def test_encrypted_volumes(cloud: AwsCloud) -> None:
    aws, new = cloud.demo, {"Size": 1, "AvailabilityZone": "nova", "VolumeType": "gp3"}
    cloud.cloud.apps["volume"].state.can_encrypt = bool
    message = await aws.refused("UnsupportedOperation", "create_volume", **new, Encrypted=True)
    assert "atoll upgrade finish" in message
    cloud.cloud.apps["volume"].state.can_encrypt = lambda: True
    id_ = (await aws.do("create_volume", **new, Encrypted=True))["VolumeId"]
    volume = await volume_in(aws, id_, "available")
    assert (volume["Encrypted"], volume["VolumeType"], volume["Tags"]) == (True, "gp3", [])
    await aws.do("modify_volume", VolumeId=id_, VolumeType="gp2")
    await aws.do("create_snapshot", VolumeId=id_)
    snapshot = await aws.until("describe_snapshots", "Snapshots", "completed")
    assert snapshot["Encrypted"]
    assert (await aws.do("create_volume", **new, SnapshotId=snapshot["SnapshotId"]))["Encrypted"]
    root = [{"DeviceName": "/dev/vda", "Ebs": {"Encrypted": True, "VolumeSize": 1}}]
    launch = {"ImageId": await aws.image(), "MinCount": 1, "MaxCount": 1}
    (instance,) = (await aws.do("run_instances", **launch, BlockDeviceMappings=root))["Instances"]
    await aws.becomes(instance["InstanceId"], "running")
    assert sum(disk.is_encrypted for disk in cloud.disks.disks.values()) == 4
    image = {"InstanceId": instance["InstanceId"], "Name": "leak"}
    assert "encrypted" in await aws.refused("InvalidParameterValue", "create_image", **image)


async def test_encryption_is_refused_if_no_back_end_has_it(cloud, monkeypatch) -> None:
    new = {"Size": 1, "AvailabilityZone": "nova", "Encrypted": True}
    cloud.cloud.apps["volume"].state.can_encrypt = lambda: True
    monkeypatch.setitem(ENCRYPTING, ENCRYPTION, "what no back end has")
    assert "back end" in await cloud.demo.refused("UnsupportedOperation", "create_volume", **new)


async def test_volumes_and_snapshots(cloud: AwsCloud) -> None:
    aws = cloud.demo
    tags = [{"Key": "Name", "Value": "data"}, {"Key": "name", "Value": "other"}]
    about = [{"ResourceType": "volume", "Tags": tags}]
    asked = {"Size": 2, "AvailabilityZone": "nova", "ClientToken": "once"}
    volume = await aws.do("create_volume", **asked, TagSpecifications=about)
    id_ = volume["VolumeId"]
    assert (await aws.do("create_volume", **asked))["VolumeId"] == id_
    other = {**asked, "Size": 3}
    await aws.refused("IdempotentParameterMismatch", "create_volume", **other)
    assert (await volume_in(aws, id_, "available"))["Tags"] == tags

    disk = {"DeviceName": "/dev/sdb", "Ebs": {"VolumeSize": 1, "DeleteOnTermination": True}}
    made = await aws.do(
        "run_instances",
        ImageId=await aws.image(),
        InstanceType="m1.nano",
        MinCount=1,
        MaxCount=1,
        BlockDeviceMappings=[disk],
    )
    server = made["Instances"][0]["InstanceId"]
    (mapping,) = (await aws.becomes(server, "running"))["BlockDeviceMappings"]
    assert (mapping["DeviceName"], mapping["Ebs"]["DeleteOnTermination"]) == ("/dev/sdb", True)
    assert len((await aws.do("describe_volumes"))["Volumes"]) == 2

    there = {"VolumeId": id_, "InstanceId": server}
    assert (await aws.do("attach_volume", **there, Device="/dev/sdf"))["State"] == "attaching"
    await aws.until("describe_volumes", "Volumes", "in-use", Filters=ATTACHED_AS_SDF)
    (attachment,) = (await volume_in(aws, id_, "in-use"))["Attachments"]
    assert (attachment["InstanceId"], attachment["Device"]) == (server, "/dev/sdf")
    await aws.refused("VolumeInUse", "delete_volume", VolumeId=id_)

    snapshot = await aws.do("create_snapshot", VolumeId=id_, Description="before")
    copy = {"SnapshotId": snapshot["SnapshotId"]}
    snapshot = await aws.until(
        "describe_snapshots", "Snapshots", "completed", SnapshotIds=[copy["SnapshotId"]]
    )
    assert (snapshot["VolumeId"], snapshot["Description"]) == (id_, "before")
    copied = await aws.do("create_volume", AvailabilityZone="nova", **copy)
    assert (copied["Size"], copied["SnapshotId"]) == (2, copy["SnapshotId"])
    await volume_in(aws, copied["VolumeId"], "available")
    change = await aws.do("modify_volume", VolumeId=copied["VolumeId"], Size=3)
    assert change["VolumeModification"]["TargetSize"] == 3

    assert (await aws.do("detach_volume", VolumeId=id_))["InstanceId"] == server
    await volume_in(aws, id_, "available")
    await aws.refused("IncorrectState", "detach_volume", VolumeId=id_)
    statuses = (await aws.do("describe_volume_status", VolumeIds=[id_]))["VolumeStatuses"]
    assert statuses[0]["VolumeStatus"]["Status"] == "ok"
    await aws.do("delete_snapshot", **copy)
    await aws.do("delete_volume", VolumeId=id_)
    await aws.refused("InvalidVolume.NotFound", "describe_volumes", VolumeIds=[id_])
    await aws.refused("InvalidVolume.NotFound", "delete_volume", VolumeId=id_)
    await aws.do("terminate_instances", InstanceIds=[server])
    await aws.becomes(server, "terminated")
    assert len((await aws.do("describe_volumes"))["Volumes"]) == 1


@pytest.mark.long
async def test_an_image_from_a_bucket(cloud: AwsCloud) -> None:
    aws, bucket = cloud.demo, cloud.bucket

    async def content(data: bytes) -> AsyncIterator[bytes]:
        yield data

    await bucket.write("images", "disk.raw", content(b"boots" * 100_000))
    await bucket.write("images", "bad.qcow2", content(b"QFI\xfb"))
    asked = {"Name": "mine", "Description": "of my own", "ImageLocation": "images/disk.raw"}
    id_ = (await aws.do("register_image", **asked))["ImageId"]
    image = await aws.until("describe_images", "Images", "available", ImageIds=[id_])
    assert (image["Name"], image["Description"], image["Public"]) == ("mine", "of my own", False)
    assert len((await aws.do("describe_images", Owners=["self"]))["Images"]) == 2
    wanted = {"ImageId": id_, "Attribute": "description"}
    told = (await aws.do("describe_image_attribute", **wanted))["Description"]["Value"]
    assert told == "of my own"
    await aws.do("modify_image_attribute", ImageId=id_, Description={"Value": "baked"})
    (changed,) = (await aws.do("describe_images", ImageIds=[id_]))["Images"]
    assert changed == {**image, "Description": "baked"}
    of_provider = (await aws.do("describe_images", Owners=["amazon"]))["Images"]
    assert id_ not in [image["ImageId"] for image in of_provider]
    for place in ("images/none", "images/bad.qcow2"):
        asked = {"Name": "bad", "ImageLocation": place}
        await aws.refused("InvalidManifest", "register_image", **asked)
    await aws.do("deregister_image", ImageId=id_)
    assert len((await aws.do("describe_images", Owners=["self"]))["Images"]) == 1


@pytest.mark.long
async def test_tags(cloud: AwsCloud) -> None:
    aws, image = cloud.demo, await cloud.demo.image()
    made = await aws.do("create_key_pair", KeyName="mine")
    ids = [image, made["KeyPairId"]]
    text = '<b>&amp;"é\n'
    await aws.do("create_tags", Resources=ids[:1], Tags=[{"Key": text, "Value": text}])
    assert (await aws.do("describe_tags"))["Tags"][0]["Value"] == text
    await aws.do("delete_tags", Resources=ids)
    await aws.do("create_tags", Resources=ids, Tags=[{"Key": "a", "Value": "1"}])
    await aws.do("create_tags", Resources=ids[:1], Tags=[{"Key": "a", "Value": "2"}])
    found = (await aws.do("describe_tags"))["Tags"]
    assert {(one["ResourceType"], one["Value"]) for one in found} == {
        ("image", "2"),
        ("key-pair", "1"),
    }
    wanted = [{"Name": "resource-type", "Values": ["image"]}]
    assert len((await aws.do("describe_tags", Filters=wanted))["Tags"]) == 1
    await aws.do("delete_tags", Resources=ids, Tags=[{"Key": "a", "Value": "2"}])
    assert [one["Value"] for one in (await aws.do("describe_tags"))["Tags"]] == ["1"]
    tags = [{"Key": f"k{number}", "Value": ""} for number in range(50)]
    await aws.refused("TagLimitExceeded", "create_tags", Resources=ids, Tags=tags)
    reserved = [{"Key": "aws:x", "Value": ""}]
    await aws.refused("InvalidParameterValue", "create_tags", Resources=ids, Tags=reserved)

    _, admin = await cloud.person("admin", cloud.cloud.passwords.admin, "admin")
    with trio.fail_after(PATIENCE_S):
        assert (await admin.do("describe_tags"))["Tags"] == []
    told = {"Resources": ids[:1], "Tags": tags[:1]}
    await admin.refused("InvalidAMIID.NotFound", "create_tags", **told)


@pytest.mark.long
async def test_an_instance_on_a_volume(cloud: AwsCloud) -> None:
    aws = cloud.demo
    root = {"DeviceName": "/dev/sda1", "Ebs": {"VolumeSize": 2}}
    made = await aws.do(
        "run_instances",
        ImageId=await aws.image(),
        InstanceType="m1.nano",
        MinCount=1,
        MaxCount=1,
        BlockDeviceMappings=[root],
    )
    server = made["Instances"][0]["InstanceId"]
    (mapping,) = (await aws.becomes(server, "running"))["BlockDeviceMappings"]
    assert (mapping["DeviceName"], mapping["Ebs"]["DeleteOnTermination"]) == ("/dev/sda1", True)
    volume = mapping["Ebs"]["VolumeId"]
    assert (await volume_in(aws, volume, "in-use"))["Size"] == 2
    snapshot = (await aws.do("create_snapshot", VolumeId=volume))["SnapshotId"]
    await aws.until("describe_snapshots", "Snapshots", "completed", SnapshotIds=[snapshot])
    await aws.do("terminate_instances", InstanceIds=[server])
    await aws.becomes(server, "terminated")
    await volume_in(aws, volume, "available")  # its snapshot keeps it
    await aws.do("delete_snapshot", SnapshotId=snapshot)
    await aws.do("delete_volume", VolumeId=volume)


@pytest.mark.long
async def test_an_image_of_an_instance_is_begun(cloud: AwsCloud) -> None:
    aws = cloud.demo
    one = {"InstanceType": "m1.nano", "MinCount": 1, "MaxCount": 1}
    made = await aws.do("run_instances", ImageId=await aws.image(), **one)
    server = made["Instances"][0]["InstanceId"]
    await aws.becomes(server, "running")
    asked = {"InstanceId": server, "Name": "copy", "Description": "as it was"}
    image = (await aws.do("create_image", **asked, NoReboot=True))["ImageId"]
    found = await aws.until("describe_images", "Images", "pending", ImageIds=[image])
    assert (found["Name"], found["Description"]) == ("copy", "as it was")
