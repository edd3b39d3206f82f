"""Nodes with folders, addresses and supervisors of their own that join each other."""

import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from atoll.cluster import create_cluster
from atoll.control.location import Member, read_member
from atoll.version import full_version
from atoll.world import real_world
from benchmarks.load import free_port
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.node.join_token import legacy_token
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
    return f"127.0.0.1:{free_port()}"


@pytest.fixture
@needs("process")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[RunningCloud]]:
    """Three folders that are not there yet."""
    folder = tmp_path_factory.mktemp("nodes")  # paths of sockets are short
    nodes = [RunningCloud(folder / str(number)) for number in range(3)]
    yield nodes
    for node in nodes:
        node.end()


def is_whole(node: RunningCloud, devices: int = 3) -> bool:
    """Return whether there are that many devices, and they have all their copies."""
    fleet = node.fleet()
    is_at_rest = fleet["rings"]["stage"] == "rest" and len(fleet["devices"]) == devices
    return is_at_rest and fleet["under_replicated"] == 0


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


@pytest.mark.smoke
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

    wait_for(lambda: is_whole(nodes[-1]), PATIENCE_S)
    for command in ("durability", "fsck"):  # they connect to the other nodes themselves
        done = first.atoll(command)
        assert done.returncode == 0, done.stdout
    assert "WRONG_VERSION_NUMBER" not in others[0].errors
    first.kill_supervisor()  # two of three copies are left, and they are enough
    with SwiftClient(others[0], login) as client:
        wait_for(lambda: client.get("/early/bird").body == b"worm", PATIENCE_S)
        assert client.put("/early/late", b"x").status == 201


@pytest.mark.long
def test_nodes_join_with_a_token_before_either_starts(nodes: list[RunningCloud]) -> None:
    first, *others = nodes
    token = first.atoll("cluster", "init", "--address", free_address()).stdout.split()[-1]
    first.start(*FLAGS)
    login = log_in(first)
    with SwiftClient(first, login) as client:
        assert client.put("/early").status == 201
        assert client.put("/early/bird", b"worm").status == 201
    for node, flag in zip(others, ("--no-compute", "--no-standby"), strict=True):
        joined = node.atoll("node", "join", token, "--address", free_address(), flag)
        assert joined.returncode == 0, joined.stderr
    for node in others:
        node.start(*FLAGS)
    wait_for(lambda: is_whole(nodes[-1]), PATIENCE_S)
    members, name = first.fleet()["nodes"], os.uname().nodename
    assert {one["name"] for one in members} == {name, f"{name}-2", f"{name}-3"}
    assert [read_member(real_world().disk, node.folder.root) for node in nodes] == [
        Member(name),
        Member(f"{name}-2", is_host=False),
        Member(f"{name}-3", is_standby=False),
    ]
    assert {one["version"] for one in members} == {full_version()}

    certificate = others[0].folder.node_certificate
    certificate.unlink()
    wait_for(certificate.exists)
    worker = Path(f"/proc/{others[0].pid('worker-0')}/status").read_text()
    assert f"Uid:\t{certificate.stat().st_uid}\t" in worker
    assert certificate.stat().st_mode & 0o777 == 0o600
    first.end()
    assert others[1].stop() == 0
    others[1].start(*FLAGS)  # it connects to the renewed certificate
    with SwiftClient(others[1], login) as client:
        wait_for(lambda: client.get("/early/bird").body == b"worm")
        assert client.put("/early/late", b"x").status == 201
    assert "the certificate was renewed" in others[0].errors


@pytest.mark.long
def test_an_erased_node_is_filled_again(nodes, tmp_path):
    first, second, third = nodes
    token = first.atoll("cluster", "init", "--address", free_address()).stdout.split()[-1]
    first.start(*FLAGS)
    join = ("node", "join", token, "--address", free_address())
    assert second.atoll("node", "join", token, "--address", free_address()).returncode == 0
    assert third.atoll(*join).returncode == 0
    for node in (second, third):
        node.start(*FLAGS)
    wait_for(lambda: is_whole(first), PATIENCE_S)
    login = log_in(first)
    with SwiftClient(first, login) as client:
        assert client.put("/early").status == 201
        assert client.put("/early/bird", b"worm").status == 201

    refused = RunningCloud(tmp_path / "twin").atoll(*join)
    assert (refused.returncode, "already" in refused.stderr) == (2, True)

    assert third.stop() == 0
    shutil.rmtree(third.folder.root)
    assert third.atoll(*join).returncode == 0
    device = DeviceFolder(real_world().disk, StorageFolder(third.folder.root).device(2))
    assert not device.read().is_filled
    third.start(*FLAGS)
    wait_for(device.is_filled, PATIENCE_S)
    first.kill_supervisor()
    with SwiftClient(third, login) as client:
        wait_for(lambda: client.get("/early/bird").body == b"worm")


@pytest.mark.long
@pytest.mark.parametrize("uses_tls", [True, False])
def test_strangers_are_refused_on_both_sides(nodes: list[RunningCloud], uses_tls: bool) -> None:
    first, stranger, _ = nodes
    seed, flags = free_address(), () if uses_tls else ("--no-tls",)
    refusal = "the token may be another cluster's" if uses_tls else "cluster id is"
    assert first.atoll("cluster", "init", "--address", seed, *flags).returncode == 0
    assert "there is a node already" in first.atoll("cluster", "init", "--address", seed).stderr
    first.start(*FLAGS)
    other = legacy_token(replace(create_cluster(real_world()), uses_tls=uses_tls))
    for token, reason in ((other, refusal), ("nonsense", "the token is not valid")):
        refused = stranger.atoll(
            "node", "join", seed, "--token", token, "--address", free_address()
        )
        assert refused.returncode == 2
        assert reason in refused.stderr
        assert refused.stderr.count("\n") == 1
    assert not os.path.lexists(stranger.folder.root)
    assert ("TLS: " if uses_tls else "cluster id is") in first.errors
