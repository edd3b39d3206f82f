"""EC2 does not trust what tenants can write, and reads only what its caller may read."""

import json

import pytest

from identity.service.limits import set_of_project
from storage.s3.access.gate import POLICY
from storage.s3.configuration import Configurations
from tests.compute.aws import aws_cloud
from tests.compute.bundler import MANIFEST, bundle
from tests.identity.identity_cloud import Person

pytestmark = pytest.mark.slow


def client(cloud, service):
    return Person(cloud.cloud.apps[service], cloud.demo_person.token)


async def upload(cloud, files):
    async def chunks(data):
        yield data

    for name, data in files.items():
        await cloud.bucket.write("disks", name, chunks(data))


async def deny(cloud, pattern, **more):
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", **more}
    statement["Resource"] = f"arn:aws:s3:::disks/{pattern}"
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()
    engine = cloud.cloud.engine
    await Configurations(engine).put(await engine.container("AUTH_demo", "disks"), POLICY, policy)


async def refused(cloud, name):
    location = {"Name": "copy", "ImageLocation": f"disks/{name}"}
    return await cloud.demo.refused("UnauthorizedOperation", "register_image", **location)


async def accepted(cloud, name):
    await cloud.demo.do("register_image", Name="copy", ImageLocation=f"disks/{name}")


ONLY_WITH_TLS = {"Bool": {"aws:SecureTransport": "false"}}


async def test_register_image_needs_a_role_of_the_store(tmp_path):
    settings = {"identity.operator_roles": ["admin"], "identity.reader_roles": ["auditor"]}
    async with aws_cloud(tmp_path, settings) as cloud:
        await upload(cloud, {"secret": b"data"})
        assert "admin, auditor" in await refused(cloud, "secret")
        assert "admin, auditor" in await refused(cloud, "absent")


async def test_register_image_obeys_the_bucket_policy(tmp_path):
    async with aws_cloud(tmp_path) as cloud:
        disk, certificate = tmp_path / "disk.raw", tmp_path / "cloud.pem"
        disk.write_bytes(b"data" * 1024)
        response = await client(cloud, "compute").get("/v2.1/os-certificates/bundles")
        certificate.write_text(response["certificate"]["data"])
        files = bundle(disk, certificate, part_size_bytes=2**20)
        await upload(cloud, {"secret": b"data", "open": b"data", **files})

        await deny(cloud, "secret")
        assert "denies reading secret" in await refused(cloud, "secret")
        await accepted(cloud, "open")
        (part,) = files.keys() - {MANIFEST}
        await deny(cloud, part)
        assert f"denies reading {part}" in await refused(cloud, MANIFEST)
        await deny(cloud, "*", Condition=ONLY_WITH_TLS)
        await accepted(cloud, "open")


async def test_a_conditional_denial_applies_to_a_reader(tmp_path):
    async with aws_cloud(tmp_path, {"identity.operator_roles": ["admin"]}) as cloud:
        await upload(cloud, {"secret": b"data", "open": b"data"})
        await deny(cloud, "secret", Condition=ONLY_WITH_TLS)
        await refused(cloud, "secret")
        await accepted(cloud, "open")


async def test_register_image_counts_against_the_image_quota(tmp_path):
    async with aws_cloud(tmp_path) as cloud:
        await upload(cloud, {"disk": b"data"})
        await cloud.cloud.identity.write(set_of_project, "image", "demo", {"image_count_total": 1})
        location = {"Name": "copy", "ImageLocation": "disks/disk"}
        await cloud.demo.refused("ResourceLimitExceeded", "register_image", **location)


async def test_a_port_that_names_a_server_is_not_its_interface(tmp_path):
    async with aws_cloud(tmp_path) as cloud:
        aws, neutron = cloud.demo, client(cloud, "network")
        launch = {"ImageId": await aws.image(), "InstanceType": "m1.tiny", "MinCount": 1}
        (instance,) = (await aws.do("run_instances", **launch, MaxCount=1))["Instances"]
        instance_id = instance["InstanceId"]
        (real,) = (await aws.becomes(instance_id, "running"))["NetworkInterfaces"]
        (port,) = (await neutron.get(f"/v2.0/ports?mac_address={real['MacAddress']}"))["ports"]
        forged = {name: port[name] for name in ("network_id", "device_id", "device_owner")}
        await neutron.do("POST", "/v2.0/ports", {"port": {**forged, "name": "forged"}}, 201)

        async def interface(name, value):
            filters = [{"Name": name, "Values": [value]}]
            response = await aws.do("describe_network_interfaces", Filters=filters)
            (only,) = response["NetworkInterfaces"]
            return only

        before = await interface("tag:Name", "forged")
        assert "Attachment" not in before
        address = {"AllocationId": (await aws.do("allocate_address"))["AllocationId"]}
        for target, expected in ((before, ""), (real, instance_id)):
            interface_id = target["NetworkInterfaceId"]
            await aws.do("associate_address", **address, NetworkInterfaceId=interface_id)
            response = await aws.do("describe_addresses", AllocationIds=[*address.values()])
            assert response["Addresses"][0]["InstanceId"] == expected

        group = await aws.do("create_security_group", GroupName="web", Description="web")
        await aws.do("modify_instance_attribute", InstanceId=instance_id, Groups=[group["GroupId"]])
        changed = await interface("group-name", "web")
        assert changed["NetworkInterfaceId"] == real["NetworkInterfaceId"]
        assert (await interface("tag:Name", "forged"))["Groups"] == before["Groups"]
