"""VPCs are EC2's records: what Neutron and the hosts get from them, and how they are repaired."""

import pytest
import trio

from atoll.sql.transaction import SYSTEM
from compute.ec2 import records as facts
from compute.ec2.ids import GATEWAY, GROUP, ROUTE_TABLE, SUBNET, VPC, Id
from compute.ec2.network.repair import repair_vpcs
from compute.ec2.records import Fact
from identity.service.limits import set_of_project
from net import model
from net.facade.vpcs import ProjectVpcs
from net.protocol.networks import Document, dump
from net.service.exits import without_exits
from net.service.hosts.desired_state import router_of
from tests.compute.aws import aws_cloud
from tests.identity.identity_cloud import Person

pytestmark = pytest.mark.slow
EVERYWHERE = {"DestinationCidrBlock": "0.0.0.0/0"}


@pytest.fixture
async def cloud(tmp_path):
    async with aws_cloud(tmp_path) as cloud:
        yield cloud


def neutron(cloud):
    return Person(cloud.cloud.apps["network"], cloud.demo_person.token)


def in_vpc(vpc):
    return {"Filters": [{"Name": "vpc-id", "Values": [vpc]}]}


def uuid_matches(short_id, uuid):
    return uuid.replace("-", "").startswith(short_id.rpartition("-")[2])


async def router(cloud, vpc):
    """Return the desired state of a VPC's router, as its host gets it."""

    def read(tx):
        (row,) = (row for row in tx.where(model.routers) if uuid_matches(vpc, row["id"]))
        return router_of(tx, row)

    return await cloud.cloud.apps["network"].state.read(SYSTEM, read)


async def exits(cloud, vpc):
    return {str(it.source): str(it.outside or it.kind) for it in (await router(cloud, vpc)).exits}


async def repair(cloud):
    return await repair_vpcs(cloud.cloud.apps["ec2"].state)


async def two_subnets(aws):
    """Create a VPC with a public and a private subnet."""
    vpc = (await aws.do("create_vpc", CidrBlock="10.1.0.0/16"))["Vpc"]["VpcId"]
    public, private = [
        (await aws.do("create_subnet", VpcId=vpc, CidrBlock=cidr))["Subnet"]["SubnetId"]
        for cidr in ("10.1.0.0/24", "10.1.1.0/24")
    ]
    gateway = (await aws.do("create_internet_gateway"))["InternetGateway"]["InternetGatewayId"]
    await aws.do("attach_internet_gateway", InternetGatewayId=gateway, VpcId=vpc)
    table = (await aws.do("create_route_table", VpcId=vpc))["RouteTable"]["RouteTableId"]
    await aws.do("create_route", RouteTableId=table, GatewayId=gateway, **EVERYWHERE)
    await aws.do("associate_route_table", RouteTableId=table, SubnetId=public)
    return vpc, public, private, gateway, table


async def launch(aws, **params):
    image = {"ImageId": await aws.image(), "InstanceType": "m1.nano", "MinCount": 1, "MaxCount": 1}
    (instance,) = (await aws.do("run_instances", **image, **params))["Instances"]
    return await aws.becomes(instance["InstanceId"], "running")


@pytest.mark.long
async def test_routes_decide_the_way_out(cloud):
    aws = cloud.demo
    vpc, public, _, gateway, table = await two_subnets(aws)
    assert await exits(cloud, vpc) == {"10.1.0.0/24": "floating", "10.1.1.0/24": "closed"}
    old = without_exits(await router(cloud, vpc))
    body = dump(Document(cloud="0" * 32, epoch=0, revision=1, id=old.legs[0].id, thing=old))
    assert ("exits" in body["thing"], old.gateway) == (False, None)

    address = await aws.do("allocate_address")
    request = {"SubnetId": public, "AllocationId": address["AllocationId"]}
    nat = (await aws.do("create_nat_gateway", **request, ClientToken="once"))["NatGateway"]
    assert (await aws.do("create_nat_gateway", **request, ClientToken="once"))["NatGateway"] == nat
    await aws.refused("Resource.AlreadyAssociated", "create_nat_gateway", **request)
    await aws.refused("OperationNotPermitted", "disassociate_address", PublicIp=address["PublicIp"])
    await aws.refused("DependencyViolation", "delete_subnet", SubnetId=public)
    is_main = [{"Name": "association.main", "Values": ["true"]}, *in_vpc(vpc)["Filters"]]
    (main,) = (await aws.do("describe_route_tables", Filters=is_main))["RouteTables"]
    route = {"RouteTableId": main["RouteTableId"], **EVERYWHERE}
    await aws.do("create_route", **route, NatGatewayId=nat["NatGatewayId"])
    assert (await exits(cloud, vpc))["10.1.1.0/24"] == address["PublicIp"]
    await aws.refused("RouteAlreadyExists", "create_route", **route, GatewayId=gateway)
    await aws.refused("RouteAlreadyExists", "create_route", **route, GatewayId=gateway, DryRun=True)
    await aws.refused("DryRunOperation", "delete_route", **route, DryRun=True)
    await aws.refused("DependencyViolation", "delete_route_table", RouteTableId=table)
    pair = {"InternetGatewayId": gateway, "VpcId": vpc}
    await aws.refused("DependencyViolation", "detach_internet_gateway", **pair)

    loop = {"RouteTableId": table, "NatGatewayId": nat["NatGatewayId"], **EVERYWHERE}
    await aws.do("replace_route", **loop)
    assert set((await exits(cloud, vpc)).values()) == {"closed"}  # the NAT's subnet is private now
    await aws.do("delete_route", RouteTableId=table, **EVERYWHERE)
    await aws.refused("InvalidRoute.NotFound", "delete_route", RouteTableId=table, **EVERYWHERE)
    await aws.do("delete_nat_gateway", NatGatewayId=nat["NatGatewayId"])
    await aws.refused("NatGatewayNotFound", "delete_nat_gateway", NatGatewayId=nat["NatGatewayId"])
    (main,) = (await aws.do("describe_route_tables", Filters=is_main))["RouteTables"]
    assert [route["State"] for route in main["Routes"]] == ["active", "blackhole"]
    await aws.do("release_address", AllocationId=address["AllocationId"])

    (acl,) = (await aws.do("describe_network_acls", **in_vpc(vpc)))["NetworkAcls"]
    entry = {"NetworkAclId": acl["NetworkAclId"], "RuleNumber": 100, "Egress": False}
    await aws.do("delete_network_acl_entry", **entry)
    assert not (await router(cloud, vpc)).is_up
    entry |= {"RuleAction": "allow", "CidrBlock": "0.0.0.0/0"}
    await aws.refused("UnsupportedOperation", "create_network_acl_entry", **entry, Protocol="6")
    await aws.do("create_network_acl_entry", **entry, Protocol="-1")
    assert (await router(cloud, vpc)).is_up


async def test_every_project_has_a_default_vpc_that_costs_nothing_until_used(cloud):
    _, aws = await cloud.person("admin", cloud.cloud.passwords.admin, "admin")
    net = cloud.cloud.apps["network"].state
    routers = await net.read(SYSTEM, lambda tx: tx.count(model.routers))
    (vpc,) = (await aws.do("describe_vpcs"))["Vpcs"]
    assert (vpc["IsDefault"], vpc["CidrBlock"]) == (True, "172.31.0.0/16")
    subnets = {it["AvailabilityZone"]: it for it in (await aws.do("describe_subnets"))["Subnets"]}
    assert sorted(subnets) == ["us-east-1a", "us-east-1b", "us-east-1c"]
    assert await net.read(SYSTEM, lambda tx: tx.count(model.routers)) == routers
    subnet = subnets["us-east-1b"]
    interface = (await aws.do("create_network_interface", SubnetId=subnet["SubnetId"]))[
        "NetworkInterface"
    ]
    assert await exits(cloud, vpc["VpcId"]) == {subnet["CidrBlock"]: "floating"}
    await aws.refused("DefaultVpcAlreadyExists", "create_default_vpc")

    other, (table,) = cloud.demo, (await aws.do("describe_route_tables"))["RouteTables"]
    await other.refused("InvalidSubnetID.NotFound", "delete_subnet", SubnetId=subnet["SubnetId"])
    await other.refused("InvalidVpcID.NotFound", "create_route_table", VpcId=vpc["VpcId"])
    route = {"RouteTableId": table["RouteTableId"], **EVERYWHERE}
    await other.refused("InvalidRouteTableID.NotFound", "delete_route", **route)

    await aws.do("delete_network_interface", NetworkInterfaceId=interface["NetworkInterfaceId"])
    for subnet in subnets.values():
        await aws.do("delete_subnet", SubnetId=subnet["SubnetId"])
    gateway = table["Routes"][1]["GatewayId"]
    await aws.do("detach_internet_gateway", InternetGatewayId=gateway, VpcId=vpc["VpcId"])
    await aws.do("delete_vpc", VpcId=vpc["VpcId"])
    assert (await aws.do("describe_vpcs"))["Vpcs"] == []
    assert await net.read(SYSTEM, lambda tx: tx.count(model.routers)) == routers
    await aws.refused("VPCIdNotSpecified", "create_security_group", GroupName="a", Description="a")
    assert (await aws.do("create_default_vpc"))["Vpc"]["IsDefault"]
    await aws.refused(
        "DefaultSubnetAlreadyExistsInAvailabilityZone",
        "create_default_subnet",
        AvailabilityZone="us-east-1a",
    )


@pytest.mark.long
async def test_instances_get_their_vpcs_groups_and_public_addresses(cloud):
    aws = cloud.demo
    vpc, public, private, *_ = await two_subnets(aws)
    web = {"GroupName": "web", "Description": "web"}
    elsewhere = (await aws.do("create_security_group", **web))["GroupId"]
    group = (await aws.do("create_security_group", **web, VpcId=vpc))["GroupId"]
    await aws.refused("InvalidGroup.Duplicate", "create_security_group", **web, VpcId=vpc)
    interface = {"SubnetId": public, "Groups": [elsewhere]}
    await aws.refused("InvalidParameter", "create_network_interface", **interface)
    groups = (await aws.do("describe_security_groups", **in_vpc(vpc)))["SecurityGroups"]
    (default,) = (it["GroupId"] for it in groups if it["GroupName"] == "default")
    await aws.refused("CannotDelete", "delete_security_group", GroupId=default)

    ssh = {"IpProtocol": "tcp", "FromPort": 22, "ToPort": 22}
    ingress = {"GroupId": group, "CidrIp": "10.0.0.0/8", **ssh}
    (rule,) = (await aws.do("authorize_security_group_ingress", **ingress))["SecurityGroupRules"]
    named = {"SecurityGroupRuleId": rule["SecurityGroupRuleId"]}

    def update(remote):
        change = {**named, "SecurityGroupRule": {**ssh, "ReferencedGroupId": remote}}
        return {"GroupId": group, "SecurityGroupRules": [change]}

    await aws.refused("InvalidGroup.NotFound", "modify_security_group_rules", **update(elsewhere))
    await aws.do("modify_security_group_rules", **update(default))
    listing = await aws.do("describe_security_group_rules", SecurityGroupRuleIds=[*named.values()])
    assert listing["SecurityGroupRules"][0]["ReferencedGroupInfo"]["GroupId"] == default

    hidden = await launch(aws, SubnetId=private)
    assert "PublicIpAddress" not in hidden
    assert hidden["SecurityGroups"] == [{"GroupId": default, "GroupName": "default"}]
    usual = await launch(aws, Placement={"AvailabilityZone": "us-east-1c"})
    assert usual["PrivateIpAddress"].startswith("10.64.32.")
    await aws.do("modify_subnet_attribute", SubnetId=public, MapPublicIpOnLaunch={"Value": True})
    instance = await launch(aws, SubnetId=public)
    id_ = instance["InstanceId"]

    async def floating():
        return [str(it.outside) for it in (await router(cloud, vpc)).floating]

    assert await floating() == [instance["PublicIpAddress"]]
    assert (instance["PublicDnsName"], usual["PublicDnsName"]) == ("", usual["PublicIpAddress"])
    await aws.refused("InvalidAddress.NotFound", "release_address", PublicIp=(await floating())[0])
    elastic = (await aws.do("allocate_address"))["PublicIp"]
    await aws.do("associate_address", PublicIp=elastic, InstanceId=id_)
    assert await floating() == [elastic]
    await aws.refused("InvalidIPAddress.InUse", "release_address", PublicIp=elastic, DryRun=True)
    nic = {"NetworkInterfaceId": instance["NetworkInterfaces"][0]["NetworkInterfaceId"]}
    await aws.refused(
        "InvalidNetworkInterface.InUse", "delete_network_interface", **nic, DryRun=True
    )
    await aws.do("disassociate_address", PublicIp=elastic)
    assert await floating() == [(await aws.instance(id_))["PublicIpAddress"]] != [elastic]
    before = len((await neutron(cloud).get("/v2.0/floatingips"))["floatingips"])
    await aws.do("terminate_instances", InstanceIds=[id_])
    await aws.becomes(id_, "terminated")
    await repair(cloud)
    assert len((await neutron(cloud).get("/v2.0/floatingips"))["floatingips"]) == before - 1


@pytest.mark.long
async def test_changes_through_neutron_are_repaired_or_reported(cloud):
    aws, api = cloud.demo, neutron(cloud)
    vpc, _, private, *_ = await two_subnets(aws)
    expected = await router(cloud, vpc)
    assert await repair(cloud) == {"repaired": 0, "failed": 0}
    (router_id,) = (
        r["id"] for r in (await api.get("/v2.0/routers"))["routers"] if uuid_matches(vpc, r["id"])
    )
    (subnet,) = (await api.get("/v2.0/subnets?cidr=10.1.1.0/24"))["subnets"]
    path = f"/v2.0/routers/{router_id}"
    await api.do("PUT", path, {"router": {"external_gateway_info": None}}, 200)
    await api.do("PUT", f"{path}/remove_router_interface", {"subnet_id": subnet["id"]}, 200)
    await api.do("DELETE", f"/v2.0/networks/{subnet['network_id']}", None, 204)
    (shown,) = (await aws.do("describe_subnets", SubnetIds=[private]))["Subnets"]
    assert shown["State"] == "unavailable"

    await cloud.cloud.identity.write(set_of_project, "network", "demo", {"network": 1})
    assert await repair(cloud) == {"repaired": 0, "failed": 1}
    await cloud.cloud.identity.write(set_of_project, "network", "demo", {"network": 3})
    assert await repair(cloud) == {"repaired": 2, "failed": 0}
    repaired = await router(cloud, vpc)
    assert (repaired.exits, len(repaired.legs)) == (expected.exits, 2)
    assert repaired.gateway
    await aws.refused("ResourceLimitExceeded", "create_subnet", VpcId=vpc, CidrBlock="10.1.2.0/24")
    assert len((await aws.do("describe_subnets", **in_vpc(vpc)))["Subnets"]) == 2


async def test_a_crash_between_the_two_databases_is_repaired(cloud, monkeypatch):
    aws = cloud.demo
    vpc = (await aws.do("create_vpc", CidrBlock="10.1.0.0/16"))["Vpc"]["VpcId"]

    async def crash(*_):
        raise trio.BrokenResourceError

    with monkeypatch.context() as patch:
        patch.setattr(ProjectVpcs, "apply", crash)
        await aws.refused("InternalError", "create_subnet", VpcId=vpc, CidrBlock="10.1.0.0/24")
    await repair(cloud)
    assert await exits(cloud, vpc) == {"10.1.0.0/24": "closed"}


async def test_the_vpcs_of_earlier_versions_keep_their_ids_and_their_way_out(cloud):
    aws, api, ec2 = cloud.demo, neutron(cloud), cloud.cloud.apps["ec2"].state

    async def create(kind, **body):
        return (await api.do("POST", f"/v2.0/{kind}s", {kind.replace("-", "_"): body}, 201)).json[
            kind.replace("-", "_")
        ]["id"]

    (public,) = (await api.get("/v2.0/networks?name=public"))["networks"]
    vpc = await create("router", external_gateway_info={"network_id": public["id"]})
    network = await create("network")
    subnet = await create("subnet", network_id=network, cidr="10.8.1.0/24", ip_version=4)
    await api.do("PUT", f"/v2.0/routers/{vpc}/add_router_interface", {"subnet_id": subnet}, 200)
    group, gateway = await create("security-group", name="old"), network
    stored = {Fact.CIDR: {vpc: "10.8.0.0/16"}, Fact.GATEWAY: {gateway: vpc}, Fact.VPC: {group: vpc}}
    for name, values in stored.items():
        await ec2.database.write(facts.set_facts, "demo", name, values)
    (first,) = (await api.get("/v2.0/subnets?name=private"))["subnets"]
    ids = [Id(VPC, vpc), Id(ROUTE_TABLE, vpc), Id(GATEWAY, gateway), Id(GROUP, group)]
    vpc, table, gateway, group, first = await ec2.ids.resolve([*ids, Id(SUBNET, first["id"])])

    (shown,) = (await aws.do("describe_route_tables", **in_vpc(vpc)))["RouteTables"]
    routes = {route["DestinationCidrBlock"]: route["GatewayId"] for route in shown["Routes"]}
    assert (shown["RouteTableId"], routes) == (
        table,
        {"10.8.0.0/16": "local", "0.0.0.0/0": gateway},
    )
    (shown,) = (await aws.do("describe_security_groups", **in_vpc(vpc)))["SecurityGroups"]
    assert shown["GroupId"] == group
    (shown,) = (await aws.do("describe_subnets", SubnetIds=[first]))["Subnets"]
    assert (shown["DefaultForAz"], shown["MapPublicIpOnLaunch"]) == (True, False)
    assert shown["Tags"] == [{"Key": "Name", "Value": "private"}]
    await aws.do("delete_tags", Resources=[first], Tags=shown["Tags"])
    assert not (await aws.do("describe_subnets", SubnetIds=[first]))["Subnets"][0].get("Tags")
    assert await repair(cloud) == {"repaired": 0, "failed": 0}
    assert await exits(cloud, vpc) == {}
    await aws.do("delete_route", RouteTableId=table, **EVERYWHERE)
    assert await exits(cloud, vpc) == {"10.8.1.0/24": "closed"}


@pytest.mark.long
async def test_second_day_changes(cloud):
    aws = cloud.demo
    vpc, public, _, _, table = await two_subnets(aws)
    block = await aws.do("associate_vpc_cidr_block", VpcId=vpc, CidrBlock="10.2.0.0/16")
    association = {"AssociationId": block["CidrBlockAssociation"]["AssociationId"]}
    await aws.do("disassociate_vpc_cidr_block", **association)
    (shown,) = (await aws.do("describe_vpcs", VpcIds=[vpc]))["Vpcs"]
    assert len(shown["CidrBlockAssociationSet"]) == 1

    (shown,) = (await aws.do("describe_route_tables", RouteTableIds=[table]))["RouteTables"]
    old = {"AssociationId": shown["Associations"][0]["RouteTableAssociationId"]}
    new = await aws.do("replace_route_table_association", **old, RouteTableId=table)
    await aws.refused("InvalidAssociationID.NotFound", "disassociate_route_table", **old)
    await aws.do("disassociate_route_table", AssociationId=new["NewAssociationId"])
    assert set((await exits(cloud, vpc)).values()) == {"closed"}
    (acl,) = (await aws.do("describe_network_acls", **in_vpc(vpc)))["NetworkAcls"]
    entry = {"NetworkAclId": acl["NetworkAclId"], "RuleNumber": 100, "Egress": True}
    entry |= {"RuleAction": "deny", "CidrBlock": "0.0.0.0/0", "Protocol": "-1"}
    await aws.do("replace_network_acl_entry", **entry)
    assert not (await router(cloud, vpc)).is_up

    group = await aws.do("create_security_group", GroupName="db", Description="db", VpcId=vpc)
    group_id = group["GroupId"]
    for direction, name in (("ingress", "IpPermissions"), ("egress", "IpPermissionsEgress")):
        remote = {"CidrIp": "10.1.0.0/24"}
        rule = {"IpProtocol": "udp", "FromPort": 53, "ToPort": 53, "IpRanges": [remote]}
        params = {"GroupId": group_id, "IpPermissions": [rule]}
        await aws.do(f"authorize_security_group_{direction}", **params)
        remote["Description"] = direction
        await aws.do(f"update_security_group_rule_descriptions_{direction}", **params)
        (shown,) = (await aws.do("describe_security_groups", GroupIds=[group_id]))["SecurityGroups"]
        assert [remote] in [permission["IpRanges"] for permission in shown[name]]
    nic = (await aws.do("create_network_interface", SubnetId=public))["NetworkInterface"]
    changes = {"NetworkInterfaceId": nic["NetworkInterfaceId"], "Description": {"Value": "db"}}
    await aws.do("modify_network_interface_attribute", **changes, Groups=[group_id])
    listing = await aws.do("describe_network_interfaces", **in_vpc(vpc))
    (nic,) = (it for it in listing["NetworkInterfaces"] if it["Description"] == "db")
    assert nic["Groups"] == [{"GroupId": group_id, "GroupName": "db"}]
