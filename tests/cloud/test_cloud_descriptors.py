"""More clients than descriptors wait their turn, and what cannot be opened now is opened later."""

import os
import resource
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.cloud.swift_client import SwiftClient, log_in
from tests.distinct import distinct_bytes

pytestmark = pytest.mark.slow

SHORTAGE_S = 4.0
DESCRIPTORS, CLIENTS = 128, 150
DATA = distinct_bytes(300_000)
THREE_COPIES = ("--workers", "1", "--devices", "3", "--replicas", "3")


def test_more_clients_than_descriptors(cloud: RunningCloud) -> None:
    cloud.prefix = ("prlimit", f"--nofile={DESCRIPTORS}:{DESCRIPTORS}")
    cloud.start(*THREE_COPIES)
    login = log_in(cloud)
    answers = []

    def upload(number: int) -> None:
        with SwiftClient(cloud, login) as client:
            answers.append(client.put(f"/c/{number}", DATA).status)
            answers.append(client.get(f"/c/{number}").status)

    with SwiftClient(cloud, login) as first:
        assert first.put("/c").status == 201
        crowd = [threading.Thread(target=upload, args=(number,)) for number in range(CLIENTS)]
        for one in crowd:
            one.start()
        for one in crowd:
            one.join()
        assert first.head("/c").headers["x-container-object-count"] == str(CLIENTS)
    assert sorted(set(answers)) == [200, 201]
    assert len(answers) == 2 * CLIENTS
    assert '"died"' not in cloud.errors


@contextmanager
def no_more_descriptors(pids: list[int]) -> Iterator[None]:
    """Let processes open nothing but what takes the place of what they closed."""
    usual = {pid: resource.prlimit(pid, resource.RLIMIT_NOFILE) for pid in pids}
    for pid, (_, hard) in usual.items():
        highest = max(map(int, os.listdir(f"/proc/{pid}/fd")))
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (highest + 1, hard))
    try:
        yield
    finally:
        for pid, limits in usual.items():
            resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)


@pytest.mark.long
def test_processes_that_may_open_nothing_for_a_while(cloud: RunningCloud) -> None:
    # Changing another user's limits needs CAP_SYS_RESOURCE, which even root may lack.
    cloud.start("--workers", "1", "--set", "supervisor.user=root")
    with SwiftClient(cloud) as client:
        assert client.put("/c").status == 201
        assert client.put("/c/o", DATA).status == 201
        with no_more_descriptors([cloud.pid("worker-0"), cloud.pid("keeper")]):
            time.sleep(SHORTAGE_S)  # as long as it takes to find a device failed
            assert client.head("/c/o").status == 200
        assert client.get("/c/o").body == DATA
        assert client.put("/c/o", DATA).status == 201
    assert '"died"' not in cloud.errors
    assert "device failed" not in cloud.errors
