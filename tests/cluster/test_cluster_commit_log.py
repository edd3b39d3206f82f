"""With real processes: the services' files may be lost, and a frozen store means 503."""

import os
import shutil
import signal
import time
from contextlib import closing
from http.client import HTTPConnection

import pytest

from benchmarks.commit_log import ServicesClient
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cluster.running_cluster import RunningNode

pytestmark = [pytest.mark.long, pytest.mark.process]

FLAGS = (
    *("--nodes", "3", "--workers", "1", "--devices", "1", "--services", "identity"),
    *("--set", "control.listen=127.0.0.1:0", "--set", "database.deadline_s=3"),
    *("--set", "supervisor.ready_deadline_s=300", "--set", "supervisor.silence_s_max=120"),
)


@pytest.fixture
def cloud(tmp_path):
    cloud = RunningCloud(tmp_path / "data")
    try:
        cloud.start(*FLAGS)
        yield cloud
    finally:
        cloud.end()


def test_acknowledged_changes_survive_the_loss_of_the_files(cloud):
    def create(name):
        return client.request("POST", "/identity/v3/projects", {"project": {"name": name}})[0]

    def names():
        projects = client.request("GET", "/identity/v3/projects")[1]["projects"]
        return {project["name"] for project in projects} - {"admin", "demo", "service"}

    port = wait_for(lambda: cloud.role("control")["status"].get("port"))
    first, second, third = (RunningNode(cloud, index) for index in range(3))
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        client = ServicesClient(connection, cloud.credentials()["OS_PASSWORD"])
        wait_for(lambda: cloud.role("control")["status"]["commit_log"]["is_ready"])
        assert cloud.atoll("identity", "project", "create", "by-command").returncode == 0
        with third.paused():
            assert create("minority-frozen") == 201
            with second.paused():
                start_s = time.monotonic()
                assert create("unknown") == 503
                assert time.monotonic() - start_s < 2 * 3 + 2
                assert "unknown" not in names()
        wait_for(lambda: create("last") in (201, 409))
    os.kill(cloud.pid("control"), signal.SIGKILL)
    cloud.kill_supervisor()
    wait_for(lambda: not any(node.role_pids() for node in (cloud, first, second, third)))
    shutil.rmtree(cloud.folder.root / "sql")
    cloud.start(*FLAGS)
    port = wait_for(lambda: cloud.role("control")["status"].get("port"))
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        client = ServicesClient(connection, cloud.credentials()["OS_PASSWORD"])
        assert names() - {"unknown"} == {"by-command", "minority-frozen", "last"}
    assert cloud.stop() == 0
    assert cloud.atoll("identity", "project", "create", "while-stopped").returncode == 0
    cloud.start(*FLAGS)
    wait_for(lambda: cloud.role("control")["status"].get("port"))
    assert "while-stopped" in cloud.atoll("identity", "project", "list").stdout
    assert cloud.atoll("identity", "project", "create", "afterwards").returncode == 0
