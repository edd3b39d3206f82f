"""Devices that come and go while clients write: nobody notices, and the preview was right."""

import json
import random
import shutil
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from subprocess import CompletedProcess

import pytest

from atoll.cluster import require_cluster
from atoll.world import real_world
from storage.device.folder import DeviceFolder
from storage.model.path import PathHasher
from storage.model.trash import walk_trash
from storage.placement.rings import read_rings
from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cluster.running_cluster import COLD, RunningCluster, RunningNode
from tests.cluster.writing import writing

pytestmark = [pytest.mark.long, pytest.mark.slow]

CHANGE_PATIENCE_S = 300
OBJECTS = 60
SIZE_BYTES = 300_000


def payload_bytes(node: RunningNode, device: int) -> int:
    """Return the bytes of payload that a device has in files."""
    folder = node.storage.device(device) / "payload"
    return sum(path.stat().st_size for path in folder.glob("*/*"))


def placed_copies(node: RunningNode) -> set[tuple[int, int]]:
    """Return the (object, device) pairs of the bucket "moving"."""
    disk = real_world().disk
    hasher = PathHasher(bytes.fromhex(require_cluster(disk, node.folder.root).hash_salt))
    placement = read_rings(disk, node.storage.rings).placement()
    return {
        (number, device)
        for number in range(OBJECTS)
        for device in placement.object(0, hasher("AUTH_demo", "moving", f"{number}"))
    }


def names(node: RunningNode) -> set[str]:
    """Return the roles that a node runs."""
    return {role["name"] for role in node.status()["roles"]}


def test_device_comes_and_goes_unnoticed(cluster: RunningCluster) -> None:
    first, second, third, _ = cluster.nodes
    s3 = first.s3()
    s3.create_bucket(Bucket="moving")
    payload = random.Random(1).randbytes(SIZE_BYTES)
    for number in range(OBJECTS):
        s3.put_object(Bucket="moving", Key=f"{number}", Body=payload)

    before = placed_copies(second)
    added = second.atoll("device", "add", "--json", patience_s=CHANGE_PATIENCE_S)
    assert added.returncode == 0, added.stderr
    preview = json.loads(added.stdout)
    device = preview["device"]
    assert preview["copies_min"] == 3
    assert preview["folder"] == str(second.storage.device(device))
    # While a copied file is being packed, its bytes exist twice.
    wait_for(lambda: not any(second.storage.device(device).glob("payload/??/*")))
    # Old devices receive a few partitions too.
    received = Counter(one for _, one in placed_copies(second) - before)
    assert received[device]
    assert preview["moved_bytes"] == pytest.approx(received.total() * SIZE_BYTES, rel=0.01)
    assert payload_bytes(second, device) == pytest.approx(received[device] * SIZE_BYTES, rel=0.01)
    assert f"disk-{device}" in names(second)

    with writing([first, third], "shrinking") as under_way:
        drained = first.atoll("device", "drain", str(device), patience_s=CHANGE_PATIENCE_S)
        assert drained.returncode == 0, drained.stderr
    assert drained.stdout.splitlines()[-1] == f"device {device} is safe to remove"
    under_way.check(first)
    under_way.check(second)
    for number in range(OBJECTS):
        assert s3.get_object(Bucket="moving", Key=f"{number}")["Body"].read() == payload
    wait_for(lambda: f"disk-{device}" not in names(second))
    folder = DeviceFolder(real_world().disk, second.storage.device(device))
    with closing(folder.open_index(folder.read())) as index, index.snapshot() as view:
        trashed = {entry.name.hex() for entry in walk_trash(view)}
    assert second.payload_files(device) <= trashed


def test_containers_move_while_clients_write_and_nodes_die(cluster: RunningCluster) -> None:
    first, second, _, last = cluster.nodes

    def move(container: str, policy: str) -> Future[CompletedProcess[str]]:
        command = "container", "move", f"AUTH_demo/{container}", "--policy", policy
        return threads.submit(first.atoll, *command, patience_s=CHANGE_PATIENCE_S)

    with ThreadPoolExecutor(2) as threads, writing([first, second], "travelling") as clients:
        copied, coded = clients.containers
        moves = [move(copied, COLD), move(coded, "Policy-0")]
        clients.go_on()
        for node in cluster.nodes:
            node.kill("keeper")
        clients.go_on()
        last.kill_node()
        for done in [one.result() for one in moves]:
            assert done.returncode == 0, done.stderr
    cluster.wait_until_whole()
    for node in (first, last):
        clients.check(node)
    with SwiftClient(first) as client:
        assert client.head(f"/{copied}").headers["x-storage-policy"] == COLD
        assert client.head(f"/{coded}").headers["x-storage-policy"] == "Policy-0"


def test_lost_device_is_replaced(cluster: RunningCluster) -> None:
    first, second, *_ = cluster.nodes
    number = min(int(path.name[1:]) for path in second.storage.devices.iterdir())
    refused = second.atoll("device", "replace", str(number))
    assert refused.returncode == 2
    assert f"device {number} works" in refused.stderr
    cluster.expected_errors += ("atoll.world.interface.DiskError",)  # a write may still come there
    shutil.rmtree(second.storage.device(number))
    done = second.atoll("device", "replace", str(number), patience_s=CHANGE_PATIENCE_S)
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[-1] == "0 partitions short"
    assert f"belongs to the node at {second.fleet()['nodes'][0]['address'][:9]}" in (
        first.atoll("device", "replace", str(number)).stderr
    )


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (("drain", "77"), "there is no device 77"),
        (("weight", "1", "1e99"), "weight must be 0, or from"),
        (("drain", "nobody"), "'nobody' is not a valid integer"),
    ],
)
def test_bad_input_changes_nothing(
    cluster: RunningCluster, arguments: tuple[str, ...], reason: str
) -> None:
    before = cluster.nodes[0].fleet()["rings"]
    done = cluster.atoll("device", *arguments)
    assert done.returncode == 2
    assert reason in done.stderr
    assert done.stderr.count("\n") == 1
    assert cluster.nodes[0].fleet()["rings"] == before
