"""The ledger and the count of the disks, on real processes: they agree, and damage is mended."""

import json
import random
import signal
from pathlib import Path
from typing import Any

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster.running_cluster import RunningCluster

pytestmark = [pytest.mark.long, pytest.mark.slow]

PAYLOADS = {f"o{size}": random.Random(size).randbytes(size) for size in (9, 100_000, 2_000_000)}
PATIENCE_S = 60


def ask(cluster: RunningCluster, command: str, *flags: str) -> dict[str, Any]:
    """Return what a command says, once its exit code was seen to say the same."""
    done = cluster.atoll(command, "--json", *flags)
    answer: dict[str, Any] = json.loads(done.stdout)
    is_lost = answer["lost"] or answer["unreadable"]
    assert done.returncode == (3 if is_lost else int(answer["short"] > 0)), done.stderr
    return answer


def fill(cluster: RunningCluster, container: str) -> None:
    with SwiftClient(cluster.nodes[0], log_in(cluster)) as client:
        assert client.put(f"/{container}").status == 201
        for name, payload in PAYLOADS.items():
            assert client.put(f"/{container}/{name}", payload).status == 201


def files(cluster: RunningCluster, size_bytes: int) -> list[Path]:
    """Return the payload files of about a size."""
    return [
        path
        for node in cluster.nodes
        for path in node.storage.devices.glob("*/payload/*/*")
        if 0 <= path.stat().st_size - size_bytes < 4096
    ]


def flip_a_bit(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def test_damage_is_counted_and_mended_at_once(cluster: RunningCluster) -> None:
    fill(cluster, "damaged")
    # A keeper stores the roster, one more object, some time after the start.
    wait_for(lambda: ask(cluster, "durability")["objects"] > len(PAYLOADS), PATIENCE_S)
    wait_for(lambda: ask(cluster, "durability")["short"] == 0, PATIENCE_S)
    before = ask(cluster, "fsck")
    assert before["short"] == before["damaged"] == 0
    for command in ("durability", "fsck"):  # on one node, which asks the others
        told = ask(cluster, command, "--data", str(cluster.nodes[1].folder.root))
        assert (told["short"], told["failures_from_loss"]) == (0, before["failures_from_loss"])
    first, second, third = files(cluster, 2_000_000)
    for path in (first, second):
        flip_a_bit(path)
    found = ask(cluster, "fsck", "--read-only")
    assert (found["short"], found["damaged"]) == (1, 2)
    assert found["failures_from_loss"]["1"] == 1
    assert first.exists()
    assert second.exists()
    assert ask(cluster, "fsck")["damaged"] == 2
    wait_for(lambda: ask(cluster, "durability")["short"] == 0, PATIENCE_S)
    after = ask(cluster, "fsck")
    assert (after["damaged"], after["failures_from_loss"]) == (0, before["failures_from_loss"])
    assert len(files(cluster, 2_000_000)) == 3
    assert third.exists()


def test_a_node_that_is_gone_is_short_until_it_is_filled(cluster: RunningCluster) -> None:
    fill(cluster, "gone")
    wait_for(lambda: ask(cluster, "durability")["short"] == 0, PATIENCE_S)
    node = cluster.nodes[2]
    pids = node.pids()
    cluster.signal(signal.SIGSTOP)  # or the node may be made anew and filled before the count
    try:
        node.pull(pids)
        before = ask(cluster, "durability")
    finally:
        cluster.signal(signal.SIGCONT)
    assert before["short"] > 0
    assert before["lost"] == 0
    counted = ask(cluster, "fsck", "--no-payloads")  # while the node is made anew and filled
    assert before["short"] >= counted["short"]
    wait_for(lambda: ask(cluster, "durability")["short"] == 0, PATIENCE_S)
    after = ask(cluster, "fsck")
    assert (after["short"], after["objects"]) == (0, before["objects"])


def paused(cluster: RunningCluster) -> list[set[str]]:
    """Return what the keeper of each node says is paused."""
    return [
        {name for name, facts in node.role("keeper")["status"]["duties"].items() if facts["paused"]}
        for node in cluster.nodes
    ]


def test_duties_rest_when_they_are_told_to(cluster: RunningCluster) -> None:
    assert cluster.atoll("keeper", "pause", "auditor", "reaper").returncode == 0
    wait_for(lambda: paused(cluster) == [{"auditor", "reaper"}] * 4)
    cluster.nodes[1].kill("keeper")
    assert cluster.atoll("keeper", "resume", "reaper").stdout == "paused: auditor\n"
    wait_for(lambda: paused(cluster) == [{"auditor"}] * 4)
    assert cluster.atoll("keeper", "resume").stdout == "paused: nothing\n"
    wait_for(lambda: paused(cluster) == [set()] * 4)


def test_a_folder_without_a_cluster_is_refused(cluster: RunningCluster, tmp_path: Path) -> None:
    for command in (("durability",), ("fsck",), ("keeper", "pause")):
        done = cluster.atoll(*command, "--data", str(tmp_path))
        assert (done.returncode, done.stdout) == (2, "")
        assert done.stderr == f"atoll: {tmp_path}: there is no cluster\n"
    done = cluster.atoll("keeper", "pause", "gardener")
    assert done.returncode == 2
    assert "there is no duty 'gardener'" in done.stderr
