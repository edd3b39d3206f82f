"""`atoll cluster init` and `atoll node join`: addresses, tokens, and refusals."""

import base64
import json
import os
from dataclasses import asdict, replace

import pytest
from click.testing import CliRunner

from atoll.cluster import create_cluster, read_cluster
from atoll.control.location import Member, read_member
from atoll.errors import OperatorError
from atoll.features import Announcement
from atoll.world import real_world
from storage.fleet.node_cli import cluster_group, node_group
from storage.node import endpoints
from storage.node.change import NodeFacts
from storage.node.endpoints import node_address
from storage.node.join_token import legacy_token, read_token
from storage.node.joining import may_extend
from storage.node.planning import plan_change, remove_devices
from storage.placement.node_file import default_settings
from storage.placement.rings import open_rings
from storage.placement.rings_file import Stage
from tests.storage.fleet.fleet_samples import add, address, begin, first_rings

WORLD = real_world()
CLUSTER = create_cluster(WORLD)
RELEASED_FIELDS = {name: value for name, value in asdict(CLUSTER).items() if value}
RELEASED_TOKEN = base64.urlsafe_b64encode(json.dumps(RELEASED_FIELDS).encode()).decode()


@pytest.fixture
def run(tmp_path):
    def invoke(group, *words):
        words = [*words, "--data", str(tmp_path / "data")]
        return CliRunner().invoke(group, words, catch_exceptions=False).output

    umask = os.umask(0o022)
    yield invoke
    os.umask(umask)


@pytest.mark.parametrize(
    ("text", "seed", "address"),
    [
        ("10.0.0.1", "", "10.0.0.1:6201"),
        ("one.example:7", "", "one.example:7"),
        ("fd00::1", "", "[fd00::1]:6201"),
        ("[fd00::1]", "", "[fd00::1]:6201"),
        ("", "127.0.0.1:7000", "127.0.0.1:6201"),
    ],
)
def test_addresses_are_completed(text, seed, address):
    assert node_address(text, seed) == address


def test_the_first_node_asks_for_its_address_only_if_there_is_a_choice(monkeypatch):
    monkeypatch.setattr(endpoints, "main_addresses", lambda: ["10.0.0.1"])
    assert node_address("") == "10.0.0.1:6201"
    monkeypatch.setattr(endpoints, "main_addresses", lambda: ["10.0.0.1", "10.0.1.1"])
    with pytest.raises(OperatorError, match=r"--address with one of 10\.0\.0\.1, 10\.0\.1\.1"):
        node_address("")


def test_init_prints_the_join_line(run, tmp_path):
    data = tmp_path / "data"
    token = run(cluster_group, "init", "--address", "127.0.0.7").split("atoll node join ")[1]
    assert read_token(token).cluster_id.hex() == read_cluster(WORLD.disk, data).cluster_id
    assert read_cluster(WORLD.disk, data).uses_tls
    assert read_token(token).seed == "127.0.0.7:6201"
    assert default_settings(WORLD.disk, data)["server.listen"] == "127.0.0.7:8080"
    assert (
        "--listen"
        not in run(node_group, "install", "--folder", str(tmp_path))
        + (tmp_path / "atoll.service").read_text()
    )

    run(node_group, "address", "127.0.0.8:6201")
    assert read_token(run(cluster_group, "token")).seed == "127.0.0.8:6201"
    assert default_settings(WORLD.disk, data)["server.listen"] == "127.0.0.8:8080"


def test_the_released_init_keeps_its_output_and_listening_address(run, tmp_path):
    output = run(cluster_group, "init", "--address", "127.0.0.1:6201")
    assert "server.listen" not in default_settings(WORLD.disk, tmp_path / "data")
    assert output.splitlines()[0].endswith(" --listen 0.0.0.0:8080")
    assert read_token(output.partition("atoll node join 127.0.0.1:6201 --token ")[2])


def test_flags_take_tls_and_roles_away(run, tmp_path):
    flags = ("--name", "one", "--no-tls", "--no-compute")
    run(cluster_group, "init", "--address", "127.0.0.1", *flags)
    assert read_member(WORLD.disk, tmp_path / "data") == Member("one", is_host=False)
    assert not read_cluster(WORLD.disk, tmp_path / "data").uses_tls


def test_a_released_token_joins_without_tls():
    assert read_token(RELEASED_TOKEN).cluster == CLUSTER
    assert not CLUSTER.uses_tls


@pytest.mark.parametrize(
    ("group", "words", "message"),
    [
        (cluster_group, ["init", "--address", "0.0.0.0:1"], "cannot connect to that"),
        (cluster_group, ["init", "--address", "127.0.0.1:0"], "cannot connect to that"),
        (cluster_group, ["init", "--address", "127.0.0.1:x"], "--address must end in a port"),
        (cluster_group, ["init", "--address", "127.0.0.1", "--listen", "80"], "--listen must be"),
        (node_group, ["join"], "token is missing"),
        (node_group, ["join", "127.0.0.1:6201"], "token is missing"),
        (node_group, ["join", legacy_token(CLUSTER, "127.0.0.1:1")[:-9]], "token is not valid"),
        (node_group, ["join", "127.0.0.1:1", "--token", "t", "--no-standby"], "need the form"),
        (node_group, ["join", RELEASED_TOKEN], "join HOST:PORT --token TOKEN"),
        (node_group, ["join", legacy_token(CLUSTER, "127.0.0.1:6201")], "on another machine"),
    ],
)
def test_bad_input_creates_nothing(run, tmp_path, group, words, message):
    with pytest.raises(OperatorError, match=message):
        run(group, *words)
    assert not (tmp_path / "data").exists()


def test_a_node_joins_within_a_change_only_if_that_just_adds_devices():
    def facts(rings, *devices, **more):
        running = NodeFacts(**{"epoch": rings.file.epoch, "complete": {}, "held": {}} | more)
        return {address(device): running for device in devices}

    at_rest = first_rings(4)
    growing = begin(at_rest, lambda builder: add(builder, 4))
    assert may_extend(growing, facts(growing, 0, 1, 2, 3))  # the fifth node has not started
    assert not may_extend(growing, facts(growing, 0, 1, 2))
    assert not may_extend(growing, facts(growing, 0, 1, 2, 3, epoch=0))
    assert not may_extend(growing, facts(growing, 0, 1, 2, 3, announcement=Announcement("0.2.0")))
    voting = open_rings(replace(growing.file, stage=Stage.JOINING, joined=1), "test")
    for rings in (at_rest, voting, begin(at_rest, remove_devices([3]))):
        assert not may_extend(rings, facts(rings, 0, 1, 2, 3, 4))


def test_any_number_of_nodes_join_before_one_of_them_starts():
    rings = begin(first_rings(3), lambda builder: add(builder, 3))
    for number in range(4, 7):
        running = NodeFacts(epoch=rings.file.epoch, complete={}, held={})
        assert may_extend(rings, {address(device): running for device in range(3)})
        plan = plan_change(
            rings, "c", lambda builder, n=number: add(builder, n), 0, supersedes=True
        )
        rings = open_rings(plan.file, "the next rings")
