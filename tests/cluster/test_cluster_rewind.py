"""`atoll control restore --at` in a cluster keeps revocations, and no standby undoes it."""

import json
import time
from http.client import HTTPConnection

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from atoll.times import format_time
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address

pytestmark = pytest.mark.long

SETTINGS = (
    *(*FLAGS, "--services", "identity"),
    *("--set", "supervisor.ready_deadline_s=300", "--set", "database.copy_interval_s=0.5"),
)


@pytest.fixture
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("nodes")
    nodes = [RunningCloud(folder / str(number)) for number in range(3)]
    first, seed = nodes[0], free_address()
    try:
        assert first.atoll("cluster", "init", "--address", seed).returncode == 0
        start(first)
        token = first.atoll("cluster", "token").stdout.strip()
        for node in nodes[1:]:
            words = ("node", "join", seed, "--token", token, "--address", free_address())
            joined = node.atoll(*words, patience_s=PATIENCE_S)
            assert joined.returncode == 0, joined.stderr
            start(node)
        wait_for(lambda: first.fleet()["rings"]["stage"] == "rest", PATIENCE_S)
        yield nodes
    finally:
        for node in nodes:
            node.end()


def start(node):
    node.services = free_address()
    node.start(*SETTINGS, "--set", f"control.listen={node.services}")


def call(node, method, path, body=None, token=""):
    connection = HTTPConnection(node.services, timeout=60)
    headers = {"content-type": "application/json", "x-auth-token": token}
    try:
        connection.request(method, f"/identity/v3/{path}", body and json.dumps(body), headers)
        response = connection.getresponse()
        text = response.read()
    finally:
        connection.close()
    if path == "auth/tokens":
        return response.getheader("x-subject-token")
    assert response.status < 300, (path, text)
    return next(iter(json.loads(text).values())) if text else None


def log_in(node, name, password):
    user = {"name": name, "domain": {"id": "default"}, "password": password}
    identity = {"methods": ["password"], "password": {"user": user}}
    auth = {"identity": identity, "scope": {"project": {"id": "demo"}}}
    return call(node, "POST", "auth/tokens", {"auth": auth})


def aws(node, service, access, secret):
    return boto3.client(
        service,
        endpoint_url=f"http://127.0.0.1:{node.port}",
        region_name="us-east-1",
        aws_access_key_id=access,
        aws_secret_access_key=secret,
        config=Config(retries={"total_max_attempts": 1}),
    )


def is_known(node, key):
    try:
        aws(node, "s3", *key).list_buckets()
    except ClientError as error:
        return error.response["Error"]["Code"] != "InvalidAccessKeyId"
    return True


def create_user(node, token, name):
    """Return the path and the S3 key of a new member of the demo project."""
    role_id = call(node, "GET", "roles?name=admin", None, token)[0]["id"]
    user = call(node, "POST", "users", {"user": {"name": name, "password": "secret"}}, token)
    path = f"users/{user['id']}"
    call(node, "PUT", f"projects/demo/{path}/roles/{role_id}", None, token)
    key = call(node, "POST", f"{path}/credentials/OS-EC2", {"tenant_id": "demo"}, token)
    return path, (key["access"], key["secret"])


def test_revocations_outlive_the_active_node_and_a_restore(nodes):
    def check(*running):
        for node in running:
            wait_for(lambda node=node: log_in(node, "kept", "secret"), PATIENCE_S)
            assert not log_in(node, "deleted", "secret")
            wait_for(lambda node=node: not is_known(node, late_key))
            assert [is_known(node, key) for key in (kept_key, key, iam_key)] == [True, False, False]

    first, second, third = nodes
    token = log_in(first, "admin", first.credentials()["OS_PASSWORD"])
    (_, kept_key), (path, key) = (create_user(first, token, name) for name in ("kept", "deleted"))
    wait_for(lambda: is_known(third, key))
    iam = aws(third, "iam", *kept_key)
    iam.create_user(UserName="robot")
    created = iam.create_access_key(UserName="robot")["AccessKey"]
    iam_key = created["AccessKeyId"], created["SecretAccessKey"]
    assert is_known(third, iam_key)
    now = format_time(time.time() + 1)
    while max(first.atoll("control", "copies").stdout.split()[:1], default="") <= now:
        call(first, "PATCH", path, {"user": {"description": str(time.time())}}, token)
    at = first.atoll("control", "copies").stdout.split()[0]
    time.sleep(1)
    _, late_key = create_user(first, token, "late")
    wait_for(lambda: is_known(third, late_key))
    iam.delete_access_key(UserName="robot", AccessKeyId=iam_key[0])
    call(first, "DELETE", path, None, token)
    first.end()  # before the next copy

    done = second.atoll("control", "restore", "--at", at, patience_s=PATIENCE_S)
    assert done.returncode == 0, done.stderr
    assert "warning" not in done.stdout
    assert "'deleted': It was deleted since" in done.stdout
    check(second, third)
    start(first)  # with tables that are newer than the restored ones
    check(first)
    call(third, "POST", "projects", {"project": {"name": "afterwards"}}, token)
    done = first.atoll("control", "restore", patience_s=PATIENCE_S)
    assert done.returncode == 0, done.stderr
    first.end()
    check(second, third)
    assert call(third, "GET", "projects?name=afterwards", None, token)
