"""Nodes that die, pause and lose all they had while clients of both doors go on."""

import random
import shutil

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cluster.running_cluster import RunningCluster, RunningNode
from tests.cluster.writing import HICCUP_S_MAX, PATIENCE_S, writing

pytestmark = pytest.mark.slow

FOLDER_GONE = (
    "FileNotFoundError",
    "atoll.world.interface.DiskError",
    "storage.model.errors.UnavailableError",
)
PAYLOADS = [random.Random(size).randbytes(size) for size in (10, 50_000, 3_000_000)]


@pytest.mark.long
def test_emptied_node_is_missed_by_nobody_and_filled(cluster: RunningCluster) -> None:
    first, second, emptied, last = cluster.nodes
    s3 = first.s3()
    s3.create_bucket(Bucket="photos")
    for number, payload in enumerate(PAYLOADS):
        s3.put_object(Bucket="photos", Key=f"{number}", Body=payload)
    with writing([first, second, last], "emptied") as clients:
        emptied.pull()
        clients.go_on()
    assert clients.longest_s < HICCUP_S_MAX
    wait_for(emptied.votes, PATIENCE_S)
    for node in (emptied, first):
        clients.check(node)
    s3 = emptied.s3()
    for number, payload in enumerate(PAYLOADS):
        assert s3.get_object(Bucket="photos", Key=f"{number}")["Body"].read() == payload
    assert len(s3.list_objects_v2(Bucket="photos")["Contents"]) == len(PAYLOADS)


@pytest.mark.long
def test_a_folder_that_was_away_is_used_again(cluster: RunningCluster) -> None:
    """As a disk that is mounted again; nobody starts anything anew."""
    first, second, node, last = cluster.nodes
    cluster.expected_errors += FOLDER_GONE
    pids, root = node.pids(), node.folder.root
    away = root.with_name("away")
    with writing([first, second, last], "away") as clients:
        root.rename(away)
        clients.go_on()
        away.rename(root)
        wait_for(lambda: phases(node) == {"running"}, PATIENCE_S)
    assert clients.longest_s < HICCUP_S_MAX
    clients.check(node)
    assert node.supervisor_pid in pids
    root.rename(away)
    root.mkdir()
    wait_for(node.votes, PATIENCE_S)
    clients.check(node)
    assert node.supervisor_pid not in pids
    shutil.rmtree(away)


def phases(node: RunningNode) -> set[str]:
    """Return how the disk processes of a node are."""
    return {role["phase"] for role in node.status()["roles"] if role["role"] == "disk"}


@pytest.mark.long
def test_paused_node_is_waited_for_by_nobody(cluster: RunningCluster) -> None:
    paused, *others = cluster.nodes
    with writing(others, "paused") as clients:
        with paused.paused():
            clients.go_on()
    assert clients.longest_s < HICCUP_S_MAX
    for node in (paused, others[0]):
        clients.check(node)


def test_all_nodes_at_once(cluster: RunningCluster) -> None:
    with writing(cluster.nodes, "power") as clients:
        cluster.cut_power()
        cluster.start()
    for node in cluster.nodes[:2]:
        clients.check(node)
