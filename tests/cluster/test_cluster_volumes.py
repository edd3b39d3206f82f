"""Volumes on real nodes, with QEMU's client."""

from __future__ import annotations

from pathlib import Path

import pytest

from storage.volume.model import Mode
from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import ask, is_refused, qemu_io, volume, writing_guest
from tests.cluster.running_cluster import RunningCluster, RunningNode


def attach(node: RunningNode, name: str, mode: Mode = Mode.ALONE) -> str:
    return ask(node, lambda client: client.attach("disk", name, mode)).uri or ""


def open_segments(node: RunningNode) -> list[Path]:
    return list(node.storage.root.glob("devices/*/open/*"))


@pytest.mark.long
def test_a_volume_goes_from_node_to_node(cluster: RunningCluster) -> None:
    one, two, three, *_ = cluster.nodes
    ask(three, lambda client: client.create("disk", 2**26))
    source = attach(one, "source")
    qemu_io(source, "write -D 1 0 2M")
    wait_for(lambda: sum(bool(open_segments(node)) for node in cluster.nodes) >= 3)
    target = attach(two, "target", Mode.BESIDE)
    qemu_io(target, "read -D 1 0 2M", "write -D 2 1M 9M")
    ask(three, lambda client: client.detach("disk", "source"))
    assert is_refused(source)
    qemu_io(target, "write -D 3 10M 1M")
    reads = ("read -D 1 0 1M", "read -D 2 1M 9M", "read -D 3 10M 1M")
    with two.paused():
        taken = attach(three, "taken", Mode.TAKE_OVER)
        qemu_io(taken, *reads, "write -D 4 11M 1M")
    assert is_refused(target)
    ask(one, lambda client: client.detach("disk", "taken"))
    wait_for(lambda: not any(map(open_segments, cluster.nodes)), 120)
    qemu_io(attach(two, "again"), *reads, "read -D 4 11M 1M")


@pytest.mark.long
def test_a_guest_finds_all_after_all_nodes_were_killed(cluster: RunningCluster) -> None:
    node = cluster.nodes[0]
    volume(node, "create", "other", "--size", "1G")
    uri = volume(node, "attach", "other")["uri"]
    qemu_io(uri, "write -D 1 0 40M")
    cluster.cut_power()
    cluster.start()
    qemu_io(uri, "read -D 1 0 40M", "write -D 2 40M 1M")


@pytest.mark.long
def test_a_guest_goes_on_while_the_device_of_its_home_copy_is_drained(
    cluster: RunningCluster,
) -> None:
    node = cluster.nodes[0]
    ask(node, lambda client: client.create("drained", 2**30))
    with writing_guest(ask(node, lambda client: client.attach("drained", "guest")).uri or ""):
        device = next(one for one in open_segments(node) if "drained" in one.name).parents[1]
        done = node.atoll("device", "drain", device.name[1:], patience_s=600)
        assert "safe to remove" in done.stdout, done.stderr
        assert not list(device.glob("open/*"))
