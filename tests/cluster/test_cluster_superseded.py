"""An old disk or data folder returns to a real cluster after its replacement has voted."""

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster import test_cluster_joining
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address, is_whole

pytestmark = [pytest.mark.long, pytest.mark.slow]
nodes = test_cluster_joining.nodes


def succeed(node, *words):
    done = node.atoll(*words, patience_s=PATIENCE_S)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def state(node):
    return node.fleet()["devices"][2]["state"]


@pytest.mark.parametrize("lost", ["disk", "folder"])
def test_the_original_is_refused_and_its_replacement_still_works(nodes, lost, tmp_path):
    first, second, last = nodes
    seed, address = free_address(), free_address()
    succeed(first, "cluster", "init", "--address", seed)
    first.start(*FLAGS)
    login = log_in(first)
    join = ("node", "join", seed, "--token", succeed(first, "cluster", "token"), "--address")
    for node, at in ((second, free_address()), (last, address)):
        succeed(node, *join, at)
        node.start(*FLAGS)
    wait_for(lambda: is_whole(first), PATIENCE_S)
    mount = last.storage.device(2) if lost == "disk" else last.folder.root

    def swap(removed, inserted):
        assert last.stop() == 0
        mount.rename(tmp_path / removed)
        (tmp_path / inserted).rename(mount)

    (tmp_path / "new").mkdir()
    swap("old", "new")
    if lost == "folder":
        succeed(last, *join, address)
    last.start(*FLAGS)
    if lost == "disk":
        succeed(last, "device", "replace", "2")
    wait_for(lambda: state(first) == "up" and is_whole(first), PATIENCE_S)
    with SwiftClient(last, login) as client:
        assert (client.put("/c").status, client.put("/c/o", b"new").status) == (201, 201)

    swap("new", "old")
    last.start(*FLAGS)
    failed = last.storage.device(2) / "failed"
    wait_for(failed.exists, 20)
    assert "it was superseded" in failed.read_text()
    with SwiftClient(last, login) as client:
        assert client.get("/c/o").body == b"new"

    swap("old", "new")
    last.start(*FLAGS)
    wait_for(lambda: state(first) == "up" and is_whole(first), PATIENCE_S)
    assert [one for node in nodes for one in node.surprises()] == []
