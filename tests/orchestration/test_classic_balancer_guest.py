"""A stack's classic load balancer carries requests to a real guest."""

from contextlib import closing
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute.conftest import tiny_image as tiny_image
from tests.compute.real_cloud import FLAGS, Client, end
from tests.compute.real_user import until
from tests.compute.test_ec2_vpc_packets import client
from tests.orchestration.aws_stacks import ref, resource
from tests.orchestration.test_autoscaling_story import PATIENCE_S, fetch
from tests.orchestration.test_classic_balancer import BACK, CHECK, STICKY, TCP, ZONES, front

pytestmark = [pytest.mark.long, pytest.mark.sandbox, pytest.mark.guest]
SCRIPT = "#!/bin/sh\nmkdir /www; echo hello >/www/index.html; httpd -p 8080 -h /www\n"
LAUNCH = {
    "ImageId": "ami-0abcdef1",
    "InstanceType": "t4g.nano",
    "SecurityGroups": [ref("Back")],
    "UserData": {"Fn::Base64": SCRIPT},
}
FROM_ALL = {"IpProtocol": "tcp", "FromPort": "8080", "ToPort": "8080", "CidrIp": "0.0.0.0/0"}
SINGLE = {  # it exists before the load balancer, and in another subnet
    "Back": resource("EC2::SecurityGroup", GroupDescription="all", SecurityGroupIngress=[FROM_ALL]),
    "Web": resource("EC2::Instance", **LAUNCH, AvailabilityZone="us-east-1b"),
}
GROUP = {  # it admits only the load balancer
    "Back": BACK,
    "Launch": resource("AutoScaling::LaunchConfiguration", **LAUNCH),
    "Group": resource(
        "AutoScaling::AutoScalingGroup",
        MinSize="1",
        MaxSize="1",
        AvailabilityZones=ZONES,
        LaunchConfigurationName=ref("Launch"),
        LoadBalancerNames=[ref("Front")],
    ),
}


@pytest.fixture
def stacks(tmp_path, tiny_image):
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, "--set", "aws.substitute_image=tiny")
    # A load balancer is in the state ERROR until the host's agent has reported.
    until(lambda: Client(cloud).run("network", "agent", "list", "-f", "json"), PATIENCE_S, 1)
    with closing(client(tmp_path / "data", "cloudformation")) as stacks:
        yield stacks
    end(cloud)
    assert cloud.surprises() == []


@pytest.mark.parametrize(
    ("guest", "instances"), [(GROUP, None), (SINGLE, [ref("Web")])], ids=["group", "instance"]
)
def test_requests_reach_a_guest(stacks, guest, instances):
    def perform(verb, **params):
        getattr(stacks, f"{verb}_stack")(StackName="s", **params)
        patience = {"Delay": 1, "MaxAttempts": PATIENCE_S}
        stacks.get_waiter(f"stack_{verb}_complete").wait(StackName="s", WaiterConfig=patience)

    own = {"Scheme": None, "Instances": instances}
    perform("create", **front(guest, **own, HealthCheck=CHECK, **STICKY))
    url = "http://" + stacks.describe_stacks()["Stacks"][0]["Outputs"][0]["OutputValue"]
    until(lambda: fetch(url) == "hello", PATIENCE_S, 1)
    with build_opener(ProxyHandler({})).open(url, timeout=30) as response:
        assert "|" in response.headers["Set-Cookie"]  # HAProxy appends dates if it can expire

    moved = {"Listeners": [TCP | {"LoadBalancerPort": 81}], "AvailabilityZones": ["us-east-1b"]}
    perform("update", **front(guest, **own, **moved))
    until(lambda: fetch(f"{url}:81") == "hello", PATIENCE_S, 1)
    perform("delete")
    until(lambda: not fetch(f"{url}:81"))
