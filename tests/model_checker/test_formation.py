"""Listed nodes form a cluster, and each is emptied while the model checker's clients work."""

import os
import shutil
from functools import partial
from ipaddress import IPv4Address

import pytest

from tests.model_checker.client import DEADLINE_S, retry
from tests.model_checker.cluster import Cluster, Node
from tests.model_checker.faults import kill_node, no_fault
from tests.model_checker.run import Run
from tests.model_checker.test_growth import work_until_healthy

pytestmark = [pytest.mark.process, pytest.mark.long]

POLICIES = ("hot=3", "cold=ec:2+1,class=GLACIER")


def test_each_node_returns_empty(tmp_path):
    hosts = [str(IPv4Address("127.128.0.0") + os.getpid() % 2**20 * 4 + one) for one in range(3)]
    description = {"formation.nodes": hosts, "formation.secret": "a shared secret"}
    with Cluster(tmp_path) as cluster:
        cluster.configure(description | {"placement.policies": POLICIES})
        for host in hosts:
            cluster.nodes.append(Node(tmp_path / host, f"{host}:8080", cluster.site))
            cluster.callback(cluster.nodes[-1].end)
        cluster.start_nodes()
        shutil.copy(cluster.nodes[0].folder.credentials, cluster.site.folder.credentials)
        run = Run(cluster, 1, batch=12)
        run.work_during(no_fault, 40)
        for index, node in enumerate(cluster.nodes):
            run.work_during(partial(kill_node, index))
            shutil.rmtree(node.folder.root)
            run.work_during(Cluster.start_nodes)
            retry(partial(work_until_healthy, run, cluster), deadline_s=3 * DEADLINE_S)
        run.check([no_fault])
