"""A mounted volume while the store's nodes fail, without a load balancer."""

import time

import pytest
import trio

from atoll.world import real_world
from storage.volume.client import VolumeClient
from tests.cloud.volume_commands import run
from tests.cluster.running_cluster import RunningNode
from tests.conformance.blocks import Blocks
from tests.storage.csi.driver import MIB, running_driver, running_store

pytestmark = [pytest.mark.long, pytest.mark.sandbox]


@pytest.mark.parametrize("kernel_responds", [False, True], ids=["dead", "hung"])
def test_a_mount_outlives_a_node_that_goes_silent(tmp_path, kernel_responds):
    before = Blocks(seed=1, size_bytes=32 * MIB)
    after = Blocks(seed=2, size_bytes=before.size_bytes, base=before)
    with running_store(tmp_path, "--nodes", "3", "--set", "supervisor.silence_s_max=120") as store:
        nodes = [RunningNode(store, index) for index in range(3)]
        for node in nodes:
            node.refresh()
        with running_driver(tmp_path, [node.port for node in nodes], 1) as (host,):
            host.create("disk")
            before.write(file := host.mount("disk") / "file", "--end_fsync=0")
            client = VolumeClient(real_world().network, nodes[0].storage.root, "k8s")
            address = trio.run(client.get, "disk").attachments[0].addresses[0]
            port = address.rpartition(":")[2]
            assert run("ss", "-Htn", "state", "established", "dport", f":{port}")
            with nodes[0].paused():
                if not kernel_responds:
                    chain = f"type filter hook input priority 0; tcp dport {port} drop;"
                    run("nft", f"add table ip test {{ chain input {{ {chain} }}; }}")
                start_s = time.monotonic()
                after.write(file)
                print(f"paused for {time.monotonic() - start_s:.1f} s")  # noqa: T201
                host.unmount("disk")
                after.check(host.mount("disk") / "file")
                host.unmount("disk")
