"""A download continues from other nodes when a node that it reads from dies or freezes."""

import os
import signal
from contextlib import ExitStack

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cluster.running_cluster import COLD

pytestmark = [pytest.mark.long, pytest.mark.slow]

SIZE_BYTES = 96 * 2**20
"""Far more than the sockets and the read-ahead hold, so most of it is read after the fault."""


@pytest.mark.parametrize("fault", ["killed", "frozen"])
@pytest.mark.parametrize("policy", ["Policy-0", COLD])
def test_a_download_outlives_any_other_node(cluster, policy, fault):
    payload, container = os.urandom(SIZE_BYTES), f"/{policy}-{fault}"
    with SwiftClient(cluster.nodes[0]) as client:
        assert client.put(container, X_Storage_Policy=policy).status == 201
        assert client.put(f"{container}/large", payload).status == 201
    for victim in cluster.nodes:
        # All other nodes read, because one that has its own copy would not notice the fault.
        readers = [node for node in cluster.nodes if node is not victim]
        with ExitStack() as stack:
            clients = [stack.enter_context(SwiftClient(node)) for node in readers]
            downloads = [client.pieces(f"{container}/large") for client in clients]
            beginnings = [next(download) for download in downloads]
            if fault == "killed":
                pids, supervisor = victim.pids(), cluster.supervisor_pid
                os.kill(supervisor, signal.SIGSTOP)  # or it would restart the node at once
                stack.callback(os.kill, supervisor, signal.SIGCONT)
                victim.signal_all(signal.SIGKILL, pids)
            else:
                stack.enter_context(victim.paused())
            for beginning, download in zip(beginnings, downloads, strict=True):
                is_whole = b"".join((beginning, *download)) == payload
                assert is_whole
        if fault == "killed":
            wait_for(lambda node=victim, old=pids[0]: node.supervisor_pid != old)
        cluster.wait_until_whole()
