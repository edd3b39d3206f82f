"""OpenStack's command line and SDK against identity and the store, as the start screen says."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import boto3
import pytest
import requests
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import RunningCloud, wait_for

pytestmark = pytest.mark.slow

PROGRAMS = Path(__file__).parents[3] / ".venv-clients" / "openstack" / "bin"


def environment(cloud: RunningCloud) -> dict[str, str]:
    return {**os.environ, **cloud.credentials()}


def openstack(cloud: RunningCloud, *commands: str) -> list[str]:
    """Run commands in one process, as its interactive mode does; return the lines they print."""
    done = subprocess.run(
        [PROGRAMS / "openstack"],
        input="\n".join((*commands, "quit\n")),
        env=environment(cloud),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,  # in this mode it ends with 1 in any case
    )
    assert not done.stderr, done.stderr
    return [line for line in done.stdout.splitlines() if line]


def token_for(cloud: RunningCloud, scope: object = None) -> requests.Response:
    known = cloud.credentials()
    user = {"name": "admin", "domain": {"id": "default"}, "password": known["OS_PASSWORD"]}
    identity = {"methods": ["password"], "password": {"user": user}}
    project = scope or {"project": {"id": "demo"}}
    body = {"auth": {"identity": identity, "scope": project}}
    return requests.post(known["OS_AUTH_URL"] + "/auth/tokens", json=body, timeout=30)


def test_the_command_line(cloud: RunningCloud, tmp_path: Path) -> None:
    (tmp_path / "hello").write_text("here")
    said = openstack(
        cloud,
        "token issue -f value -c project_id",
        "project create work -f value -c name",
        "user create ann --project work --password ann -f value -c name",
        "role add --user ann --project work member",
        "role assignment list --user ann --names -f value -c Role -c Project",
        "container create photos -f value -c container",
        f"object create photos {tmp_path}/hello --name hello -f value -c object",
        "object list photos -f value",
        "catalog show object-store -f value -c name",
    )
    text = "\n".join(said)
    for line in ("demo", "work", "ann", "member work@Default", "photos", "hello", "swift"):
        assert line in text


SDK = """
import json, openstack
cloud = openstack.connect(cloud="atoll")
project = cloud.identity.create_project(name="by-sdk", tags=["a"])
user = cloud.identity.create_user(name="bob", password="bob")
role = cloud.identity.find_role("reader")
cloud.identity.assign_project_role_to_user(project, user, role)
names = [one.name for one in cloud.identity.projects(tags="a")]
cloud.create_container("by-sdk")
cloud.create_object("by-sdk", "o", data=b"here")
held = cloud.get_object("by-sdk", "o")[1]
demo = openstack.connect(cloud="atoll-demo")
print(json.dumps([names, held, [one.name for one in demo.object_store.containers()]]))
cloud.identity.delete_user(user)
cloud.identity.delete_project(project)
"""


def test_the_sdk_by_clouds_yaml(cloud: RunningCloud) -> None:
    plain = {name: value for name, value in os.environ.items() if not name.startswith("OS_")}
    done = subprocess.run(
        [PROGRAMS / "python", "-c", SDK],
        env={**plain, "OS_CLIENT_CONFIG_FILE": str(cloud.folder.root / "clouds.yaml")},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    names, held, containers = json.loads(done.stdout)
    assert (names, held) == (["by-sdk"], "here")
    assert "by-sdk" in containers


def s3_client(cloud: RunningCloud, key: dict[str, str]) -> Any:
    known = cloud.credentials()
    return boto3.client(
        "s3",
        endpoint_url=known["AWS_ENDPOINT_URL"],
        region_name=known["AWS_REGION"],
        aws_access_key_id=key["access"],
        aws_secret_access_key=key["secret"],
        config=Config(retries={"total_max_attempts": 1}),
    )


@pytest.mark.long
def test_access_keys_sign_at_once_and_end_at_once(cloud: RunningCloud) -> None:
    (line,) = openstack(cloud, "ec2 credentials create -f json --noindent")
    s3 = s3_client(cloud, json.loads(line))
    s3.create_bucket(Bucket="by-key")
    assert "by-key" in [one["Name"] for one in s3.list_buckets()["Buckets"]]
    openstack(cloud, f"ec2 credentials delete {json.loads(line)['access']}")
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        s3.list_buckets()


def test_an_account_tells_its_users_of_their_domain(cloud: RunningCloud) -> None:
    """As Swift's functional tests look for it."""
    token = {"X-Auth-Token": token_for(cloud).headers["X-Subject-Token"]}
    account = f"http://127.0.0.1:{cloud.port}/v1/AUTH_demo"
    answer = requests.head(account, headers=token, timeout=30)
    assert answer.headers["X-Account-Project-Domain-Id"] == "default"


@pytest.mark.long
def test_the_data_path_goes_on_without_identity(cloud: RunningCloud) -> None:
    """Through a rotation of keys, and while the control process is dead."""
    answer = token_for(cloud)
    token = {"X-Auth-Token": answer.headers["X-Subject-Token"]}
    store = f"http://127.0.0.1:{cloud.port}/v1/AUTH_demo/offline"
    assert requests.put(store, headers=token, timeout=30).status_code == 201
    done = cloud.atoll("identity", "keys", "rotate")
    assert (done.returncode, done.stderr) == (0, "")
    assert requests.put(f"{store}/o", data=b"here", headers=token, timeout=30).status_code == 201
    newer = {"X-Auth-Token": token_for(cloud).headers["X-Subject-Token"]}
    before = cloud.pid("control")
    os.kill(before, 19)  # SIGSTOP: it neither answers nor is missed yet
    try:
        for known in (token, newer):
            assert requests.get(f"{store}/o", headers=known, timeout=30).content == b"here"
        assert (
            requests.get(f"{store}/o", headers={"X-Auth-Token": "gAAAAAx"}, timeout=30).status_code
            == 401
        )
    finally:
        cloud.kill("control")
    wait_for(lambda: cloud.pid("control") != before)
    wait_for(lambda: cloud.role("control")["phase"] == "running")
    assert requests.get(f"{store}/o", headers=token, timeout=30).content == b"here"
    url = cloud.credentials()["OS_AUTH_URL"] + "/auth/tokens"
    subject = {**token, "X-Subject-Token": token["X-Auth-Token"]}
    assert requests.delete(url, headers=subject, timeout=30).status_code == 204
    assert requests.get(f"{store}/o", headers=token, timeout=30).status_code == 401
    assert requests.get(f"{store}/o", headers=newer, timeout=30).status_code == 200


@pytest.mark.long
def test_access_rules_name_projects_and_users(cloud: RunningCloud) -> None:
    """As OpenStack Swift's keystoneauth has them, by id."""
    known = cloud.credentials()
    url = known["OS_AUTH_URL"]
    admin = {"X-Auth-Token": token_for(cloud).headers["X-Subject-Token"]}

    def make(path: str, kind: str, /, **values: str) -> str:
        made = requests.post(f"{url}/{path}", json={kind: values}, headers=admin, timeout=30)
        return str(made.json()[kind]["id"])

    project = make("projects", "project", name="other")
    user = make("users", "user", name="eve", password="eve")
    roles = requests.get(f"{url}/roles?name=member", headers=admin, timeout=30).json()["roles"]
    grant = f"{url}/projects/{project}/users/{user}/roles/{roles[0]['id']}"
    assert requests.put(grant, headers=admin, timeout=30).status_code == 204
    login = {"methods": ["password"], "password": {"user": {"id": user, "password": "eve"}}}
    body = {"auth": {"identity": login, "scope": {"project": {"id": project}}}}
    answer = requests.post(f"{url}/auth/tokens", json=body, timeout=30)
    eve = {"X-Auth-Token": answer.headers["X-Subject-Token"]}
    store = f"http://127.0.0.1:{cloud.port}/v1/AUTH_demo/shared"
    assert requests.put(store, headers=admin, timeout=30).status_code == 201
    for rule, status in (
        (f"{project}:{user}", 204),
        (f"*:{user}", 204),
        (f"{project}:*", 204),
        (f"demo:{user}", 403),
        ("member", 403),
    ):
        requests.post(store, headers={**admin, "X-Container-Read": rule}, timeout=30)
        assert requests.get(store, headers=eve, timeout=30).status_code == status, rule
    own = f"http://127.0.0.1:{cloud.port}/v1/AUTH_{project}/mine"
    assert requests.put(own, headers=eve, timeout=30).status_code == 201
    assert requests.put(store + "2", headers=eve, timeout=30).status_code == 403


@pytest.mark.long
def test_a_deleted_project_leaves_nothing_in_the_store(cloud: RunningCloud) -> None:
    api = cloud.credentials()["OS_AUTH_URL"]
    admin = {"x-auth-token": token_for(cloud).headers["x-subject-token"]}
    made = requests.post(
        f"{api}/projects", json={"project": {"name": "doomed"}}, headers=admin, timeout=30
    )
    project = made.json()["project"]["id"]
    roles = requests.get(f"{api}/roles?name=admin", headers=admin, timeout=30).json()["roles"]
    me = requests.get(
        f"{api}/auth/tokens", headers=admin | {"x-subject-token": admin["x-auth-token"]}, timeout=30
    ).json()["token"]["user"]["id"]
    grant = f"{api}/projects/{project}/users/{me}/roles/{roles[0]['id']}"
    assert requests.put(grant, headers=admin, timeout=30).status_code == 204
    inside = {
        "x-auth-token": token_for(cloud, {"project": {"id": project}}).headers["x-subject-token"]
    }
    container = f"http://127.0.0.1:{cloud.port}/v1/AUTH_{project}/c"
    assert requests.put(container, headers=inside, timeout=30).status_code == 201
    assert requests.put(f"{container}/o", data=b"x", headers=inside, timeout=30).status_code == 201
    gone = requests.delete(f"{api}/projects/{project}", headers=admin, timeout=60)
    assert gone.status_code == 204
    wait_for(lambda: cloud.role("keeper")["status"].get("reaped"))
