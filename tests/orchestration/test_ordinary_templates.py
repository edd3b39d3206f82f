"""What public templates commonly contain works as the references describe it."""

from base64 import b64encode

import pytest

from atoll.failures import ConflictError
from orchestration.resources.registry import EC2_TYPES, own_types
from tests.orchestration import aws_stacks as cfn
from tests.orchestration.realm import ThingType
from tests.orchestration.stack_driver import Stack, admin_of, hot, ref, resource

pytestmark = pytest.mark.slow


async def test_validation_knows_all_properties_and_needs_no_values(stacks):
    types = {type_.type: type_ for type_ in (*own_types(), *EC2_TYPES.values())}
    unset = {"P": {"Type": "String"}}
    resources = {
        name.replace(":", ""): {
            "Type": name,
            "Properties": dict.fromkeys(type_.properties, cfn.ref("P")),
        }
        for name, type_ in types.items()
        if name.startswith(("AWS::EC2", "AWS::S3", "AWS::IAM", "AWS::AutoScaling::Launch"))
    }
    await stacks.do("validate_template", **cfn.body(resources, Parameters=unset))
    zone = {"Fn::Select": [2, {"Fn::GetAZs": ""}]}
    instance = cfn.resource("EC2::Instance", ImageId="{{resolve:ssm:/a}}", AvailabilityZone=zone)
    await stacks.do("validate_template", **cfn.body({"I": instance}))

    undecided = {"Parameters": unset, "Conditions": {"C": {"Fn::Equals": [cfn.ref("P"), ""]}}}
    for template in (
        cfn.body({"I": cfn.resource("EC2::Instance", Typo=1)}),
        cfn.body({"I": cfn.resource("EC2::Typo")}, **undecided),
    ):
        assert "Typo" in await stacks.refused("ValidationError", "validate_template", **template)


@pytest.mark.long
async def test_a_replicated_bucket(stacks):
    rule = {
        "Status": "Enabled",
        "Priority": 1,
        "Filter": {"TagFilter": {"Key": "k", "Value": "v"}},
        "DeleteMarkerReplication": {"Status": "Disabled"},
        "Destination": {"Bucket": "arn:aws:s3:::copy"},
    }
    bucket = cfn.resource(
        "S3::Bucket",
        BucketName="photos",
        VersioningConfiguration={"Status": "Enabled"},
        ReplicationConfiguration={"Role": "arn:aws:iam::111122223333:role/r", "Rules": [rule]},
    )
    await stacks.create(cfn.body({"B": bucket}))
    assert await stacks.s3("GET", "photos?replication") == 200
    await stacks.update(cfn.body({"B": cfn.resource("S3::Bucket", BucketName="photos")}))
    assert await stacks.s3("GET", "photos?replication") == 404


@pytest.mark.long
async def test_the_pattern_of_a_list_applies_to_each_entry(stacks):
    def template(default):
        declared = {"Type": "CommaDelimitedList", "AllowedPattern": "(?!x).+"}
        bucket = cfn.resource("S3::Bucket")
        return cfn.body({"B": bucket}, Parameters={"P": declared | {"Default": default}})

    await stacks.do("validate_template", **template("a,b"))
    await stacks.refused("ValidationError", "validate_template", **template("a,x"))


def outputs(**paths):
    return {"outputs": {name: {"value": {"get_attr": path}} for name, path in paths.items()}}


@pytest.mark.long
async def test_a_null_gateway_is_no_gateway(heat):
    resources = {
        "net": resource("OS::Neutron::Net"),
        "a": resource("OS::Neutron::Subnet", network=ref("net"), cidr="10.1.0.0/24"),
        "b": resource(
            "OS::Neutron::Subnet", network=ref("net"), cidr="10.2.0.0/24", gateway_ip=None
        ),
    }
    template = hot(resources) | outputs(a=["a", "gateway_ip"], b=["b", "gateway_ip"])
    stack = await Stack.create(heat.tenant, template)
    assert await heat.tenant.outputs(stack.path) == {"a": "10.1.0.1", "b": None}


async def test_a_wrong_key_below_an_attribute_is_an_error(alone):
    value = resource("OS::Heat::Value", value={"ips": [7], "none": None})
    group = resource("OS::Heat::ResourceGroup", count=2, resource_def=value)
    paths = outputs(
        right=["v", "value", "ips", 0],
        short=["v", "value", "ips", 1],
        null=["v", "value", "none", "x"],
        each=["g", "value", "ips", 0],
        named=["g", "attributes", "value", "ips", 0],
        wrong=["v", "value", "isp", 0],
    )
    stack = await Stack.create(alone.tenant, hot({"v": value, "g": group}) | paths)
    *right, wrong = (await alone.tenant.show(stack.path))["outputs"]
    results = [output.get("output_error", output["output_value"]) for output in right]
    assert results == [7, None, None, [7, 7], {"0": 7, "1": 7}]
    assert "v.value has no key isp; it has ips, none" in wrong["output_error"]
    reader = resource("OS::Heat::RandomString", length={"get_attr": ["v", "value", "isp"]})
    await stack.refuses(hot({"v": value, "reader": reader}), "has no key isp")


@pytest.mark.parametrize("secret", ["db", "postgres1", "db_postgres"])
async def test_a_name_that_contains_a_hidden_value_stays_whole(alone, realm, monkeypatch, secret):
    async def refuse(_self, job):
        raise ConflictError(f"'{job['color']}' is no color")

    monkeypatch.setattr(ThingType, "create", refuse)
    template = hot({"db_postgres": resource("Test::Thing", color={"get_param": "p"})})
    template["parameters"] = {"p": {"type": "string", "hidden": True}}
    path = await alone.tenant.create("s", template, parameters={"p": secret})
    stack = await alone.tenant.becomes(path, "CREATE_FAILED")
    assert "resources.db_postgres: '******' is no color" in stack["stack_status_reason"]


SCRIPT = "#!/bin/sh\necho é\n"
PLAIN = {
    "I": cfn.resource("EC2::Instance", ImageId="small", InstanceType="m1.nano", UserData=SCRIPT)
}


@pytest.mark.long
async def test_plain_user_data_in_heat(heat):
    stack = await Stack.create(heat.tenant, {"Resources": PLAIN})
    nova, path = (await admin_of(heat)).at("compute"), f"/v2.1/servers/{(await stack.ids())['I']}"
    response = await nova.ask("GET", path, None, {"openstack-api-version": "compute 2.3"})
    assert b64encode(SCRIPT.encode()) in response.body


@pytest.mark.long
async def test_plain_user_data_in_cloudformation(stacks):
    await stacks.create(cfn.body(PLAIN))
    params = {"InstanceId": (await stacks.ids())["I"], "Attribute": "userData"}
    response = await stacks.site.ec2.do("describe_instance_attribute", **params)
    assert response["UserData"]["Value"] == b64encode(SCRIPT.encode()).decode()


async def test_a_user_needs_a_capability(stacks):
    user = {"StackName": "s", **cfn.body({"U": cfn.resource("IAM::User")})}
    await stacks.refused("InsufficientCapabilitiesException", "create_stack", **user)
    await stacks.create(cfn.body({"B": cfn.resource("S3::Bucket")}))
    await stacks.refused("InsufficientCapabilitiesException", "update_stack", **user)
    await stacks.do("update_stack", **user, Capabilities=["CAPABILITY_IAM"])


@pytest.mark.long
async def test_console_urls_are_fetched_when_they_are_shown(heat):
    server = resource("OS::Nova::Server", image="small", flavor="m1.nano")
    stack = await Stack.create(
        heat.tenant, hot({"s": server}) | outputs(url=["s", "console_urls", "novnc"])
    )
    assert "?token=" in (await heat.tenant.outputs(stack.path))["url"]
    link = f"https://example.test/?atoll-console://{(await stack.ids())['s']}/novnc"
    other = await Stack.create(await admin_of(heat), hot({}) | {"outputs": {"a": {"value": link}}})
    assert "not in the stack's project" in (await other.tenant.outputs(other.path))["a"]
    await stack.act("suspend")
    output = (await heat.tenant.do("GET", f"{stack.path}/outputs/url"))["output"]
    assert output["output_value"].startswith("Cannot get console url: ")


@pytest.mark.long
async def test_a_stack_keeps_the_region_that_created_it(stacks):
    def template(size):
        zone = {"Fn::Select": [1, {"Fn::GetAZs": "eu-west-1"}]}
        volume = cfn.resource("EC2::Volume", Size=size, AvailabilityZone=zone)
        return cfn.body({"V": volume}, Outputs={"Region": {"Value": cfn.ref("AWS::Region")}})

    ireland = stacks.site.client("cloudformation", *stacks.site.key, region="eu-west-1")
    await ireland.do("create_stack", StackName="s", **template(1))
    await stacks.becomes("CREATE_COMPLETE")
    assert (await stacks.update(template(2)))["Values"] == {"Region": "eu-west-1"}


@pytest.mark.long
async def test_detailed_monitoring(stacks):
    for apply, state in ((stacks.create, "enabled"), (stacks.update, "disabled")):
        properties = PLAIN["I"]["Properties"] | {"Monitoring": state == "enabled"}
        await apply(cfn.body({"I": cfn.resource("EC2::Instance", **properties)}))
        instance = await stacks.site.ec2.instance((await stacks.ids())["I"])
        assert instance["Monitoring"] == {"State": state}
