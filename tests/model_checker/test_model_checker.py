"""A real cluster behaves like the model, with all features on, under kills and ring changes."""

import os
import random
import time
from functools import partial

import pytest

from storage.placement.node_file import rpc_address
from tests.model_checker.branches import check_branch, log_branch
from tests.model_checker.client import IDLE_S
from tests.model_checker.cluster import Cluster
from tests.model_checker.faults import (
    change_rings,
    kill_node,
    no_fault,
    rotate_cluster_keys,
    rotate_master_key,
    schedule,
    slow_down_node,
)
from tests.model_checker.flood import flood
from tests.model_checker.model import Violation
from tests.model_checker.run import Run

pytestmark = [pytest.mark.process, pytest.mark.slow]

FIRST_SEED = int(os.environ.get("FIRST_SEED", "1"))
PROMPT_METRICS = {"metrics.publish_interval_s": 2}
"""A killed worker loses the count of the native reads that it has not published yet."""
PLANTED_BUG = """
from storage.s3.replication.remote import RemoteBucket

ask = RemoteBucket.ask

async def ask_for_another_key(self, method, key, *rest):
    return await ask(self, method, key.replace("//", "/"), *rest)

RemoteBucket.ask = ask_for_another_key
"""


def test_short_run(tmp_path):
    """It has an outage only: a ring change or a policy move would multiply its CPU time."""
    with Cluster(tmp_path) as cluster:
        cluster.start(3, {"storage.write_deadline_s": 30, "storage.request_deadline_s": 3600})
        Run(cluster, 0, batch=14, has_quotas=True).check(
            [no_fault, partial(kill_node, 1), Cluster.start_nodes]
        )


@pytest.mark.long
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + 30))
def test_long_run(tmp_path, seed):
    is_native = seed % 3 == 0
    with Cluster(tmp_path) as cluster:
        cluster.start(4, PROMPT_METRICS if is_native else None)
        run = Run(cluster, seed, batch=12, is_long=True, has_quotas=True, is_native=is_native)
        run.check(schedule(random.Random(seed), nodes=4, moves=1, kills=2))


@pytest.mark.long
def test_a_client_writes_after_its_idle_connection_was_closed(tmp_path):
    """On a busy machine, a client can be idle for longer than the server keeps connections."""
    with Cluster(tmp_path) as cluster:
        cluster.start(1, {"http.idle_timeout_s": 1})
        client = cluster.client()
        assert client.swift("PUT", "first").status == 201
        time.sleep(IDLE_S + 1)
        assert client.swift("PUT", "second").status == 201


@pytest.mark.long
def test_a_queued_ring_change_survives_the_leaders_outage(tmp_path):
    def add_two_devices(cluster):
        cluster.site.atoll("keeper", "pause", "replicator").check_returncode()
        for index in (1, 2):
            change_rings(index, ("add",), cluster)
        assert cluster.rings().file.queue
        cluster.site.atoll("keeper", "resume", "replicator").check_returncode()

    with Cluster(tmp_path) as cluster:
        cluster.start(3)
        addresses = [rpc_address(one) for _, one in sorted(cluster.rings().devices.items())]
        outage = [partial(kill_node, addresses.index(min(addresses))), Cluster.start_nodes]
        Run(cluster, 0, batch=12).check([no_fault, add_two_devices, *outage])
        assert len(cluster.rings().devices) == 5


@pytest.mark.long
def test_default_encryption_and_key_rotation(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.start(3, {"storage.object_encryption": True})
        outage = [partial(kill_node, 1), no_fault, Cluster.start_nodes]
        faults = [no_fault, rotate_master_key, rotate_cluster_keys, *outage, rotate_master_key]
        Run(cluster, FIRST_SEED, batch=12).check(faults)


@pytest.mark.long
def test_native_reads(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.start(3, PROMPT_METRICS)
        faults = [no_fault, partial(kill_node, 1), Cluster.start_nodes]
        Run(cluster, FIRST_SEED, batch=10, is_native=True).check(faults)


@pytest.mark.long
def test_early_writes(tmp_path, monkeypatch):
    """They need a single node, large payloads, and packs that hold several of those."""
    monkeypatch.setattr("tests.model_checker.writes.SIZES_BYTES", (200, 70_000, 600_000, 2**20))
    branch = "packs: an early write was completed"
    log_branch(branch, tmp_path, monkeypatch)
    with Cluster(tmp_path, is_forked=False) as cluster:
        cluster.current_flags = ()
        cluster.start(1)
        Run(cluster, FIRST_SEED, batch=10).check([no_fault, no_fault])
        check_branch(branch, cluster)


@pytest.mark.long
def test_priority(tmp_path, monkeypatch):
    """The clients' account is quiet, so its groups overtake those of another account's flood."""
    branch = "priority: a group overtook others"
    log_branch(branch, tmp_path, monkeypatch)
    with Cluster(tmp_path, is_forked=False) as cluster:
        cluster.start(3, {"storage.write_deadline_s": 30, "storage.request_deadline_s": 3600})
        run = Run(cluster, FIRST_SEED, batch=10)
        with flood(cluster.nodes[0]):
            run.work_during(no_fault)
            run.work_during(partial(kill_node, 1))
        run.check([Cluster.start_nodes])
        check_branch(branch, cluster)


@pytest.mark.long
def test_slow_nodes(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.start(3)
        Run(cluster, FIRST_SEED, batch=12).check(partial(slow_down_node, n) for n in range(3))


@pytest.mark.long
def test_a_planted_bug_is_found(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(PLANTED_BUG)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with Cluster(tmp_path, is_forked=False) as cluster:
        cluster.start(3)
        with pytest.raises(Violation, match="replicas of COMPLETED"):
            Run(cluster, 0, batch=20).check([no_fault])
