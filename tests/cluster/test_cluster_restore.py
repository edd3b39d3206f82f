"""The services of a lost machine go on where their tables are restored, and all nodes follow."""

import http.client
import json
import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from itertools import count
from urllib.parse import urlsplit

import pytest

from atoll.control.cli import TIME
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address

pytestmark = pytest.mark.long

PATIENT = ("--set", "supervisor.ready_deadline_s=300")
COPYING = (*PATIENT, "--services", "identity", "--set", "database.copy_interval_s=0.5")


@pytest.fixture
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[RunningCloud]]:
    """Three nodes of a cluster that is running; the first one has the services."""
    folder = tmp_path_factory.mktemp("nodes")
    nodes = [RunningCloud(folder / str(number)) for number in range(3)]
    first, *others = nodes
    try:
        seed = free_address()
        assert first.atoll("cluster", "init", "--address", seed).returncode == 0
        first.start(*FLAGS, *COPYING)
        token = first.atoll("cluster", "token").stdout.strip()
        home = f"identity.home={url(first)}"
        for node in others:
            words = ("node", "join", seed, "--token", token, "--address", free_address())
            assert node.atoll(*words, patience_s=PATIENCE_S).returncode == 0
            node.start(*FLAGS, *PATIENT, "--services", "storage", "--set", home)
        wait_for(lambda: first.fleet()["rings"]["stage"] == "rest", PATIENCE_S)
        yield nodes
    finally:
        for node in nodes:
            node.end()


def url(node: RunningCloud) -> str:
    """Return where identity runs on a node."""
    port = wait_for(lambda: node.role("control")["status"].get("port"))
    return f"http://127.0.0.1:{port}/identity"


def projects(node: RunningCloud, at: str, new: str = "") -> set[str]:
    """Return the names of all projects, after making another one."""
    password = node.credentials()["OS_PASSWORD"]
    user = {"name": "admin", "domain": {"id": "default"}, "password": password}
    scope = {"project": {"name": "admin", "domain": {"id": "default"}}}
    identity = {"methods": ["password"], "password": {"user": user}}
    parts = urlsplit(at)
    connection = http.client.HTTPConnection(str(parts.hostname), parts.port, timeout=20)

    def ask(method: str, path: str, body: object, token: str = "") -> http.client.HTTPResponse:
        headers = {"content-type": "application/json", "x-auth-token": token}
        connection.request(method, parts.path + path, json.dumps(body), headers)
        return connection.getresponse()

    answer = ask("POST", "/v3/auth/tokens", {"auth": {"identity": identity, "scope": scope}})
    token = answer.headers["x-subject-token"]
    answer.read()
    if new:
        ask("POST", "/v3/projects", {"project": {"name": new}}, token).read()
    found = json.loads(ask("GET", "/v3/projects", None, token).read())["projects"]
    connection.close()
    return {one["name"] for one in found}


def test_services_move_to_another_node(nodes: list[RunningCloud]) -> None:
    first, second, third = nodes
    assert "kept" in projects(first, url(first), new="kept")
    made = datetime.now(UTC) + timedelta(seconds=1)
    for number in count():
        projects(first, url(first), new=f"later-{number}")  # what does not change is not copied
        if first.atoll("control", "copies").stdout.split()[0] > made.strftime(TIME):
            break
    lost = first.role_pids()
    first.kill_supervisor()
    for pid in lost:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    restored = second.atoll("control", "restore", patience_s=PATIENCE_S)
    assert restored.returncode == 0, restored.stderr
    assert "kept" in projects(second, url(second), new="new")

    wait_for(lambda: not third.role("follower")["status"]["trouble"], PATIENCE_S)
    revision = third.role("follower")["status"]["revision"]
    projects(second, url(second), new="newer")
    wait_for(lambda: third.role("follower")["status"]["revision"] > revision)

    first.start(*FLAGS, *COPYING)  # it comes back, and believes that it has the services
    wait_for(lambda: first.role("control")["status"].get("failover", {}).get("active"), PATIENCE_S)
    assert not first.role("control")["status"]["failover"]["is_active"]
    assert "newer" in projects(first, url(first))
