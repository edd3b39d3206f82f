"""A disk that answers nobody: its node goes on with the others, and takes it back by itself."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cloud.journal import Writer
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster.faulty_disk import FaultyDisk
from tests.cluster.writing import HICCUP_S_MAX, PATIENCE_S

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.root]

FLAGS = (
    *("--workers", "1", "--devices", "3", "--replicas", "3"),
    *("--set", "storage.write_deadline_s=3"),
    *("--set", "storage.replication_interval_s=0.5"),
    *("--set", "server.stop_deadline_s=3"),
    *("--set", "supervisor.silence_s_max=120"),
    *("--set", "supervisor.hang_s_max=2"),
)
HANGS = "its disk hangs"
LAST = 2


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    """A cloud that has not been started, and whose last device has a disk of its own."""
    cloud = RunningCloud(tmp_path / "data")
    try:
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []


@pytest.fixture
def disk(cloud: RunningCloud, tmp_path: Path) -> Iterator[FaultyDisk]:
    """The last device's disk."""
    disk = FaultyDisk(tmp_path / "disk", cloud.storage.device(LAST))
    if not disk.mount():
        pytest.skip("may not mount")
    try:
        yield disk
    finally:
        cloud.end()
        disk.unmount()


def write(writer: Writer, count: int = 20) -> None:
    """Wait until so many more writes were acknowledged."""
    goal = writer.journal.acknowledged + count
    wait_for(lambda: writer.journal.acknowledged >= goal, PATIENCE_S)


def is_whole(cloud: RunningCloud) -> bool:
    """Tell whether all devices work and hold as much."""
    devices = cloud.fleet()["devices"]
    return {one["state"] for one in devices} == {"up"} and (
        len({one["objects"] for one in devices}) == 1
    )


def test_node_goes_on_without_a_disk_that_hangs(cloud: RunningCloud, disk: FaultyDisk) -> None:
    cloud.start(*FLAGS)
    login = log_in(cloud)
    with SwiftClient(cloud, login) as client:
        assert client.put("/c").status == 201
    writer = Writer(cloud, login, "c", 0)
    writer.start()
    try:
        write(writer)
        with disk.hanging():
            write(writer)
            wait_for(lambda: cloud.role(f"disk-{LAST}")["reason"] == HANGS)
            assert HANGS in cloud.atoll("status").stdout
            write(writer)
        write(writer)
    finally:
        writer.stop()
    assert writer.longest_s < HICCUP_S_MAX
    wait_for(lambda: is_whole(cloud), PATIENCE_S)
    with SwiftClient(cloud, login) as client:
        for name in writer.journal.possible:
            writer.journal.observe(name, client.get(f"/c/{name}"))
    assert writer.journal.violations == []


def test_cloud_starts_without_a_disk_that_hangs(cloud: RunningCloud, disk: FaultyDisk) -> None:
    cloud.start(*FLAGS)
    with SwiftClient(cloud) as client:
        assert client.put("/c").status == 201
    assert cloud.stop() == 0
    with disk.hanging():
        cloud.start(*FLAGS)
        with SwiftClient(cloud) as client:
            assert client.put("/c/while it hangs", b"all the same").status == 201
            assert client.get("/c/while it hangs").body == b"all the same"
    wait_for(lambda: is_whole(cloud), PATIENCE_S)
