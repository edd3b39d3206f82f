"""VPCs, security groups and addresses, as boto3 asks for them. And who may ask."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from atoll.world import real_world
from storage.auth.users_file import create_users_file
from storage.data_folder import StorageFolder
from tests.atoll.web.asgi_client import ask
from tests.compute.aws import Aws, AwsCloud, aws_cloud

pytestmark = pytest.mark.slow


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[AwsCloud]:
    async with aws_cloud(tmp_path) as cloud:
        yield cloud


@pytest.mark.long
async def test_vpcs_from_nothing(cloud: AwsCloud) -> None:
    aws = cloud.demo
    (default,) = (await aws.do("describe_vpcs"))["Vpcs"]
    assert (default["IsDefault"], default["CidrBlock"]) == (True, "10.64.0.0/16")
    (table,) = (await aws.do("describe_route_tables"))["RouteTables"]
    assert [route["DestinationCidrBlock"] for route in table["Routes"]] == [
        "10.64.0.0/16",
        "0.0.0.0/0",
    ]

    vpc = (await aws.do("create_vpc", CidrBlock="10.1.0.0/16"))["Vpc"]["VpcId"]
    wanted = {"VpcId": vpc, "Attribute": "enableDnsSupport"}
    assert (await aws.do("describe_vpc_attribute", **wanted))["EnableDnsSupport"]["Value"]
    asked = {"VpcId": vpc, "CidrBlock": "10.1.1.0/24"}
    subnet = (await aws.do("create_subnet", **asked))["Subnet"]
    assert (subnet["VpcId"], subnet["AvailableIpAddressCount"]) == (vpc, 252)
    await aws.refused("InvalidSubnet.Conflict", "create_subnet", **asked)
    outside = {**asked, "CidrBlock": "10.2.0.0/24"}
    await aws.refused("InvalidSubnet.Range", "create_subnet", **outside)
    await aws.refused("DependencyViolation", "delete_vpc", VpcId=vpc)

    gateway = (await aws.do("create_internet_gateway"))["InternetGateway"]["InternetGatewayId"]
    pair = {"InternetGatewayId": gateway, "VpcId": vpc}
    await aws.do("attach_internet_gateway", **pair)
    found = await aws.do("describe_internet_gateways", InternetGatewayIds=[gateway])
    assert found["InternetGateways"][0]["Attachments"][0]["VpcId"] == vpc
    assert len((await aws.do("describe_internet_gateways"))["InternetGateways"]) == 2

    place = {"SubnetId": subnet["SubnetId"], "PrivateIpAddress": "10.1.1.9", "ClientToken": "once"}
    interface = (await aws.do("create_network_interface", **place))["NetworkInterface"]
    again = (await aws.do("create_network_interface", **place))["NetworkInterface"]
    assert again["NetworkInterfaceId"] == interface["NetworkInterfaceId"]
    assert (interface["PrivateIpAddress"], interface["Status"]) == ("10.1.1.9", "available")
    await aws.refused("DependencyViolation", "delete_subnet", SubnetId=subnet["SubnetId"])
    await aws.do("delete_network_interface", NetworkInterfaceId=interface["NetworkInterfaceId"])
    await aws.do("detach_internet_gateway", **pair)
    await aws.do("delete_internet_gateway", InternetGatewayId=gateway)
    await aws.do("delete_subnet", SubnetId=subnet["SubnetId"])
    await aws.do("delete_vpc", VpcId=vpc)
    assert [one["VpcId"] for one in (await aws.do("describe_vpcs"))["Vpcs"]] == [default["VpcId"]]


async def group(aws: Aws, group_id: str) -> Any:
    (found,) = (await aws.do("describe_security_groups", GroupIds=[group_id]))["SecurityGroups"]
    return found


async def test_security_groups_and_addresses(cloud: AwsCloud) -> None:
    aws = cloud.demo
    asked = {"GroupName": "web", "Description": "for the web"}
    id_ = (await aws.do("create_security_group", **asked))["GroupId"]
    await aws.refused("InvalidGroup.Duplicate", "create_security_group", **asked)
    everywhere = [{"CidrIp": "0.0.0.0/0", "Description": "all"}]
    web = {"IpProtocol": "tcp", "FromPort": 80, "ToPort": 443, "IpRanges": everywhere}
    own = {"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": id_}]}
    rules = {"GroupId": id_, "IpPermissions": [web, own]}
    made = await aws.do("authorize_security_group_ingress", **rules)
    assert len(made["SecurityGroupRules"]) == 2
    ids = [one["SecurityGroupRuleId"] for one in made["SecurityGroupRules"]]
    found = await aws.do("describe_security_group_rules", SecurityGroupRuleIds=ids)
    assert {one["GroupId"] for one in found["SecurityGroupRules"]} == {id_}
    await aws.refused("InvalidPermission.Duplicate", "authorize_security_group_ingress", **rules)
    shown = await group(aws, id_)
    assert {one["IpProtocol"] for one in shown["IpPermissions"]} == {"tcp", "-1"}
    assert next(one for one in shown["IpPermissions"] if one["IpProtocol"] == "tcp") == {
        **web,
        "UserIdGroupPairs": [],
        "Ipv6Ranges": [],
    }
    (out,) = shown["IpPermissionsEgress"]
    assert out["IpRanges"] == [{"CidrIp": "0.0.0.0/0"}]
    await aws.do("revoke_security_group_egress", GroupId=id_, IpPermissions=[out])
    await aws.do("revoke_security_group_ingress", GroupId=id_, IpPermissions=[web])
    told = {"GroupId": id_, "IpPermissions": [web]}
    await aws.refused("InvalidPermission.NotFound", "revoke_security_group_ingress", **told)
    shown = await group(aws, id_)
    assert (len(shown["IpPermissions"]), shown["IpPermissionsEgress"]) == (1, [])
    last = {"GroupId": id_, "SecurityGroupRuleIds": ids[1:]}
    await aws.do("revoke_security_group_ingress", **last)
    assert (await group(aws, id_))["IpPermissions"] == []

    started = await aws.do(
        "run_instances",
        ImageId=await aws.image(),
        InstanceType="m1.nano",
        SecurityGroupIds=[id_],
        MinCount=1,
        MaxCount=1,
    )
    server = started["Instances"][0]["InstanceId"]
    instance = await aws.becomes(server, "running")
    assert instance["SecurityGroups"] == [{"GroupId": id_, "GroupName": "web"}]
    await aws.refused("DependencyViolation", "delete_security_group", GroupId=id_)
    (usual,) = (await aws.do("describe_security_groups", GroupNames=["default"]))["SecurityGroups"]
    groups = {"InstanceId": server, "Groups": [usual["GroupId"]]}
    await aws.do("modify_instance_attribute", **groups)
    await aws.do("delete_security_group", GroupName="web")

    address = await aws.do("allocate_address")
    lead = {"AllocationId": address["AllocationId"], "InstanceId": server}
    association = (await aws.do("associate_address", **lead))["AssociationId"]
    assert (await aws.instance(server))["PublicIpAddress"] == address["PublicIp"]
    wanted = [{"Name": "instance-id", "Values": [server]}]
    (shown,) = (await aws.do("describe_addresses", Filters=wanted))["Addresses"]
    assert (shown["InstanceId"], shown["AssociationId"]) == (server, association)
    released = {"AllocationId": address["AllocationId"]}
    await aws.refused("InvalidIPAddress.InUse", "release_address", **released)
    await aws.do("disassociate_address", AssociationId=association)
    await aws.do("release_address", **released)
    await aws.refused(
        "InvalidAllocationID.NotFound", "describe_addresses", AllocationIds=[lead["AllocationId"]]
    )


async def test_who_may_ask(cloud: AwsCloud, tmp_path: Path) -> None:
    aws = cloud.demo
    (region,) = (await aws.do("describe_regions"))["Regions"]
    zone, *_ = zones = (await aws.do("describe_availability_zones"))["AvailabilityZones"]
    assert (zone["RegionName"], zone["State"]) == (region["RegionName"], "available")
    offered = {"LocationType": "availability-zone"}
    offers = await aws.do("describe_instance_type_offerings", **offered)
    assert {one["Location"] for one in offers["InstanceTypeOfferings"]} == {
        zone["ZoneName"] for zone in zones
    }
    limits = (await aws.do("describe_account_attributes"))["AccountAttributes"]
    assert "max-instances" in {one["AttributeName"] for one in limits}

    made = await aws.do("create_volume", Size=1, AvailabilityZone="nova")
    _, other = await cloud.person("admin", cloud.cloud.passwords.admin, "admin")
    assert (await other.do("describe_volumes"))["Volumes"] == []
    volume = {"VolumeId": made["VolumeId"]}
    await other.refused("InvalidVolume.NotFound", "delete_volume", **volume)

    url = aws.client.generate_presigned_url("describe_regions", HttpMethod="GET")
    asked = url.removeprefix("http://127.0.0.1:5000")
    assert (await ask(cloud.app, "GET", asked)).status == 200
    assert (await ask(cloud.app, "GET", f"{asked}&AllRegions=true")).status == 401

    access = aws.client._get_credentials().access_key
    told = await Aws(cloud.app, access, "wrong").refused("AuthFailure", "describe_regions")
    assert "signature" in told
    told = await Aws(cloud.app, "ATOLNONE", "x").refused("AuthFailure", "describe_regions")
    assert "ATOLNONE" in told

    users = StorageFolder(tmp_path).users
    keys = create_users_file(users, real_world())
    first = Aws(cloud.app, keys.access_key, keys.secret_key)
    assert len((await first.do("describe_volumes"))["Volumes"]) == 1
    users.write_text("")
    await first.refused("AuthFailure", "describe_volumes")
