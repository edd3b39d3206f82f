"""Rings are split, and then changed, while the model checker's clients work."""

from functools import partial

import pytest

from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.faults import change_rings, kill_node, no_fault
from tests.model_checker.model import Unavailable
from tests.model_checker.run import Run

pytestmark = [pytest.mark.process, pytest.mark.long]


def split_ring(policy, cluster):
    split = partial(cluster.nodes[0].atoll, "policy", "split", policy, patience_s=DEADLINE_S)
    done = split()
    assert f"policy {policy} has 32768 partitions" in done.stdout, done.stderr
    assert "already has 32768 partitions" in split().stderr


def fsck(cluster):
    done = cluster.nodes[0].atoll("fsck", patience_s=DEADLINE_S)
    if done.returncode:
        raise Unavailable(f"the outage is not repaired: {done.stdout} {done.stderr}")


def test_split_rings(tmp_path):
    splits = [partial(split_ring, policy) for policy in ("hot", "cold")]
    outage = [partial(kill_node, 1), Cluster.start_nodes]
    with Cluster(tmp_path) as cluster:
        cluster.start(4)
        run = Run(cluster, 0, batch=12)
        run.check([no_fault, *splits, partial(change_rings, 2, ("add",)), *outage])
        retry(partial(fsck, cluster))
