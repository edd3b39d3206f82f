"""Real nodes get new addresses, also while volumes are attached and have open segments."""

import os
import signal

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cloud.volume_commands import is_refused, qemu_io, volume, writing_guest
from tests.cluster.test_cluster_healing import FLAGS, PATIENCE_S, must
from tests.cluster.test_cluster_joining import free_address, is_whole, nodes  # noqa: F401

pytestmark = [pytest.mark.long, pytest.mark.slow]


def start_cluster(members):
    """Return the nodes' addresses."""
    addresses = [free_address() for _ in members]
    first, *others = members
    token = must(first, "cluster", "init", "--address", addresses[0]).split()[-1]
    first.start(*FLAGS)
    for node, address in zip(others, addresses[1:], strict=True):
        must(node, "node", "join", token, "--address", address, "--no-standby", "--no-compute")
    for node in others:
        node.start(*FLAGS)
    wait_for(lambda: is_whole(first, len(members)), PATIENCE_S)
    return addresses


def attach(node, name):
    volume(node, "create", name, "--size", "16M")
    return volume(node, "attach", name)["uri"]


def kill(node):
    for pid in (node.supervisor_pid, *node.role_pids()):
        os.kill(pid, signal.SIGKILL)
    node.end()
    assert list(node.folder.root.glob("devices/*/open/*"))


def wait_until_moved(node):
    wait_for(lambda: not list(node.folder.root.glob("moved-from-*")), PATIENCE_S)


def test_all_nodes_are_killed_and_move_and_then_one_moves_back(nodes):  # noqa: F811
    old = start_cluster(nodes)
    new = [address.replace("127.0.0.", "127.0.1.") for address in old]
    assert new != old
    uris = [attach(node, f"disk{number}") for number, node in enumerate(nodes)]
    for number, uri in enumerate(uris):
        qemu_io(uri, f"write -D {number} 0 1M")
    for node in nodes:
        kill(node)
    for node, address in zip(nodes, new, strict=True):
        must(node, "node", "address", address, *map("--peer={}={}".format, old, new))
    nodes[0].start(*FLAGS)
    nodes[0].restart(*FLAGS)  # it waits for a majority, but can be stopped
    for number, node in enumerate(nodes[1:], 1):
        node.start(*FLAGS)
        wait_until_moved(node)
        qemu_io(uris[number], f"read -D {number} 0 1M", "write -D 7 1M 1M")
    assert not is_refused(uris[0])
    qemu_io(uris[0], "read -D 0 0 1M")

    with writing_guest(uris[0]):
        kill(nodes[2])
        must(nodes[2], "node", "address", old[2])
        nodes[2].start(*FLAGS)
        wait_until_moved(nodes[2])
    qemu_io(uris[2], "read -D 2 0 1M", "read -D 7 1M 1M")
    wait_for(lambda: nodes[0].atoll("durability").returncode == 0, PATIENCE_S)
    assert [node.surprises() for node in nodes] == [[], [], []]


def test_one_of_two_nodes_moves(nodes):  # noqa: F811
    staying, moving, _ = nodes
    address, _ = start_cluster([staying, moving])
    login, new = log_in(staying), free_address()
    with SwiftClient(staying, login) as client:
        assert client.put("/c").status == 201
        assert client.put("/c/before", b"old").status == 201
    assert moving.stop() == 0
    must(moving, "node", "address", new)
    moving.start(*FLAGS)
    with SwiftClient(staying, login) as client:
        wait_for(lambda: client.get("/c/before").body == b"old", PATIENCE_S)
        wait_for(lambda: client.put("/c/after", b"new").status == 201, PATIENCE_S)
    with SwiftClient(moving, login) as client:
        assert client.get("/c/after").body == b"new"
    assert {node["address"] for node in staying.fleet()["nodes"]} == {address, new}
