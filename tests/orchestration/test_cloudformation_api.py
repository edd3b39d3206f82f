"""CloudFormation's parameters, policies, signals, states and roles."""

import json
from dataclasses import asdict

import pytest
import trio
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from orchestration.cloudformation.stack_policy import StackPolicy
from orchestration.engine.store import StoreClient
from orchestration.resources.resource_type import StoreAnswer
from orchestration.service import stacks as stored_stacks
from orchestration.template.template import parse
from tests.atoll.web.asgi_client import ask
from tests.compute.aws_iam import allow
from tests.orchestration.aws_stacks import body, ref, resource

pytestmark = pytest.mark.slow
HANDLE = resource("CloudFormation::WaitConditionHandle")
BROKEN = {"Type": "OS::Heat::TestResource", "Properties": {"fail": True}}
INVALID = "ValidationError"


def setting(value, name="/s", **policies):
    return resource("SSM::Parameter", Name=name, Type="String", Value=value) | policies


def values(**parameters):
    return [{"ParameterKey": key, "ParameterValue": value} for key, value in parameters.items()]


def statement(effect, action="Update:*", name="*"):
    return {"Effect": effect, "Action": action, "Principal": "*", "Resource": name}


async def names_in_ssm(stacks):
    listed = await stacks.site.ssm.do("describe_parameters")
    return {parameter["Name"] for parameter in listed["Parameters"]}


@pytest.mark.long
async def test_parameters_come_from_ssm_and_obey_rules(stacks):
    async def put(value):
        await stacks.site.ssm.do(
            "put_parameter", Name="/in", Value=value, Type="String", Overwrite=True
        )

    subnet = (await stacks.site.ec2.do("describe_subnets"))["Subnets"][0]
    assertions = [
        {
            "Assert": {"Fn::Not": [{"Fn::Contains": [["bad"], ref("P")]}]},
            "AssertDescription": "No.",
        },
        {"Assert": {"Fn::EachMemberEquals": [{"Fn::ValueOf": ["N", "VpcId"]}, subnet["VpcId"]]}},
    ]
    template = body(
        {"S": setting({"Fn::Sub": "${P} {{resolve:ssm:/${D}}}"})},
        Parameters={
            "P": {"Type": "AWS::SSM::Parameter::Value<String>", "Default": "/in"},
            "N": {"Type": "List<AWS::EC2::Subnet::Id>", "Default": subnet["SubnetId"]},
            "D": {"Type": "String", "Default": "in"},
        },
        Rules={"R": {"Assertions": assertions}},
        Outputs={"O": {"Value": {"Fn::GetAtt": ["S", "Value"]}}},
    )
    await stacks.do("validate_template", **template)
    request = {"StackName": "s", **template}
    assert "Unable to fetch" in await stacks.refused(INVALID, "create_stack", **request)
    await put("bad")
    assert "No." in await stacks.refused(INVALID, "create_stack", **request)
    await put("a")
    unknown = {"Parameters": values(N="subnet-12345678")}
    assert "does not exist" in await stacks.refused(INVALID, "create_stack", **request, **unknown)
    stack = await stacks.create(template)
    assert (stack["Values"], stack["Parameters"][0]["ResolvedValue"]) == ({"O": "a a"}, "a")
    assert "No updates" in await stacks.refused(INVALID, "update_stack", **request)
    await put("b")
    assert (await stacks.update({"UsePreviousTemplate": True}))["Values"] == {"O": "b b"}


@pytest.mark.long
async def test_states_and_events_are_cloudformations(stacks):
    await stacks.create(body({"A": HANDLE, "K": HANDLE | {"DeletionPolicy": "Retain"}}))
    before = len(await stacks.events())
    await stacks.update(body({"A": HANDLE}))
    await stacks.update(body({"A": HANDLE, "B": BROKEN}), "UPDATE_ROLLBACK_COMPLETE")
    assert (await stacks.events())[before:] == [
        *("s UPDATE_IN_PROGRESS", "s UPDATE_COMPLETE_CLEANUP_IN_PROGRESS", "K DELETE_SKIPPED"),
        *("s UPDATE_COMPLETE", "s UPDATE_IN_PROGRESS", "B CREATE_IN_PROGRESS", "B CREATE_FAILED"),
        *("s UPDATE_ROLLBACK_IN_PROGRESS", "s UPDATE_ROLLBACK_COMPLETE_CLEANUP_IN_PROGRESS"),
        *("B DELETE_IN_PROGRESS", "B DELETE_COMPLETE", "s UPDATE_ROLLBACK_COMPLETE"),
    ]
    outputs = {"O": {"Value": ref("AWS::AccountId")}}
    account = (await stacks.site.sts.do("get_caller_identity"))["Account"]
    assert (await stacks.update(body({"A": HANDLE}, Outputs=outputs)))["Values"] == {"O": account}

    await stacks.update(body({"A": HANDLE, "B": BROKEN}), "UPDATE_FAILED", DisableRollback=True)
    await stacks.do("rollback_stack", StackName="s")
    await stacks.becomes("UPDATE_ROLLBACK_COMPLETE")
    await stacks.create(body({"B": BROKEN}), "ROLLBACK_COMPLETE", "t")
    message = await stacks.refused(INVALID, "update_stack", StackName="t", **body({"A": HANDLE}))
    assert "ROLLBACK_COMPLETE state" in message


@pytest.mark.long
async def test_deletion_keeps_only_what_is_to_be_retained(stacks):
    resources = {
        "New": setting("v", "/new", DeletionPolicy="RetainExceptOnCreate"),
        "Kept": setting("v", "/kept", DeletionPolicy="Retain"),
        "B": BROKEN | {"DependsOn": ["New", "Kept"]},
    }
    await stacks.create(body(resources), "DELETE_COMPLETE", OnFailure="DELETE")
    assert await names_in_ssm(stacks) == {"/kept"}
    named = {"StackName": "t", "ChangeSetName": "c"}
    importing = {"ChangeSetType": "CREATE", "ImportExistingResources": True}
    await stacks.do(
        "create_change_set",
        **named,
        **body({"K": setting("w", "/kept", DeletionPolicy="Retain")}),
        **importing,
    )
    await stacks.do("execute_change_set", **named)
    await stacks.becomes("CREATE_COMPLETE", "t")
    assert (await stacks.site.ssm.do("get_parameter", Name="/kept"))["Parameter"]["Value"] == "w"

    await stacks.create(
        body({"G": resource("IAM::Group")}),
        Capabilities=["CAPABILITY_IAM"],
        EnableTerminationProtection=True,
    )
    assert "TerminationProtection" in await stacks.refused(INVALID, "delete_stack", StackName="s")
    await stacks.do(
        "update_termination_protection", StackName="s", EnableTerminationProtection=False
    )
    await stacks.refused(INVALID, "delete_stack", StackName="s", RetainResources=["G"])
    group, (access, secret) = (
        (await stacks.ids())["G"],
        await stacks.site.user("u", allow("cloudformation:*")),
    )
    await stacks.site.client("cloudformation", access, secret).do("delete_stack", StackName="s")
    await stacks.becomes("DELETE_FAILED")  # the user may not delete groups
    await stacks.delete(RetainResources=["G"])
    await stacks.site.iam.do("get_group", GroupName=group)


@pytest.mark.long
async def test_a_stack_policy_protects_resources(stacks):
    allowing = {"Statement": [statement("Allow")]}
    denying = [statement("Deny", ["Update:Replace", "Update:Delete"], "LogicalResourceId/S*")]
    policy = json.dumps({"Statement": allowing["Statement"] + denying})
    await stacks.create(body({"S": setting("a")}), StackPolicyBody=policy)
    assert (await stacks.do("get_stack_policy", StackName="s"))["StackPolicyBody"] == policy
    await stacks.update(body({"S": setting("b")}))
    for resources in ({"S": setting("b", "/t")}, {"H": HANDLE}):
        message = await stacks.refused(INVALID, "update_stack", StackName="s", **body(resources))
        assert "denied by stack policy" in message
    named = {"StackName": "s", "ChangeSetName": "c"}
    await stacks.do("create_change_set", **named, **body({"S": setting("b", "/t")}))
    await stacks.refused(INVALID, "execute_change_set", **named)
    await stacks.refused(INVALID, "set_stack_policy", StackName="s", StackPolicyBody="{}")
    overriding = {"StackPolicyDuringUpdateBody": json.dumps(allowing)}
    updater = await stacks.site.user("u", allow("cloudformation:UpdateStack"))
    client = stacks.site.client("cloudformation", *updater)
    await client.refused("AccessDenied", "update_stack", StackName="s", **body({}), **overriding)
    await stacks.update(body({"S": setting("b", "/t")}), **overriding)
    assert await names_in_ssm(stacks) == {"/t"}


def test_a_stack_policy_denies_what_it_does_not_allow():
    typed = {"Condition": {"StringLike": {"ResourceType": "AWS::EC2::*"}}}
    policy = StackPolicy.parse(
        json.dumps({"Statement": statement("Allow", "Update:Modify") | typed})
    )
    assert policy.allows("Update:Modify", "A", "AWS::EC2::VPC")
    assert not policy.allows("Update:Replace", "A", "AWS::EC2::VPC")
    assert not policy.allows("Update:Modify", "A", "AWS::S3::Bucket")


@pytest.mark.long
async def test_a_creation_policy_waits_for_signals(stacks):
    async def start(name, **signal):
        waiting = resource("CloudFormation::WaitCondition") | {
            "CreationPolicy": {"ResourceSignal": signal}
        }
        await stacks.do("create_stack", StackName=name, **body({"W": waiting}))
        while "W" not in await stacks.ids(name):
            await trio.sleep(0.02)

    async def cfn_signal(name, id_, status):
        params = {"Action": "SignalResource", "StackName": name, "LogicalResourceId": "W"}
        params |= {"UniqueId": id_, "Status": status, "ContentType": "JSON"}
        request = AWSRequest("GET", "http://127.0.0.1:5000/cloudformation/", params=params)
        SigV4Auth(Credentials(*stacks.site.key), "cloudformation", "us-east-1").add_auth(request)
        target = request.prepare().url.removeprefix("http://127.0.0.1:5000")
        reply = await ask(stacks.site, "GET", target, headers=dict(request.headers))
        assert "SignalResourceResponse" in reply.json

    await start("s", Count=2)
    for _ in range(2):
        await cfn_signal("s", "i-1", "SUCCESS")
    await start("failing")
    await cfn_signal("failing", "i-3", "FAILURE")
    stack = await stacks.becomes("ROLLBACK_COMPLETE", "failing")
    assert "FAILURE signal with UniqueId i-3" in stack["StackStatusReason"]
    assert (await stacks.show())["StackStatus"] == "CREATE_IN_PROGRESS"
    await cfn_signal("s", "i-2", "SUCCESS")
    await stacks.becomes("CREATE_COMPLETE")
    late = resource("CloudFormation::WaitCondition") | {
        "CreationPolicy": {"ResourceSignal": {"Timeout": "PT0S"}}
    }
    stack = await stacks.create(body({"W": late}), "ROLLBACK_COMPLETE", "late")
    assert "Failed to receive 1" in stack["StackStatusReason"]


@pytest.mark.long
async def test_a_change_set_creates_a_stack_that_keeps_its_role(stacks):
    role = await stacks.site.role("deploy", "cloudformation", allow("ssm:*"))
    key = await stacks.site.user("u", allow("cloudformation:*"))
    user = stacks.site.client("cloudformation", *key)
    named = {"StackName": "s", "ChangeSetName": "c"}
    request = {**named, **body({"S": setting("a")}), "ChangeSetType": "CREATE", "RoleARN": role}
    await user.refused("AccessDenied", "create_change_set", **request)
    arn = (await stacks.do("create_change_set", **request))["StackId"]
    assert (await stacks.show(arn))["StackStatus"] == "REVIEW_IN_PROGRESS"
    await stacks.do("execute_change_set", **named)
    assert (await stacks.becomes("CREATE_COMPLETE", arn))["RoleARN"] == role

    named["ChangeSetName"] = "d"
    await user.do("create_change_set", **named, **body({"S": setting("b")}))
    (change,) = (await user.do("describe_change_set", **named, IncludePropertyValues=True))[
        "Changes"
    ]
    target = change["ResourceChange"]["Details"][0]["Target"]
    assert (target["Name"], target["BeforeValue"], target["AfterValue"]) == ("Value", "a", "b")
    await user.do("execute_change_set", **named)
    await stacks.becomes("UPDATE_COMPLETE")
    beyond = body({"S": setting("b"), "G": resource("EC2::InternetGateway")})
    stack = await stacks.update(beyond, None)
    assert "not authorized" in stack["StackStatusReason"]
    await stacks.do("create_change_set", **request | {"StackName": "t"})
    await stacks.do("delete_stack", StackName="t")
    await stacks.refused(INVALID, "describe_stacks", StackName="t")


async def test_a_stack_of_an_earlier_release_keeps_its_resources_and_ids(stacks, monkeypatch):
    def template(size):
        text = {"Fn::Sub": "${AWS::AccountId} ${AWS::StackId}"}
        zone = {"Fn::Select": [0, {"Fn::GetAZs": ""}]}
        return {
            "Group": resource("EC2::SecurityGroup", GroupDescription=text),
            "Disk": resource("EC2::Volume", Size=size, AvailabilityZone=zone),
        }

    def as_released(inputs):
        fields = ("template", "files", "parameters", "defaults", "types", "things")
        return {name: asdict(inputs)[name] for name in fields}

    cloud = stacks.site.aws.cloud
    heat = type(stacks.site.aws.demo_person)(
        cloud.apps["orchestration"], stacks.site.aws.demo_person.token
    )
    with monkeypatch.context() as patch:
        patch.setattr(stored_stacks, "stored", as_released)
        request = {"stack_name": "s", "template": {"Resources": template(1)}}
        assert (await heat.ask("POST", "/v1/demo/stacks", request)).status == 201
        arn = (await stacks.becomes("CREATE_COMPLETE"))["StackId"]
    ids = await stacks.ids()
    stack = await stacks.update(body(template(2)), Tags=[{"Key": "k", "Value": "v"}])
    assert (await stacks.ids(), stack["StackId"]) == (ids, arn)
    assert [disk["Size"] for disk in (await stacks.site.ec2.do("describe_volumes"))["Volumes"]] == [
        2
    ]
    await stacks.delete()
    assert (await stacks.site.ec2.do("describe_volumes"))["Volumes"] == []


def test_only_the_cdks_bootstrap_loses_its_repository():
    repository = {"ContainerAssetsRepository": resource("ECR::Repository")}
    user = setting({"Fn::Sub": "${ContainerAssetsRepository.Arn}"})
    resources = repository | {"User": user, "CdkBootstrapVersion": setting("1")}
    assert list(parse({"Resources": resources}).resources) == ["CdkBootstrapVersion"]
    assert list(parse({"Resources": repository}).resources) == list(repository)


@pytest.mark.long
async def test_a_nested_stack_gets_tags_and_ssm_values_and_needs_capabilities(stacks, monkeypatch):
    inner = body(
        {"S": setting(ref("P")), "G": resource("IAM::Group")},
        Parameters={"P": {"Type": "AWS::SSM::Parameter::Value<String>", "Default": "/in"}},
    )

    async def download(_store, method, path):
        assert (method, path) == ("GET", "bucket/inner.json")
        return StoreAnswer(200, {}, inner["TemplateBody"].encode())

    monkeypatch.setattr(StoreClient, "s3", download)
    await stacks.site.ssm.do("put_parameter", Name="/in", Value="a", Type="String")
    url = "https://bucket.s3.us-east-1.amazonaws.com/inner.json"
    outer = body({"N": resource("CloudFormation::Stack", TemplateURL=url)})
    stack = await stacks.create(outer, "ROLLBACK_COMPLETE", "t")
    assert "Requires capabilities" in stack["StackStatusReason"]
    options = {"Capabilities": ["CAPABILITY_IAM"], "Tags": [{"Key": "k", "Value": "v"}]}
    await stacks.create(outer, **options)
    assert (await stacks.show((await stacks.ids())["N"]))["Tags"] == options["Tags"]
    await stacks.site.ssm.do("put_parameter", Name="/in", Value="b", Overwrite=True)
    await stacks.update(outer, **options)
    assert (await stacks.site.ssm.do("get_parameter", Name="/s"))["Parameter"]["Value"] == "b"
