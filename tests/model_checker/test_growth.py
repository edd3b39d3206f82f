"""A plain node with one copy grows into three nodes while the model checker's clients work."""

import json
from functools import partial

import pytest

from benchmarks.load import free_port
from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Cluster, Node
from tests.model_checker.faults import kill_node, kill_process, no_fault
from tests.model_checker.model import Unavailable
from tests.model_checker.run import Run
from tests.model_checker.verification import check_contents

pytestmark = [pytest.mark.process, pytest.mark.long]

POLICIES = ("--policy", "hot=1", "--policy", "cold=ec:2+1,class=GLACIER")


def must(node, *words):
    done = node.atoll(*words, patience_s=DEADLINE_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def add_node(cluster):
    """Return a new node, and the flags with its addresses."""
    listen, address = (f"127.0.0.1:{free_port()}" for _ in range(2))
    name = f"node{len(cluster.nodes)}"
    root = cluster.site.folder.root
    node = Node(root.with_name(name) if cluster.nodes else root, listen, cluster.site)
    cluster.callback(node.end)
    cluster.nodes.append(node)
    return node, ("--name", name, "--listen", listen, "--address", address)


def join_two(cluster):
    """They join in one ring change, which alone leaves two of three fragments on the first."""
    for _ in range(2):
        token = must(cluster.nodes[0], "cluster", "token").split()[-1]
        node, flags = add_node(cluster)
        must(node, "node", "join", token, "--no-standby", "--no-compute", *flags)


def work_until_healthy(run, cluster):
    run.work_during(no_fault, 3)
    health = json.loads(cluster.nodes[0].atoll("health", "--json").stdout)
    if health["reasons"]:
        raise Unavailable(health)


def test_one_copy_grows_to_three(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.configure()
        first, flags = add_node(cluster)
        first.start(*first.flags, "--devices", "3", *POLICIES)
        first.is_up = True
        run = Run(cluster, 1, batch=12)
        run.work_during(no_fault, 40)
        first.crash()
        assert "hot: from 1 to 3 copies" in must(first, "cluster", "init", *flags)
        cluster.start_nodes()
        for fault in (join_two, Cluster.start_nodes, partial(kill_process, 0, "keeper")):
            run.work_during(fault)
        retry(partial(work_until_healthy, run, cluster), deadline_s=3 * DEADLINE_S)
        run.check([no_fault])
        retry(partial(work_until_healthy, run, cluster))
        kill_node(0, cluster)
        for bucket in run.buckets:
            check_contents(bucket)
