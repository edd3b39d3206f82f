"""Stacks in a cloud of real processes, by OpenStack's and AWS's own clients."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, WaiterError

from identity.roster.folder import IdentityFolder
from tests.cloud.running_cloud import RunningCloud
from tests.tiers import needs

pytestmark = pytest.mark.slow

OPENSTACK = Path(__file__).parents[2] / ".venv-clients" / "openstack" / "bin" / "openstack"
FLAGS = (
    *("--services", "identity,orchestration,cloudformation", "--workers", "1"),
    *("--set", "control.listen=127.0.0.1:0"),
)
IAM = {"Capabilities": ["CAPABILITY_NAMED_IAM"]}
BUCKET = """
AWSTemplateFormatVersion: 2010-09-09
Parameters:
  Mode: {Type: String, Default: Enabled}
Resources:
  Films:
    Type: AWS::S3::Bucket
    Properties:
      VersioningConfiguration: {Status: !Ref Mode}
      Tags: [{Key: stack, Value: !Sub "${AWS::StackName}"}]
  Reader: {Type: AWS::IAM::User}
  Key:
    Type: AWS::IAM::AccessKey
    Properties: {UserName: !Ref Reader}
Outputs:
  Bucket: {Value: !Ref Films}
  Key: {Value: !Ref Key}
"""
CONTAINER = """
heat_template_version: 2021-04-16
resources:
  box: {type: OS::Swift::Container, properties: {X-Container-Meta: {color: blue}}}
outputs:
  url: {value: {get_attr: [box, WebsiteURL]}}
"""


@pytest.fixture(scope="module")
@needs("process")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path_factory.mktemp("stacks") / "data")
    cloud.start(*FLAGS)
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


def client(cloud: RunningCloud, service: str) -> Any:
    """Return a client of AWS's."""
    told = cloud.credentials()
    url = told.get(f"AWS_ENDPOINT_URL_{service.upper()}", told["AWS_ENDPOINT_URL"])
    return boto3.client(
        service,
        endpoint_url=url,
        region_name=told["AWS_REGION"],
        aws_access_key_id=told["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=told["AWS_SECRET_ACCESS_KEY"],
        config=Config(retries={"total_max_attempts": 1}),
    )


def wait(stacks: Any, state: str) -> None:
    """Wait until a stack is so."""
    quick = {"Delay": 1, "MaxAttempts": 60}
    try:
        stacks.get_waiter(state).wait(StackName="films", WaiterConfig=quick)
    except WaiterError as error:
        latest = stacks.list_stacks()["StackSummaries"][0]
        raise AssertionError(latest["StackStatusReason"]) from error


def test_a_bucket_by_cloudformation(cloud: RunningCloud) -> None:
    stacks, store = client(cloud, "cloudformation"), client(cloud, "s3")
    stacks.create_stack(StackName="films", TemplateBody=BUCKET, **IAM)
    wait(stacks, "stack_create_complete")
    (shown,) = stacks.describe_stacks(StackName="films")["Stacks"]
    bucket = next(o["OutputValue"] for o in shown["Outputs"] if o["OutputKey"] == "Bucket")
    assert store.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    assert store.get_bucket_tagging(Bucket=bucket)["TagSet"] == [{"Key": "stack", "Value": "films"}]

    asked = {"StackName": "films", "UsePreviousTemplate": True, "ChangeSetName": "c"}
    mode = {"ParameterKey": "Mode", "ParameterValue": "Suspended"}
    stacks.create_change_set(**asked, Parameters=[mode], **IAM)
    told = stacks.describe_change_set(StackName="films", ChangeSetName="c")
    changed = [one["ResourceChange"]["LogicalResourceId"] for one in told["Changes"]]
    assert (told["Status"], changed) == ("CREATE_COMPLETE", ["Films"])
    stacks.execute_change_set(StackName="films", ChangeSetName="c")
    wait(stacks, "stack_update_complete")
    assert store.get_bucket_versioning(Bucket=bucket)["Status"] == "Suspended"

    with pytest.raises(ClientError, match="No updates are to be performed"):
        stacks.update_stack(StackName="films", UsePreviousTemplate=True, Parameters=[mode], **IAM)
    with pytest.raises(ClientError, match=r"AlreadyExistsException.* The Stack \(films\)"):
        stacks.create_stack(StackName="films", TemplateBody=BUCKET, **IAM)
    with pytest.raises(ClientError, match="TemplateURL must point to this cloud's object store"):
        stacks.create_stack(StackName="other", TemplateURL="http://cloud.example/template")

    stacks.delete_stack(StackName="films")
    wait(stacks, "stack_delete_complete")
    assert store.list_buckets()["Buckets"] == []


def test_a_bucket_and_a_user_are_updated_in_place(cloud: RunningCloud) -> None:
    stacks, store, iam = (client(cloud, one) for one in ("cloudformation", "s3", "iam"))
    read = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::kept/*"}
    policy = {"Version": "2012-10-17", "Statement": [read]}

    def template(path: str, own: str, **bucket: Any) -> dict[str, Any]:
        policies = [{"PolicyName": own, "PolicyDocument": policy}]
        user = {"UserName": "kept", "Path": path, "Policies": policies}
        resources = {
            "B": {"Type": "AWS::S3::Bucket", "Properties": {"BucketName": "kept", **bucket}},
            "U": {"Type": "AWS::IAM::User", "Properties": user},
            "P": {
                "Type": "AWS::S3::BucketPolicy",
                "Properties": {
                    "Bucket": {"Ref": "B"},
                    "PolicyDocument": {**policy, "Statement": [{**read, "Principal": "*"}]},
                },
            },
        }
        return {"StackName": "films", "TemplateBody": json.dumps({"Resources": resources}), **IAM}

    versioned = {"VersioningConfiguration": {"Status": "Enabled"}}
    stacks.create_stack(**template("/", "first", **versioned), Tags=[{"Key": "a", "Value": "b"}])
    wait(stacks, "stack_create_complete")
    iam.put_user_policy(UserName="kept", PolicyName="other", PolicyDocument=json.dumps(policy))
    stacks.update_stack(**template("/new/", "second", AccessControl="PublicRead"), Tags=[])
    wait(stacks, "stack_update_complete")
    assert iam.get_user(UserName="kept")["User"]["Path"] == "/new/"
    assert iam.list_user_policies(UserName="kept")["PolicyNames"] == ["other", "second"]
    assert len(store.get_bucket_acl(Bucket="kept")["Grants"]) == 2
    assert store.get_bucket_versioning(Bucket="kept")["Status"] == "Suspended"
    assert stacks.describe_stacks(StackName="films")["Stacks"][0]["Tags"] == []
    stacks.delete_stack(StackName="films")
    wait(stacks, "stack_delete_complete")


@pytest.mark.long
def test_a_container_by_the_command_line(cloud: RunningCloud, tmp_path: Path) -> None:
    clouds = str(IdentityFolder(cloud.folder.root).clouds)
    environment = {**os.environ, "OS_CLOUD": "atoll-demo", "OS_CLIENT_CONFIG_FILE": clouds}
    template = tmp_path / "box.yaml"
    template.write_text(CONTAINER)

    def run(*words: str | Path) -> str:
        done = subprocess.run(
            [OPENSTACK, "stack", *words],
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return done.stdout

    assert "CREATE_COMPLETE" in run("create", "-t", template, "--poll", "1", "--wait", "box")
    assert "/v1/AUTH_" in run("output", "show", "box", "url")
    run("delete", "--yes", "--wait", "box")
    assert "box" not in run("list")


@pytest.mark.long
def test_a_stack_of_an_iam_user_has_only_that_users_rights(cloud: RunningCloud) -> None:
    iam, variables = client(cloud, "iam"), cloud.credentials()
    own_stacks = "arn:aws:cloudformation:*:*:stack/team-*/*"
    local = {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    statements = [
        {
            "Effect": "Allow",
            "Action": "cloudformation:*",
            "Resource": own_stacks,
            "Condition": local,
        },
        {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    iam.create_user(UserName="builder")
    iam.put_user_policy(UserName="builder", PolicyName="stacks", PolicyDocument=policy)
    key = iam.create_access_key(UserName="builder")["AccessKey"]
    session = boto3.Session(
        key["AccessKeyId"], key["SecretAccessKey"], None, variables["AWS_REGION"]
    )
    stacks = session.client("cloudformation", endpoint_url=variables["AWS_ENDPOINT_URL"])

    def create(name: str, type_: str) -> None:
        template = json.dumps({"Resources": {"R": {"Type": type_}}})
        options = {"DisableRollback": True, "Capabilities": ["CAPABILITY_IAM"]}
        stacks.create_stack(StackName=name, TemplateBody=template, **options)
        quick = {"Delay": 0.2, "MaxAttempts": 300}
        stacks.get_waiter("stack_create_complete").wait(StackName=name, WaiterConfig=quick)

    with pytest.raises(ClientError, match="AccessDenied"):
        create("other", "AWS::S3::Bucket")
    create("team-bucket", "AWS::S3::Bucket")
    for name, type_, reason in (
        ("team-user", "AWS::IAM::User", "user/builder is not authorized"),
        ("team-container", "OS::Swift::Container", "only AWS's types"),
        ("team-script", "OS::Heat::SoftwareConfig", "only AWS's types"),
    ):
        with pytest.raises(WaiterError):
            create(name, type_)
        assert reason in str(stacks.describe_stack_events(StackName=name)["StackEvents"])
    stacks.delete_stack(StackName="team-bucket")
