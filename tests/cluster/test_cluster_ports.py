"""The ports of several nodes on one machine."""

import signal
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from atoll.supervisor.node_list import NodeAddresses, read_nodes, write_nodes
from atoll.world import real_world
from tests.cloud.running_cloud import RunningCloud

pytestmark = pytest.mark.sandbox

FIRST, LAST = 40_000, 40_399


@pytest.fixture
def few_ports():
    path = Path("/proc/sys/net/ipv4/ip_local_port_range")
    before = path.read_text()
    path.write_text(f"{FIRST} {LAST}")
    yield
    path.write_text(before)


@pytest.mark.long
def test_a_free_port_is_never_the_port_of_a_node(tmp_path, few_ports):
    stored = [NodeAddresses("", f"127.0.0.1:{port}") for port in (FIRST + 1, FIRST + 3)]
    cloud = RunningCloud(tmp_path / "data")
    cloud.folder.root.mkdir()
    write_nodes(real_world().disk, cloud.folder.nodes, stored)
    with ExitStack() as stack:
        stack.callback(cloud.end)
        # Linux gives odd ports to listeners first, so only the stored ones are left for it.
        for port in range(FIRST + 5, LAST + 1, 2):
            stack.enter_context(socket.create_server(("127.0.0.1", port)))
        cloud.start("--nodes=2", "--devices=1", "--workers=1", "--policy=2")
        nodes = read_nodes(cloud.folder.nodes)
        assert {node.listen for node in nodes}.isdisjoint(node.rpc for node in nodes)
        assert cloud.surprises() == []
        cloud.signal(signal.SIGSTOP)  # or it would start the node again
        RunningCloud(cloud.folder.node(1).root).end()
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", int(nodes[1].listen.rpartition(":")[2])))
