"""Volumes on real nodes, with QEMU's client."""

from __future__ import annotations

from pathlib import Path

import pytest
from running_cloud import wait_for
from running_cluster import RunningCluster, RunningNode
from volume_commands import ask, is_refused, qemu_io, volume

from storage.volume.model import Mode


def attach(node: RunningNode, name: str, mode: Mode = Mode.ALONE) -> str:
    return ask(node, lambda client: client.attach("disk", name, mode)).uri or ""


def open_segments(node: RunningNode) -> list[Path]:
    return list(node.storage.root.glob("devices/*/open/*"))


@pytest.mark.slow
def test_a_volume_goes_from_node_to_node(cluster: RunningCluster) -> None:
    one, two, three, *_ = cluster.nodes
    ask(three, lambda client: client.create("disk", 2**26))
    source = attach(one, "source")
    qemu_io(source, "write -P 1 0 2M")
    wait_for(lambda: sum(bool(open_segments(node)) for node in cluster.nodes) >= 3)
    target = attach(two, "target", Mode.BESIDE)
    qemu_io(target, "read -P 1 0 2M", "write -P 2 1M 9M")
    ask(three, lambda client: client.detach("disk", "source"))
    assert is_refused(source)
    qemu_io(target, "write -P 3 10M 1M")
    reads = ("read -P 1 0 1M", "read -P 2 1M 9M", "read -P 3 10M 1M")
    with two.paused():
        taken = attach(three, "taken", Mode.TAKE_OVER)
        qemu_io(taken, *reads, "write -P 4 11M 1M")
    assert is_refused(target)
    ask(one, lambda client: client.detach("disk", "taken"))
    wait_for(lambda: not any(map(open_segments, cluster.nodes)), 120)
    qemu_io(attach(two, "again"), *reads, "read -P 4 11M 1M")


@pytest.mark.long
def test_volumes_are_covered_by_what_covers_objects(cluster: RunningCluster) -> None:
    one, two, *_ = cluster.nodes
    if volume(one, "list"):
        volume(one, "detach", "disk", "--force")
        volume(one, "delete", "disk")
    volume(one, "create", "disk", "--size", "1G")
    uri = attach(one, "guest")
    qemu_io(uri, "write -P 1 0 40M")
    cluster.cut_power()
    cluster.start()
    qemu_io(uri, "read -P 1 0 40M", "write -P 2 40M 1M")
    device = open_segments(one)[-1].parents[1]
    drained = one.atoll("device", "drain", device.name[1:], patience_s=600)
    assert "safe to remove" in drained.stdout, drained
    assert not list(device.glob("open/*"))
    ask(two, lambda client: client.detach("disk", "guest"))
    wait_for(lambda: not any(map(open_segments, cluster.nodes)), 120)
    uri, reads = attach(two, "guest"), ("read -P 1 0 40M", "read -P 2 40M 1M")
    for path in max(
        (list(each.storage.root.glob("devices/*/payload/*/*")) for each in cluster.nodes), key=len
    ):
        with path.open("r+b") as file:
            file.seek(5000)
            file.write(b"rot")
    assert cluster.atoll("fsck", "--read-only").returncode == 1
    qemu_io(uri, *reads)
    wait_for(lambda: cluster.atoll("fsck").returncode == 0, 300)
    assert two.atoll("volume", "policy", "cold", patience_s=600).returncode == 0
    stored = cluster.storage.root.glob("node-*/devices/*/payload/*/*")
    assert sum(path.stat().st_size for path in stored) < 2 * 41 * 2**20
    two.kill("nbd")
    qemu_io(attach(two, "guest"), *reads)
