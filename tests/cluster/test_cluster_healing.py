"""Real nodes repair themselves, and are named, moved and removed by commands."""

import json
import shutil

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cloud.volume_commands import qemu_io
from tests.cluster.test_cluster_joining import free_address, nodes  # noqa: F401
from tests.cluster.test_volume_devices import attach

pytestmark = [pytest.mark.long, pytest.mark.slow]

PATIENCE_S = 90
FLAGS = (
    *("--services", "storage", "--workers", "1"),
    *("--set", "storage.write_deadline_s=3", "--set", "storage.replication_interval_s=2"),
    *("--set", "storage.clock_drift_ms_max=2000", "--set", "supervisor.silence_s_max=120"),
)
QUICK = ("--set", "storage.handoff_delay_s=3")


def must(node, *arguments):
    done = node.atoll(*arguments, patience_s=PATIENCE_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def wait_until_whole(node, out):
    def is_at_rest():
        fleet = node.fleet()
        return fleet["rings"]["stage"] == "rest" and fleet["repair"]["out"] == out

    wait_for(is_at_rest, PATIENCE_S)
    wait_for(lambda: node.atoll("fsck").returncode == 0, PATIENCE_S)


def test_a_disk_dies_returns_and_is_salvaged(nodes, tmp_path):  # noqa: F811
    cloud = nodes[0]
    cloud.start(*FLAGS, *QUICK, "--devices", "4", "--replicas", "3")
    qemu_io(uri := attach(cloud), "write -D 1 0 1M", "write -P 1 1M 4k")
    with SwiftClient(cloud, log_in(cloud)) as client:
        client.put("/c")
        for number in range(20):
            assert client.put(f"/c/{number}", bytes(100_000)).status == 201
    must(cloud, "node", "maintenance", "on")
    assert cloud.stop() == 0
    folder = next(cloud.storage.devices.glob("*/open/*")).parents[1]
    number = int(folder.name[1:])
    shutil.move(folder, tmp_path / "away")

    cloud.start(*FLAGS, *QUICK)
    wait_for(lambda: cloud.fleet()["repair"]["guard"] == "maintenance", PATIENCE_S)
    assert "held back by guard maintenance" in cloud.atoll("health").stdout
    must(cloud, "node", "maintenance", "off")
    wait_until_whole(cloud, [number])
    qemu_io(uri, "read -D 1 0 1M")

    shutil.move(tmp_path / "away", folder)
    wait_until_whole(cloud, [])

    assert cloud.stop() == 0
    with (folder / "index" / "data.mdb").open("r+b") as index:
        index.write(b"\xff" * 8192)
    assert cloud.atoll("device", "salvage", str(number)).returncode == 3
    cloud.start(*FLAGS, *QUICK)
    wait_for(lambda: cloud.fleet()["devices"][number]["state"] == "up", PATIENCE_S)
    wait_until_whole(cloud, [])


def test_a_node_gets_a_device_and_an_address_and_is_removed_dead(nodes):  # noqa: F811
    one, two, _ = nodes
    seed, moved = free_address(), free_address()
    must(one, "cluster", "init", "--address", seed, "--devices", "3", "--name", "one")
    one.start(*FLAGS)
    login = log_in(one)
    with SwiftClient(one, login) as client:
        client.put("/c")
        assert client.put("/c/o", b"kept").status == 201
    token = must(one, "cluster", "token").strip()
    joining = ("--token", token, "--address", free_address(), "--devices", "0", "--name", "two")
    must(two, "node", "join", seed, *joining)
    two.start(*FLAGS)
    wait_for(lambda: two.fleet()["rings"]["stage"] == "rest", PATIENCE_S)
    must(two, "device", "add")

    assert "is in use" in two.atoll("node", "address", moved).stderr
    assert two.stop() == 0
    assert "another node has" in two.atoll("node", "address", seed).stderr
    assert two.atoll("node", "address", "nonsense").returncode == 2
    must(two, "node", "address", moved)
    two.start(*FLAGS)

    def states():
        return {(node["name"], node["address"], node["state"]) for node in one.fleet()["nodes"]}

    wait_for(lambda: states() == {("one", seed, "up"), ("two", moved, "up")}, PATIENCE_S)
    wait_until_whole(two, [])

    assert two.stop() == 0
    assert "not changing" in one.atoll("device", "cancel").stderr
    assert one.atoll("device", "weight", "3", "1000", "--timeout", "1").returncode == 2
    assert "the nodes are: one, two" in one.atoll("node", "remove", "three").stderr
    assert "node two is removed" in must(one, "node", "remove", "two")
    assert [found["device"] for found in json.loads(must(one, "device", "list", "--json"))] == [
        0,
        1,
        2,
    ]
    assert states() == {("one", seed, "up")}
    with SwiftClient(one, login) as client:
        assert client.get("/c/o").body == b"kept"
