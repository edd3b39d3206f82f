"""A cloud on a tenth of a core, with default deadlines, is slow and nothing worse."""

import logging
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path
from uuid import uuid4

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.compute import simulated_hosts
from tests.compute.real_user import NEUTRON, NOVA, User, until

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=3600)]

CGROUPS = Path("/sys/fs/cgroup")
SERVERS, BATCH = 300, 50
log = logging.getLogger(__name__)


@contextmanager
def starved_cloud(data, *flags):
    is_unified = (CGROUPS / "cgroup.controllers").exists()
    group = CGROUPS / ("" if is_unified else "cpu") / f"atoll-test-{uuid4().hex}"
    cloud = RunningCloud(data)
    enter = ("sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "-")
    cloud.program = [*enter, *cloud.program]
    group.mkdir()
    try:
        (group / ("cpu.max" if is_unified else "cpu.cfs_quota_us")).write_text("10000")
        started_s = time.monotonic()
        done = cloud.atoll("up", "--detach", *flags, patience_s=1200)
        assert done.returncode == 0, done.stderr
        log.info("started in %.0f s", time.monotonic() - started_s)
        yield cloud
        events = cloud.folder.log.read_text()
        assert '"killing"' not in events
        assert '"died"' not in events
    finally:
        cloud.end()
        until(lambda: not (group / "cgroup.procs").read_text())
        group.rmdir()


def test_twelve_nodes_start(tmp_path):
    with starved_cloud(tmp_path / "data", "--nodes", "12", "--services", "storage"):
        pass


def test_all_services_and_agents_start(tmp_path, tiny_image):
    with starved_cloud(tmp_path / "data") as cloud:
        until(User(cloud.folder.root).hosts_up, pause_s=5)
        assert cloud.atoll("down", patience_s=600).returncode == 0


def test_servers_are_created_without_an_error(tmp_path, tiny_image):
    with starved_cloud(tmp_path / "data", "--registry", simulated_hosts.__name__) as cloud:
        user = User(cloud.folder.root)
        until(lambda: len(user.hosts_up()) == 2, pause_s=5)
        project = user.cinder.rpartition("/")[2]
        quotas = dict.fromkeys(("instances", "cores", "ram"), -1)
        user.ask("PUT", f"{NOVA}/os-quota-sets/{project}", {"quota_set": quotas})
        network = user.ask("POST", f"{NEUTRON}/networks", {"network": {}})["network"]["id"]
        subnet = {"network_id": network, "cidr": "10.3.0.0/22", "ip_version": 4}
        user.ask("POST", f"{NEUTRON}/subnets", {"subnet": subnet})
        server = user.describe() | {"networks": [{"uuid": network}], "min_count": BATCH}
        started_s = time.monotonic()
        for _ in range(SERVERS // BATCH):
            user.ask("POST", f"{NOVA}/servers", {"server": server})

        def are_active():
            failed = user.ask("GET", f"{NOVA}/servers/detail?status=ERROR")["servers"]
            assert not Counter(one["fault"]["message"] for one in failed)
            assert len(user.hosts_up()) == 2
            active = len(user.ask("GET", f"{NOVA}/servers?status=ACTIVE")["servers"])
            log.info("%d active after %.0f s", active, time.monotonic() - started_s)
            return active == SERVERS

        until(are_active, 2400, pause_s=20)
