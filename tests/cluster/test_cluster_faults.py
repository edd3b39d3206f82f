"""A device that fails in every way that disks do, under clients of all nodes."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cluster.faulty_disk import FaultyDisk
from tests.cluster.running_cluster import RunningCluster
from tests.cluster.writing import HICCUP_S_MAX, PATIENCE_S, writing

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.root]

HARMING_PROCESSES = ("hangs", "index cut short")
"""The kernel holds or ends who touches such a device: clients of its own node have to wait."""

LASTING = ("errors", "read only", "gone", "index cut short")
EXPECTED = (
    "storage.model.index.IndexFailedError",
    "storage.model.index.IndexInDoubtError",
    "atoll.world.interface.DiskError",
    "atoll.world.interface.UnreadableError",
)
PASSING = ("full", "hangs")


@contextmanager
def failing(disk: FaultyDisk, how: str) -> Iterator[None]:
    """Have a disk fail; what passes by itself is over when the block ends."""
    match how:
        case "full":
            with disk.full():
                yield
                return
        case "hangs":
            with disk.hanging():
                yield
                return
        case "errors":
            disk.break_down()
        case "read only":
            disk.turn_read_only()
        case "gone":
            disk.vanish()
        case "index cut short":
            os.truncate(disk.folder / "index" / "data.mdb", 8192)
    yield


@pytest.mark.parametrize("how", [*PASSING, *LASTING])
def test_failing_device_is_missed_by_nobody(cluster: RunningCluster, how: str) -> None:
    disk, node = cluster.disk, cluster.nodes[-1]
    cluster.expected_errors += EXPECTED
    if disk is None:
        pytest.skip("may not mount")
    nodes = cluster.nodes[:-1] if how in HARMING_PROCESSES else cluster.nodes
    with writing(nodes, how.replace(" ", "-")) as clients:
        with failing(disk, how):
            clients.go_on()
    assert clients.longest_s < HICCUP_S_MAX
    if how in LASTING:
        disk.unmount()
        disk.mount()
        node.kill_node()
    cluster.wait_until_whole(PATIENCE_S)
    for one in (node, cluster.nodes[0]):
        clients.check(one)
