"""Nodes with folders, addresses and supervisors of their own that join each other."""

import os
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import pytest
import trustme

from atoll.cluster import create_cluster
from atoll.world import real_world
from storage.node.founding import join_token
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.tiers import needs

pytestmark = pytest.mark.slow

PATIENCE_S = 240
FLAGS = (
    *("--workers", "1", "--set", "control.listen=127.0.0.1:0"),
    *("--set", "storage.write_deadline_s=1", "--set", "storage.replication_interval_s=0.5"),
)


def free_address() -> str:
    """Return an address that nobody listens on."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


@pytest.fixture
@needs("process")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[RunningCloud]]:
    """Three folders that are not there yet."""
    folder = tmp_path_factory.mktemp("nodes")  # paths of sockets are short
    nodes = [RunningCloud(folder / str(number)) for number in range(3)]
    yield nodes
    for node in nodes:
        node.end()


def speak_tls(nodes: list[RunningCloud], folder: Path) -> None:
    """Give each node a certificate, and have them speak TLS to each other."""
    authority = trustme.CA()
    authority.cert_pem.write_to_path(folder / "authority.pem")
    for number, node in enumerate(nodes):
        leaf = authority.issue_cert(f"node-{number}.cluster.example")
        leaf.cert_chain_pems[0].write_to_path(folder / f"{number}.pem")
        leaf.private_key_pem.write_to_path(folder / f"{number}.key")
        node.folder.root.mkdir()
        node.folder.config_file.write_text(
            f'[nodes]\ntls_certificate = "{folder}/{number}.pem"\n'
            f'tls_key = "{folder}/{number}.key"\ntls_authority = "{folder}/authority.pem"\n'
        )


def test_three_machines_become_one_cluster(nodes: list[RunningCloud], tmp_path: Path) -> None:
    speak_tls(nodes, tmp_path)
    first, *others = nodes
    seed = free_address()
    assert first.atoll("cluster", "init", "--address", seed).returncode == 0
    first.start(*FLAGS)
    login = log_in(first)
    with SwiftClient(first, login) as client:
        assert client.put("/early").status == 201
        assert client.put("/early/bird", b"worm").status == 201
    token = first.atoll("cluster", "token").stdout.strip()

    def join(node: RunningCloud) -> RunningCloud:
        joined = node.atoll(
            *("node", "join", seed, "--token", token, "--address", free_address()),
            patience_s=PATIENCE_S,
        )
        assert joined.returncode == 0, joined.stderr
        return node

    with ThreadPoolExecutor() as threads:  # at once: one has to wait for the other
        for joining in as_completed([threads.submit(join, node) for node in others]):
            joining.result().start(*FLAGS)

    def is_whole() -> bool:
        fleet = nodes[-1].fleet()
        at_rest = fleet["rings"]["stage"] == "rest" and len(fleet["devices"]) == len(nodes)
        return at_rest and fleet["under_replicated"] == 0

    wait_for(is_whole, PATIENCE_S)
    first.kill_supervisor()  # two of three copies are left, and they are enough
    with SwiftClient(others[0], login) as client:
        wait_for(lambda: client.get("/early/bird").body == b"worm", PATIENCE_S)
        assert client.put("/early/late", b"x").status == 201


def test_strangers_are_refused_on_both_sides(nodes: list[RunningCloud]) -> None:
    first, stranger, _ = nodes
    seed = free_address()
    assert first.atoll("cluster", "init", "--address", seed).returncode == 0
    assert "there is a node already" in first.atoll("cluster", "init", "--address", seed).stderr
    first.start(*FLAGS)
    other = join_token(create_cluster(real_world()))
    for token, reason in ((other, "cluster id is"), ("nonsense", "the token is none")):
        refused = stranger.atoll(
            "node", "join", seed, "--token", token, "--address", free_address()
        )
        assert refused.returncode == 2
        assert reason in refused.stderr
        assert refused.stderr.count("\n") == 1
    assert not os.path.lexists(stranger.folder.root)
    assert "cluster id is" in first.errors
