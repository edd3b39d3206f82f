"""A cluster of the released version becomes today's node by node, while a client writes."""

from functools import partial
from pathlib import Path

import pytest

from tests.cloud.journal import Writer
from tests.cloud.running_cloud import ATOLL, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address, nodes  # noqa: F401
from tests.cluster.writing import Writing

pytestmark = [pytest.mark.long, pytest.mark.slow]

RELEASED = Path(__file__).parents[2] / "build" / "8145d16" / ".venv" / "bin" / "atoll"


def is_whole(node, devices=3):
    fleet = node.fleet()
    is_at_rest = fleet["rings"]["stage"] == "rest" and len(fleet["devices"]) == devices
    return is_at_rest and fleet["under_replicated"] == 0


@pytest.mark.skipif(not RELEASED.exists(), reason="`make test-long` builds the released version")
def test_node_by_node(nodes):  # noqa: F811
    for node in nodes:
        node.program = [str(RELEASED)]
    first, seed = nodes[0], free_address()
    assert first.atoll("cluster", "init", "--address", seed).returncode == 0
    first.start(*FLAGS)
    login, token = log_in(first), first.atoll("cluster", "token").stdout.strip()
    for devices, node in enumerate(nodes[1:], 2):
        join = ("node", "join", seed, "--token", token, "--address", free_address())
        assert node.atoll(*join, patience_s=PATIENCE_S).returncode == 0
        node.start(*FLAGS)
        # In 0.1.0, a join fails if the previous one's ring change takes a step meanwhile.
        wait_for(partial(is_whole, first, devices), PATIENCE_S)
    rounds = []
    for number, node in enumerate(nodes):
        door, container = nodes[number - 1], f"round-{number}"
        with SwiftClient(door, login) as client:
            assert client.put(f"/{container}").status == 201
        writer = Writer(door, login, container, number)
        rounds.append(Writing([writer], (container, container)))
        writer.start()
        try:
            rounds[-1].go_on()
            assert node.stop() == 0
            rounds[-1].go_on()
            node.program = ATOLL
            node.start(*FLAGS)
            rounds[-1].go_on()
        finally:
            writer.stop()
        wait_for(lambda: all(map(is_whole, nodes)), PATIENCE_S)
        for written in rounds:
            written.check(first)
    assert [one for node in nodes for one in node.surprises()] == []
