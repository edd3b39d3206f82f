"""Two of five machines are destroyed, one after the other, and nobody types a command."""

import json
import os

import pytest

from storage.volume.model import Mode
from tests.cloud.prometheus import needs_prometheus, watching
from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cloud.volume_commands import ask, qemu_io, writing_guest
from tests.cluster.hosts import SCRAPED, hosts, start
from tests.cluster.running_cluster import COLD
from tests.cluster.s3_checker import S3Checker
from tests.cluster.test_cluster_volumes import open_segments

pytestmark = [pytest.mark.long, pytest.mark.sandbox, needs_prometheus]

PATIENCE_S = 120
DELAY = ("--set", "storage.handoff_delay_s=10")
SHORT = ("AtollCopiesMissing", "AtollVolumeCopiesMissing", "AtollRingChangeStuck")


def attach(node, name, mode=Mode.ALONE):
    return ask(node, lambda client: client.attach(name, node.host, mode)).uri


def new_volume(node, name):
    ask(node, lambda client: client.create(name, 2**30))
    return attach(node, name)


def destroy_and_wait(victim, living, prometheus):
    """Destroy a machine, and watch the repair through Prometheus alone."""
    victim.destroy()
    living.remove(victim)
    prometheus.wait_until_firing("AtollCopiesMissing", "AtollNodeSilent")
    at_rest = f"(atoll_devices_out == {5 - len(living)}) and atoll_rings_changing == 0"
    wait_for(lambda: len(prometheus.query(at_rest)) == len(living), PATIENCE_S)
    prometheus.wait_until_clear(*SHORT)


def test_two_of_five_machines_are_destroyed(tmp_path):
    with hosts(tmp_path / "data", 5, ["3", f"{COLD}=ec:2+1"]) as nodes:
        start(nodes, *SCRAPED, *DELAY, "--set", "storage.replication_interval_s=5")
        leader, *_, survivor = nodes
        login, coded = log_in(survivor), [os.urandom(300_000) for _ in range(20)]
        with SwiftClient(survivor, login) as client:
            assert client.put("/coded", X_Storage_Policy=COLD).status == 201
            for number, body in enumerate(coded):
                assert client.put(f"/coded/{number}", body).status == 201
        checker, orphan = S3Checker(nodes), new_volume(leader, "orphan")

        with (
            watching(nodes, tmp_path / "prometheus") as prometheus,
            checker.running() as more_objects,
            writing_guest(new_volume(survivor, "guest")) as more_blocks,
        ):
            prometheus.wait_until_clear(*SHORT)
            qemu_io(orphan, "write -D 7 0 40M", "write -P 8 40M 4k")
            destroy_and_wait(leader, checker.nodes, prometheus)
            more_objects()
            more_blocks()
            second = next(  # has a copy of the guest's latest writes
                node
                for node in checker.nodes[:-1]
                if any("guest" in path.name for path in open_segments(node))
            )
            destroy_and_wait(second, checker.nodes, prometheus)
            assert prometheus.query('count_over_time(ALERTS{alertname="AtollDataLost"}[1h])') == []

        checker.check()
        with SwiftClient(survivor, login) as client:
            for number, body in enumerate(coded):
                assert client.get(f"/coded/{number}").body == body
        fsck = survivor.atoll("fsck", "--json", patience_s=PATIENCE_S)
        assert fsck.returncode == 0, fsck.stdout + fsck.stderr
        assert json.loads(fsck.stdout)["short"] == 0
        qemu_io(attach(survivor, "orphan", Mode.TAKE_OVER), "read -D 7 0 40M", "read -P 8 40M 4k")
        assert [node.surprises() for node in nodes] == [[]] * 5
