"""What AWS's tools send and read: names, launch templates, attributes, and dry runs."""

from base64 import b64encode
from dataclasses import replace

import pytest
import trio

from atoll.sql.transaction import SYSTEM
from compute.ec2.images.aliases import aliases, all_aliases, public_parameters
from compute.ec2.instances import duties
from compute.ec2.names import FAMILIES
from compute.ec2.settings import Ec2Settings
from compute.ec2.zones import Zones
from compute.service import actions, key_pairs, servers
from compute.service.sagas.base import wait_for_sagas
from image.facade.project import ProjectImage, ProjectImages
from image.service import images
from tests.compute.aws import PATIENCE_S, aws_cloud

ONE = {"MinCount": 1, "MaxCount": 1}
UBUNTU = {"Owners": ["099720109477"], "Filters": [{"Name": "name", "Values": ["ubuntu/*noble*"]}]}


@pytest.fixture
async def cloud(tmp_path):
    async with aws_cloud(
        tmp_path, {"ec2.fallback_image": "small", "ec2.accepts_encrypted": True}
    ) as cloud:
        yield cloud


def state_of(cloud):
    return cloud.cloud.apps["ec2"].state


async def launch(aws, **params):
    params = {"InstanceType": "t3.nano", **ONE, **params}
    (instance,) = (await aws.do("run_instances", **params))["Instances"]
    return await aws.becomes(instance["InstanceId"], "running")


async def server_id_of(cloud, instance_id):
    rows = await state_of(cloud).compute.read(SYSTEM, lambda tx: tx.where(servers.SERVERS))
    return next(row["id"] for row in rows if row["id"].startswith(instance_id[2:10]))


def image(name, *, owner="admin", os=("", "")):
    id_ = f"{abs(hash(name)) % 16**8:08x}-0000-4000-8000-000000000000"
    public = {"owner": owner, "is_public": owner == "admin", "status": "active", "created_at": ""}
    return ProjectImage(id=id_, name=name, description="", architecture="", os=os, **public)


def test_an_alias_stands_for_the_mapped_then_the_real_then_the_fallback_image():
    noble = ("ubuntu", "24.04")
    visible = [
        *(image("tiny"), image("rocky"), image("noble", os=noble)),
        image("rocky", owner="mine"),
        image("shared", owner="stranger", os=("debian", "12")),
        replace(image("baked", owner="mine", os=noble), is_snapshot=True, created_at="later"),
    ]

    def targets(**settings):
        amis = aliases(Ec2Settings(**settings), visible, "mine")
        return {ami.distribution.title: (ami.image.name, ami.image.owner) for ami in amis}

    mapped = targets(image_aliases=("amazon-linux-2023=rocky", "debian-13=absent"))
    assert mapped["Amazon Linux 2023"] == ("rocky", "admin")
    assert mapped["Ubuntu 24.04"] == ("noble", "admin")
    assert mapped["Debian 12"] == ("tiny", "admin")
    assert "Debian 13" not in mapped
    assert list(targets(fallback_image="")) == ["Ubuntu 24.04"]
    assert "stranger" not in {ami.image.owner for ami in all_aliases(visible, "mine")}


def test_types_and_zones_have_the_sizes_and_names_of_aws():
    sizes = [FAMILIES[name][size] for name, size in (("t2", "small"), ("t3", "micro"))]
    assert [*sizes, FAMILIES["m5"]["2xlarge"]] == [(1, 2048), (2, 1024), (8, 32_768)]
    zones = Zones("eu-west-1", ["nova", "annex"])
    assert [zones.native(f"eu-west-1{letter}") for letter in "abc"] == ["nova", "annex", "nova"]
    assert (zones.native("annex"), zones.name_of_native("annex")) == ("annex", "eu-west-1b")
    assert zones.letter(zones.id("c")) == "c"


@pytest.mark.long
async def test_an_instance_of_a_tutorial_changes_in_place(cloud):
    aws, ec2 = cloud.demo, state_of(cloud)
    assert (await aws.do("describe_images", **UBUNTU))["Images"] == []
    await ec2.images.write(SYSTEM, lambda tx: tx.update(images.images, visibility="public"))
    (ami,) = (await aws.do("describe_images", **UBUNTU))["Images"]
    assert "'small', which stands in for Ubuntu 24.04" in ami["Description"]
    assert ami["ImageId"] in (await public_parameters(ec2, "any")).values()
    await aws.refused("AuthFailure", "deregister_image", ImageId=ami["ImageId"])

    off = {"HibernationOptions": {"Configured": False}, "Monitoring": {"Enabled": False}}
    off["Placement"] = {"AvailabilityZone": "us-east-1a", "Tenancy": "default"}
    name = [{"Key": "Name", "Value": "web"}]
    tags = {"TagSpecifications": [{"ResourceType": "instance", "Tags": name}]}
    instance = await launch(aws, ImageId=ami["ImageId"], DisableApiTermination=True, **off, **tags)
    await aws.do("delete_tags", Resources=[instance["InstanceId"]], Tags=name)
    assert (await aws.instance(instance["InstanceId"]))["Tags"] == []
    target = {"InstanceId": instance["InstanceId"]}
    assert (instance["ImageId"], instance["RootDeviceName"]) == (ami["ImageId"], "/dev/sda1")
    (root,) = (await aws.do("describe_volumes"))["Volumes"]
    assert (root["Size"], root["VolumeType"], root["Iops"]) == (8, "gp3", 3000)
    assert root["AvailabilityZone"] == instance["Placement"]["AvailabilityZone"]
    volume = {"VolumeId": root["VolumeId"]}
    await aws.refused("InvalidParameterValue", "modify_volume", **volume, Size=7)
    await aws.do("modify_volume", **volume, Size=9, VolumeType="gp2")
    (change,) = (await aws.do("describe_volumes_modifications"))["VolumesModifications"]
    assert (change["TargetSize"], change["TargetVolumeType"]) == (9, "gp2")
    far = {"Size": 1, "AvailabilityZone": "us-east-1c", "Encrypted": True}
    await aws.refused("InvalidParameterCombination", "create_volume", **far, Iops=3000)
    await aws.refused("InvalidParameterValue", "create_volume", **far, VolumeType="io9")
    created = await aws.do("create_volume", **far)
    assert [tag["Key"] for tag in created["Tags"]] == ["aws:atoll:encryption"]
    other = {"VolumeId": created["VolumeId"]}
    await aws.until("describe_volumes", "Volumes", "available", VolumeIds=[other["VolumeId"]])
    attachment = {**other, **target, "Device": "/dev/sdf", "DryRun": True}
    await aws.refused("InvalidVolume.ZoneMismatch", "attach_volume", **attachment)
    await aws.do("delete_volume", **other)
    assert await duties.forget_deleted(ec2) == {"forgotten": 1}
    listed = await aws.do("describe_instance_credit_specifications")
    assert listed["InstanceCreditSpecifications"] == [{**target, "CpuCredits": "unlimited"}]
    standard = [{**target, "CpuCredits": "standard"}]
    await aws.do("modify_instance_credit_specification", InstanceCreditSpecifications=standard)
    listed = await aws.do("describe_instance_credit_specifications")
    assert listed["InstanceCreditSpecifications"] == []

    await change_in_place(cloud, instance["InstanceId"], root["VolumeId"])


async def change_in_place(cloud, instance_id, root_id):
    aws, ec2, volume = cloud.demo, state_of(cloud), {"VolumeId": root_id}
    target, targets = {"InstanceId": instance_id}, {"InstanceIds": [instance_id]}
    larger = {**target, "InstanceType": {"Value": "t2.micro"}}
    for is_dry in (True, False):
        await aws.refused("OperationNotPermitted", "terminate_instances", **targets, DryRun=is_dry)
        await aws.refused(
            "IncorrectInstanceState", "modify_instance_attribute", **larger, DryRun=is_dry
        )
    await aws.refused("DryRunOperation", "stop_instances", **targets, DryRun=True)
    assert (await aws.instance(target["InstanceId"]))["State"]["Name"] == "running"
    await aws.do("stop_instances", **targets)
    await aws.becomes(target["InstanceId"], "stopped")
    await aws.do("modify_instance_attribute", **larger)
    await aws.do("modify_instance_attribute", **target, UserData={"Value": b"new"})
    await aws.do("start_instances", **targets)
    assert (await aws.becomes(target["InstanceId"], "running"))["InstanceType"] == "t2.micro"
    user_data = await aws.do("describe_instance_attribute", **target, Attribute="userData")
    assert user_data["UserData"]["Value"] == b64encode(b"new").decode()

    kept = [{"DeviceName": "/dev/sda1", "Ebs": {"DeleteOnTermination": False}}]
    await aws.do("modify_instance_attribute", **target, BlockDeviceMappings=kept)
    unprotected = {"Attribute": "disableApiTermination", "Value": "false"}
    await aws.do("modify_instance_attribute", **target, **unprotected)
    await aws.do("terminate_instances", **targets)
    await aws.becomes(target["InstanceId"], "terminated")
    assert await duties.forget_deleted(ec2) == {"forgotten": 0}
    await aws.until("describe_volumes", "Volumes", "available")
    await aws.do("delete_volume", **volume)
    assert await duties.forget_deleted(ec2) == {"forgotten": 1}


@pytest.mark.slow
async def test_launch_templates(cloud):
    aws, name = cloud.demo, {"LaunchTemplateName": "web"}
    data = {
        "ImageId": await aws.image(),
        "InstanceType": "m1.tiny",
        "Monitoring": {"Enabled": False},
        "NetworkInterfaces": [{"DeviceIndex": 0, "Groups": ["sg-11111111111111111"]}],
        "BlockDeviceMappings": [{"DeviceName": "/dev/sdb", "Ebs": {"VolumeSize": 1}}],
        "TagSpecifications": [{"ResourceType": "instance", "Tags": [{"Key": "a", "Value": "1"}]}],
    }
    first = {**name, "LaunchTemplateData": data}
    created = await aws.do("create_launch_template", **first, ClientToken="once")
    again = await aws.do("create_launch_template", **first, ClientToken="once")
    assert again["LaunchTemplate"] == created["LaunchTemplate"]
    duplicate = "InvalidLaunchTemplateName.AlreadyExistsException"
    await aws.refused(duplicate, "create_launch_template", **first)
    listed = await aws.do("describe_launch_template_versions", **name)
    assert [version["LaunchTemplateData"] for version in listed["LaunchTemplateVersions"]] == [data]
    await aws.refused("InvalidGroup.NotFound", "run_instances", LaunchTemplate=name, **ONE)

    add = "create_launch_template_version"
    spot = {"InstanceMarketOptions": {"MarketType": "spot"}}
    await aws.refused("UnsupportedOperation", add, **name, LaunchTemplateData=spot)
    plain = {"NetworkInterfaces": [{"DeviceIndex": 0}]}
    await aws.do(add, **name, SourceVersion="1", LaunchTemplateData=plain)
    await aws.do("modify_launch_template", **name, DefaultVersion="$Latest")
    instance = await launch(aws, LaunchTemplate=name, InstanceType="m1.nano")
    assert instance["InstanceType"] == "m1.nano"
    assert [device["DeviceName"] for device in instance["BlockDeviceMappings"]] == ["/dev/sdb"]
    tags = {tag["Key"]: tag["Value"] for tag in instance["Tags"]}
    assert (tags["a"], tags["aws:ec2launchtemplate:version"]) == ("1", "2")

    delete = "delete_launch_template_versions"
    await aws.refused("InvalidParameterValue", delete, **name, Versions=["2"])
    deleted = await aws.do(delete, **name, Versions=["1", "7"])
    assert len(deleted["UnsuccessfullyDeletedLaunchTemplateVersions"]) == 1
    old = {"LaunchTemplate": {**name, "Version": "1"}, **ONE}
    await aws.refused("InvalidLaunchTemplateId.VersionNotFound", "run_instances", **old)
    _, stranger = await cloud.person("admin", cloud.cloud.passwords.admin, "admin")
    by_id = {"LaunchTemplateId": created["LaunchTemplate"]["LaunchTemplateId"]}
    await stranger.refused("InvalidLaunchTemplateId.NotFound", "delete_launch_template", **by_id)
    await aws.do("delete_launch_template", **by_id)
    assert (await aws.do("describe_launch_templates"))["LaunchTemplates"] == []


@pytest.mark.long
async def test_a_colleague_uses_the_key_and_the_guest_reboots_and_terminates_itself(cloud):
    aws, ec2 = cloud.demo, state_of(cloud)
    await aws.do("create_key_pair", KeyName="team", KeyType="ed25519")
    _, stranger = await cloud.person("admin", cloud.cloud.passwords.admin, "admin")
    await stranger.refused("InvalidKeyPair.NotFound", "describe_key_pairs", KeyNames=["team"])
    _, colleague = await cloud.person("admin", cloud.cloud.passwords.admin, "demo")
    await colleague.refused("InvalidKeyPair.Duplicate", "create_key_pair", KeyName="team")
    params = {"KeyName": "team", "InstanceInitiatedShutdownBehavior": "terminate"}
    params["InstanceType"] = "m1.nano"
    instance_id = (await launch(colleague, ImageId=await aws.image(), **params))["InstanceId"]
    server_id = await server_id_of(cloud, instance_id)
    await colleague.do("delete_key_pair", KeyName="team")
    _, public = key_pairs.generate("ed25519")
    user_id = (await ec2.compute.read(SYSTEM, servers.find, server_id))["user_id"]
    own = await ec2.compute.write(SYSTEM, key_pairs.create, user_id, "own", public)
    await aws.do("create_key_pair", KeyName="own", KeyType="ed25519")
    (key,) = (await colleague.do("describe_key_pairs", KeyNames=["own"]))["KeyPairs"]
    assert key["KeyFingerprint"] == own["fingerprint"]
    assert (await aws.do("describe_key_pairs", Filters=[{"Name": "key-name", "Values": ["t*"]}]))[
        "KeyPairs"
    ] == []

    await aws.do("create_image", InstanceId=instance_id, Name="copy")
    with trio.fail_after(PATIENCE_S):
        await wait_for_sagas(ec2.compute, server_id)
    action = await ec2.compute.read(SYSTEM, actions.latest, server_id)
    steps = [event["name"] for event in action["events"]]
    assert (steps[1:], action["message"]) == (["power_off", "copy", "spawning", "upload"], "")
    listed = await ProjectImages(ec2.images, "demo").images()
    assert [image.name for image in listed if image.is_snapshot] == ["copy"]
    assert await duties.terminate_stopped(ec2) == {}
    cloud.guests.halt(server_id)
    await aws.becomes(instance_id, "stopped")
    await duties.terminate_stopped(ec2)
    await aws.becomes(instance_id, "terminated")
