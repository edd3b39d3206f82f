"""Nodes form and repair a cluster from MinIO's command line. The tests' commands only look."""

import random

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cluster.listed_nodes import PATIENCE_S, listed_nodes, wait_until_whole
from tests.cluster.s3_checker import S3Checker

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=3600)]


def wait_for_consoles(nodes):
    wait_for(lambda: all(node.answers(9001, "/") for node in nodes), PATIENCE_S)


def test_four_nodes_start_in_any_order_and_are_killed_emptied_and_moved(tmp_path):
    with listed_nodes(tmp_path, 4) as nodes:
        order = random.sample(nodes, 4)
        (tmp_path / "order").write_text(" ".join(node.name for node in order))
        for node in order[:3]:
            node.start()
            node.wait_for_output(f"waiting: {order[3].name}:6201 does not answer")
        order[3].start()
        wait_until_whole(nodes)
        for node in nodes:
            assert "4 nodes and 8 disks, and stores new buckets with erasure" in node.output
            assert "after the loss of any 1 node or disk" in node.output
        wait_for_consoles(nodes)
        checker = S3Checker(nodes)
        losses = [("data1", "data2"), ("data1",), ("data2",), ("data1", "data2")]
        with checker.running() as go_on:
            for number, (node, lost) in enumerate(zip(nodes, losses, strict=True)):
                for disks, address in ((lost, 10 + number), ((), 20 + number)):
                    node.kill()
                    go_on()
                    node.empty(*disks)
                    node.set_address(address)
                    node.start()
                    wait_until_whole(nodes)
                    assert len(node.devices()) == 2
                    wait_for_consoles(nodes)

        # After a power cut, the nodes have each other's addresses, and the first one is empty.
        for node in nodes:
            node.kill()
        nodes[0].empty("data1", "data2")
        for number, node in enumerate(nodes):
            node.set_address(20 + (number + 1) % 4)
        nodes[0].start()
        nodes[0].wait_for_output("waiting: node2:6201 does not answer")
        for node in nodes[1:]:
            node.start()
        wait_until_whole(nodes)
        checker.check()
        wait_for_consoles(nodes)
        wait_for(lambda: nodes[0].atoll("fsck").returncode == 0, PATIENCE_S)


def test_a_longer_list_grows_a_store_and_a_shorter_one_removes_nothing(tmp_path):
    with listed_nodes(tmp_path, 4) as nodes:
        first, second, third, fourth = nodes
        second.start("", "data1")
        second.wait_for_output("only one copy")
        checker = S3Checker([second])
        with checker.running():
            second.kill()
            for node in nodes[:3]:
                node.start("node{1...3}", "data1")
            wait_until_whole(nodes[:3])
            fourth.start(disks="data1", MINIO_ROOT_PASSWORD="wrong-horse")
            fourth.wait_for_output("node1:6201 has another secret")
            fourth.kill()
            fourth.start("node{2...4}", "data1")
            fourth.wait_for_output("which adds node1:6201 and lacks node4:6201")
            fourth.kill()
            fourth.start(disks="data1")
            wait_until_whole(nodes)
            wait_for(lambda: first.atoll("health").returncode == 0, PATIENCE_S)
            for number, node in enumerate(nodes):  # while they run
                node.set_address(30 + number)
        wait_until_whole(nodes)
        wait_for_consoles(nodes)
        for node in nodes:
            node.kill()

        # A node that starts long before the others must not give up on its bucket.
        first.start("node{1...3}", "data1", MINIO_DEFAULT_BUCKETS="late:download")
        first.wait_for_output("stays a member until: atoll node remove node4:6201")
        assert "4 nodes and 4 disks, and stores new buckets with 3 copies" in first.output
        second.empty("data1")
        for node in (second, third, fourth):
            node.start(disks="data1")
        wait_until_whole(nodes)
        wait_for(lambda: third.answers(9000, "/late"))
        checker.check()
        wait_for_consoles(nodes)
