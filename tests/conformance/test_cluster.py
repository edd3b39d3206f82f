"""The paths that only a cluster has: other nodes, failover and erasure coding."""

import shutil
import subprocess

import pytest

from storage.volume.model import Mode
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask
from tests.cluster.running_cluster import RunningNode
from tests.cluster.test_volume_failover import killed, load_balancer
from tests.conformance.blocks import DEADLINE_S
from tests.conformance.store import FIRST, SECOND, Store, configured_folder, evict, qemu_client
from tests.tiers import needs

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
@needs("process")
def cluster(tmp_path_factory):
    """Three nodes, with an erasure coded policy beside the default."""
    cloud = RunningCloud(configured_folder(tmp_path_factory.mktemp("cluster")))
    try:
        cloud.start("--nodes", "3", "--policy", "3", "--policy", "cold=ec:2+1")
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []
    shutil.rmtree(cloud.folder.root)


@pytest.fixture
def stores(cluster):
    stores = [Store(RunningNode(cluster, index)) for index in range(3)]
    cluster.wait_until_running()
    for store in stores:
        ask(store.node, lambda client: client.volumes())  # It waits until the node answers.
    return stores


def written_bytes(store, name):
    """Return how much a node has written to a volume."""
    volumes = ask(store.node, lambda client: client.activity())
    return sum(volume.totals["write"].size_bytes for volume in volumes if volume.name == name)


def test_both_ends_of_a_live_migration(cluster, stores):
    source, target, reader = stores
    name = source.create()
    FIRST.write(source.attach(name).uri)
    SECOND.write(target.attach(name, mode=Mode.BESIDE).uri)
    evict(cluster.folder.root)
    reader.check_export(name, SECOND)


def test_erasure_coded_segments_with_a_node_down(cluster, stores):
    writer, lost, reader = stores
    name = writer.create()
    for blocks in (FIRST, SECOND):
        writer.write(name, blocks)
    ask(writer.node, lambda client: client.seal(name))
    wait_for(lambda: not any(writer.node.storage.devices.glob("*/open/*")), DEADLINE_S)
    moved = writer.node.atoll("volume", "policy", "cold", patience_s=DEADLINE_S)
    assert moved.returncode == 0, moved.stderr
    with killed(cluster, lost.node):
        evict(cluster.folder.root)
        reader.check_export(name, SECOND)


def test_failover_while_writes_are_in_flight(cluster, stores, tmp_path):
    name = stores[0].create()
    attachment = stores[0].attach(name, is_remote=True, has_failover=True)

    def addresses():
        (current,) = ask(stores[0].node, lambda client: client.get(name)).attachments
        return len(current.addresses) == len(stores) and current.addresses

    def busy_store():
        return next((store for store in stores if written_bytes(store, name) > 8 << 20), None)

    with (
        load_balancer(tmp_path, wait_for(addresses)) as port,
        qemu_client(attachment, port) as uri,
        subprocess.Popen(FIRST.command(uri)) as fio,
    ):
        try:
            victim = wait_for(busy_store)
            with killed(cluster, victim.node):
                assert fio.poll() is None, "the writes ended before the node did"
                assert fio.wait(DEADLINE_S) == 0
                survivors = [store for store in stores if store is not victim]
                assert any(written_bytes(store, name) for store in survivors)
                evict(cluster.folder.root)
                survivors[0].check_socket(name, FIRST)
        finally:
            fio.kill()
