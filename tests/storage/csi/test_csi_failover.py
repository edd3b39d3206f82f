"""A mounted volume while the store's nodes fail, without a load balancer."""

import time

import pytest
import trio

from atoll.world import real_world
from storage.volume.client import VolumeClient
from tests.cloud.volume_commands import run
from tests.cluster.running_cluster import RunningNode
from tests.storage.csi.driver import running_driver, running_store
from tests.storage.csi.test_csi_mounts import DATA, write

pytestmark = [pytest.mark.long, pytest.mark.sandbox]


def test_a_mount_outlives_a_node_that_goes_silent(tmp_path):
    with running_store(tmp_path, "--nodes", "3", "--set", "supervisor.silence_s_max=120") as store:
        nodes = [RunningNode(store, index) for index in range(3)]
        for node in nodes:
            node.refresh()
        with running_driver(tmp_path, [node.port for node in nodes], 1) as (host,):
            host.create("disk")
            path = host.mount("disk")
            write(path / "before")
            client = VolumeClient(real_world().network, nodes[0].storage.root, "k8s")
            address = trio.run(client.get, "disk").attachments[0].addresses[0]
            port = address.rpartition(":")[2]
            assert run("ss", "-Htn", "state", "established", "dport", f":{port}")
            with nodes[0].paused():  # and its kernel does not respond either
                chain = f"type filter hook input priority 0; tcp dport {port} drop;"
                run("nft", f"add table ip test {{ chain input {{ {chain} }}; }}")
                start_s = time.monotonic()
                write(path / "after")
                print(f"paused for {time.monotonic() - start_s:.1f} s")  # noqa: T201
                host.unmount("disk")
                assert [file.read_bytes() for file in host.mount("disk").iterdir()] == [DATA, DATA]
                host.unmount("disk")
