"""A small disk beside large ones gets its share, and every object gets all its copies."""

import json
import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address

pytestmark = [pytest.mark.long, pytest.mark.slow, pytest.mark.sandbox]

STORE = (*FLAGS, "--services", "storage")
OBJECTS = 101


def move_to_small_disk(node: RunningCloud, number: int) -> None:
    """Put a device on a disk of 160 MB, as the manual says: after the join, before the start."""
    device, moved = node.storage.device(number), node.folder.root / "moved"
    device.rename(moved)
    device.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m", "tmpfs", device], check=True)
    shutil.copytree(moved, device, dirs_exist_ok=True)


def test_a_small_disk_beside_large_ones(tmp_path_factory: pytest.TempPathFactory) -> None:
    folder, seed = tmp_path_factory.mktemp("nodes"), free_address()
    nodes = [RunningCloud(folder / str(number)) for number in range(4)]
    first = nodes[0]

    def is_whole() -> bool:
        fleet = first.fleet()
        return fleet["rings"]["stage"] == "rest" and fleet["under_replicated"] == 0

    with ExitStack() as stack:
        for node in nodes:
            stack.callback(node.end)
        assert first.atoll("cluster", "init", "--address", seed).returncode == 0
        first.start(*STORE)
        token = first.atoll("cluster", "token").stdout.strip()
        for number, node in enumerate(nodes[1:], 1):
            join = ("node", "join", seed, "--token", token, "--address", free_address())
            joined = node.atoll(*join, patience_s=PATIENCE_S)
            assert joined.returncode == 0, joined.stderr
            if number == 3:
                move_to_small_disk(node, number)
            node.start(*STORE)
        # On the way from one replica to three, the small disk can be one of only two voters.
        wait_for(is_whole, PATIENCE_S)
        with SwiftClient(first) as client:
            assert client.put("/c").status == 201
            for number in range(OBJECTS):
                assert client.put(f"/c/{number}", os.urandom(2**21)).status == 201
        wait_for(lambda: first.fleet()["devices"][3]["weight"] < 20 and is_whole(), PATIENCE_S)
        devices = first.fleet()["devices"]
        assert [one["weight"] for one in devices[:3]] == [100] * 3
        wait_for(lambda: not first.fleet()["devices"][3]["is_nearly_full"], PATIENCE_S)
        reasons = json.loads(first.atoll("health", "--json").stdout)["reasons"]
        assert not {"copies_missing", "device_full"} & {one["check"] for one in reasons}, reasons
