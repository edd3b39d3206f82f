"""Heat's agents and AWS's command line in a real Debian guest; see tools/long/debian.sh."""

import boto3
import pytest

from compute.defaults.names import FIRST_KEY_PAIR
from net.defaults.names import FIRST_PORT
from tests.compute.aws_iam import allow, document
from tests.compute.real_cloud import Client
from tests.compute.real_user import until
from tests.compute.test_debian import BOOT_PATIENCE_S, IMAGE, cloud  # noqa: F401
from tests.orchestration.real_stacks import StackUser
from tests.orchestration.stack_driver import hot, ref, resource
from tests.storage.s3.iam.iam_harness import trust

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

BOOT = """#!/bin/sh -x
export PATH=/opt/agents/bin:$PATH
buckets=$(aws s3 ls 2>&1)
cfn-signal -e $? --reason "$buckets" --data "$buckets" 'HANDLE'
cat >/etc/os-collect-config.conf <<END
[DEFAULT]
command = os-refresh-config
collectors = heat_local
END
systemd-run -E PATH -E LC_ALL=C -p StandardOutput=journal+console os-collect-config
"""
GREET = """#!/bin/sh
printf "Hello, $who" >"$heat_outputs_path.greeting"
"""


def template():
    script = {"str_replace": {"template": BOOT, "params": {"HANDLE": ref("handle")}}}
    resources = {
        "handle": resource("AWS::CloudFormation::WaitConditionHandle"),
        "wait": resource(
            "AWS::CloudFormation::WaitCondition", Handle=ref("handle"), Timeout=BOOT_PATIENCE_S
        ),
        "web": resource(
            "OS::Nova::Server",
            image="debian",
            flavor="debian",
            key_name=FIRST_KEY_PAIR,
            networks=[{"port": FIRST_PORT}],
            user_data=script,
            user_data_format="SOFTWARE_CONFIG",
        ),
        "greet": resource(
            "OS::Heat::SoftwareConfig",
            group="script",
            config=GREET,
            inputs=[{"name": "who", "default": "world"}],
            outputs=[{"name": "greeting"}],
        ),
        "run": resource("OS::Heat::SoftwareDeployment", config=ref("greet"), server=ref("web")),
    }
    paths = [["wait", "Data"], ["run", "greeting"], ["web", "console_urls", "novnc"]]
    return hot(resources) | {"outputs": {"all": {"value": [{"get_attr": path} for path in paths]}}}


def test_a_signal_a_deployment_and_an_instance_profile(cloud, monkeypatch):  # noqa: F811
    for name, value in cloud.credentials().items():
        monkeypatch.setenv(name, value)
    s3, iam, ec2 = map(boto3.Session().client, ("s3", "iam", "ec2"))
    s3.create_bucket(Bucket="photos")
    role = {"RoleName": "web"}
    iam.create_role(**role, AssumeRolePolicyDocument=trust({"Service": "ec2.amazonaws.com"}))
    iam.put_role_policy(**role, PolicyName="p", PolicyDocument=document(allow("s3:List*")))
    iam.create_instance_profile(InstanceProfileName="web")
    iam.add_role_to_instance_profile(InstanceProfileName="web", **role)
    user = StackUser(cloud.folder.root)
    Client(cloud).run("image", "create", "--file", str(IMAGE), "--disk-format", "qcow2", "debian")
    user.flavor("debian", 1, 768, disk=2)

    path = user.create_stack("s", template())
    (reservation,) = until(lambda: ec2.describe_instances()["Reservations"])
    instance = {"InstanceId": reservation["Instances"][0]["InstanceId"]}
    # Heat's servers have no such property. This is long before the guest reads its metadata.
    until(lambda: ec2.describe_instance_status()["InstanceStatuses"])
    ec2.associate_iam_instance_profile(**instance, IamInstanceProfile={"Name": "web"})
    try:
        until(lambda: "PROGRESS" not in user.all_stacks()[0]["stack_status"], BOOT_PATIENCE_S, 2)
    finally:
        print(ec2.get_console_output(**instance).get("Output"))  # noqa: T201
    stack = user.ask("GET", path)["stack"]
    assert stack["stack_status"] == "CREATE_COMPLETE", stack["stack_status_reason"]
    buckets, greeting, console = stack["outputs"][0]["output_value"]
    assert " photos" in buckets
    assert greeting == "Hello, world"
    assert console.startswith(f"http://{user._address}/console/vnc?token=")
