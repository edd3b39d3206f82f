"""`atoll cluster rotate-keys` on real nodes, and its page of the manual."""

import json
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from atoll.cluster import read_cluster, update_cluster
from storage.node.join_token import legacy_token
from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cloud.volume_commands import ask, writing_guest
from tests.cluster.machines import MachineShell, active_of, three_machines
from tests.cluster.test_cluster_joining import FLAGS, free_address
from tests.pages import HOW_TO, Reader
from tests.rotation import WORLD

pytestmark = [pytest.mark.long, pytest.mark.process]

ROTATE = ("cluster", "rotate-keys", "--yes")
STORE = (*FLAGS, "--services", "storage")


def run(node, *words, status=0):
    done = node.atoll(*words, patience_s=180)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def secrets(node):
    return read_cluster(WORLD.disk, node.folder.root)


def aws(node, service, key=None):
    """Return a client that never retries."""
    own, key = node.credentials(), key or {}
    return boto3.client(
        service,
        endpoint_url=f"http://{node.host}:{node.port}",
        region_name=own["AWS_REGION"],
        aws_access_key_id=key.get("AccessKeyId", own["AWS_ACCESS_KEY_ID"]),
        aws_secret_access_key=key.get("SecretAccessKey", own["AWS_SECRET_ACCESS_KEY"]),
        aws_session_token=key.get("SessionToken"),
        config=Config(retries={"total_max_attempts": 1}),
    )


def keystone_token(variables):
    user = {"name": "admin", "domain": {"id": "default"}, "password": variables["OS_PASSWORD"]}
    identity = {"methods": ["password"], "password": {"user": user}}
    body = json.dumps({"auth": {"identity": identity, "scope": {"project": {"id": "demo"}}}})
    url, headers = f"{variables['OS_AUTH_URL']}/auth/tokens", {"Content-Type": "application/json"}
    try:
        with urlopen(Request(url, body.encode(), headers), timeout=60) as response:
            return response.headers["X-Subject-Token"]
    except HTTPError as error:
        with error:
            return error.code


def swift_status(node, login):
    with SwiftClient(node, login) as client:
        return client.head("").status


@contextmanager
def ending_credentials(node):
    """Check that the block ends all temporary credentials, and that stored secrets still open."""
    iam, before, login = aws(node, "iam"), node.credentials(), log_in(node)
    iam.create_user(UserName="ann")
    key = iam.create_access_key(UserName="ann")["AccessKey"]
    session = aws(node, "sts", key).get_session_token()["Credentials"]
    aws(node, "sts", session).get_caller_identity()
    logins = login, type(login)("/v1/AUTH_demo", keystone_token(before))
    assert [swift_status(node, one) for one in logins] == [204, 204]
    yield
    wait_for(lambda: [swift_status(node, one) for one in logins] == [401, 401], 5)
    with pytest.raises(ClientError, match="Invalid"):
        aws(node, "sts", session).get_caller_identity()
    assert keystone_token(before) == 401
    logins = log_in(node), logins[1]._replace(token=keystone_token(node.credentials()))
    assert [swift_status(node, one) for one in logins] == [204, 204]
    aws(node, "sts", aws(node, "sts", key).get_session_token()["Credentials"]).get_caller_identity()


@contextmanager
def serving_clients(node):
    """Write encrypted objects and a volume during the block. No request may fail."""
    s3, stop, bodies = aws(node, "s3"), threading.Event(), {}
    s3.create_bucket(Bucket="load")
    ask(node, lambda client: client.create("disk", 2**28))
    uri = ask(node, lambda client: client.attach("disk", "guest")).uri

    def write():
        while not stop.wait(0.2):
            name, body = str(len(bodies)), os.urandom(300_000)
            s3.put_object(Bucket="load", Key=name, Body=body, ServerSideEncryption="AES256")
            bodies[name] = body

    with writing_guest(uri), ThreadPoolExecutor() as threads:
        writer = threads.submit(write)
        try:
            yield
        finally:
            stop.set()
    writer.result()
    for name, body in bodies.items():
        assert s3.get_object(Bucket="load", Key=name)["Body"].read() == body


@pytest.fixture
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("nodes")
    nodes = [RunningCloud(folder / str(number)) for number in range(5)]
    yield nodes
    for node in nodes:
        node.end()


@pytest.mark.guest
@pytest.mark.sandbox(deadline_s=900)
def test_the_page(tmp_path):
    with three_machines(tmp_path) as machines:
        one, two, three = machines
        shells = {machine.name: MachineShell(machine) for machine in machines}
        reader = Reader(HOW_TO / "rotate-keys.md", shells)
        member, stolen = clouds = [RunningCloud(machine.folder.root) for machine in (two, three)]
        for cloud, machine in zip(clouds, (two, three), strict=True):
            cloud.host, cloud.port = machine.address, 8080
        disable = "openstack compute service set --disable three nova-compute"
        assert shells["one"].run(f"(. $ATOLL_DATA/credentials.env; {disable})") == (0, "")
        one.atoll("launch", "tiny", "web", "--size", "nano")
        boot = ("ssh", "web", "cat", "/proc/sys/kernel/random/boot_id")
        boot_id, pids = one.atoll(*boot).split()[0], sorted(member.role_pids())
        one.atoll("control", "move", "three")  # the worst case: it has to lose the services too
        active_of(machines)
        with serving_clients(member), ending_credentials(member):
            for output in reader.follow("Replace the keys"):
                assert "SSH key: server web" in output
                assert "incomplete" not in output
        assert one.atoll(*boot).split()[0] == boot_id
        assert sorted(member.role_pids()) == pids

        active_of([one, two])
        assert secrets(one).token_secret not in secrets(three).all_secrets
        with pytest.raises(ClientError, match=r"ServiceUnavailable|SlowDown"):
            aws(stolen, "s3").put_object(Bucket="load", Key="stolen")

        reader.follow("A node was down")
        active_of(machines)
        aws(stolen, "s3").get_object(Bucket="load", Key="0")["Body"].read()
        one.atoll("control", "move", "three")  # it reads a commit log under both secrets
        two.atoll("rm", "web")  # which needs the agents


def test_old_tokens_interruptions_and_absent_nodes(nodes):
    first, second, third, fourth, latecomer = nodes
    seed = free_address()
    token = run(first, "cluster", "init", "--address", seed, "--no-tls").split()[-1]
    legacy, master_keys = (
        legacy_token(secrets(first)),
        (*secrets(first).encryption_secrets, "ab" * 32),
    )
    update_cluster(
        WORLD.disk, first.folder.root, lambda it: replace(it, encryption_secrets=master_keys)
    )

    def join(node, word, status=0):
        own = "--address", free_address(), "--name", f"n{nodes.index(node)}"
        return run(node, "node", "join", seed, "--token", word, *own, status=status)

    first.start(*STORE)
    for node, word in ((second, legacy), (third, token), (fourth, token)):
        join(node, word)
        assert secrets(node) == secrets(first)
    for node in nodes[1:4]:
        node.start(*STORE)
    wait_for(lambda: first.fleet()["rings"]["stage"] == "rest", 240)

    with serving_clients(second):
        with subprocess.Popen([*ATOLL, *ROTATE, "--data", first.folder.root]) as command:
            wait_for(lambda: secrets(first).accepts_former)
            command.kill()
        assert "old keys are still valid" in first.atoll("health").stdout
        assert "being replaced" in join(latecomer, legacy, status=2)
        assert fourth.stop() == 0
        assert "--without n3" in run(third, *ROTATE, status=2)
        assert "interrupted" in run(third, *ROTATE, "--without", "n3")

    assert secrets(first).token_secret not in secrets(fourth).all_secrets
    assert "another cluster key" in join(latecomer, legacy, status=2)
    assert "not from the current keys" in run(fourth, "node", "fetch-keys", token, status=2)
    token = run(second, "cluster", "token")
    run(fourth, "node", "fetch-keys", token)
    fourth.start(*STORE)
    aws(fourth, "s3").get_object(Bucket="load", Key="0")["Body"].read()
    join(latecomer, token)
    assert len(set(map(secrets, nodes))) == 1
    assert [node.surprises() for node in nodes[:4]] == [[]] * 4


@pytest.mark.parametrize("layout", [(), ("--nodes", "2")])
def test_one_machine(nodes, layout):
    cloud, flags = nodes[0], (*FLAGS, "--services", "storage,identity", *layout)
    cloud.start(*flags)
    before = secrets(cloud)
    run(cloud, "cluster", "rotate-keys", "--preview")
    assert secrets(cloud) == before
    with ending_credentials(cloud):
        assert "waiting 1 s" in run(cloud, *ROTATE, "--grace", "1")
    cloud.restart(*flags)
    assert secrets(cloud).former_secrets == (before.token_secret,)
    assert keystone_token(cloud.credentials()) != 401
    assert cloud.surprises() == []
