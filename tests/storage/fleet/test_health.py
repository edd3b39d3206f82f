"""Each condition gives its reason and severity, and a healthy cluster gives none."""

from collections import Counter
from dataclasses import replace

import pytest
import trio
from click.testing import CliRunner

from atoll.data_folder import DataFolder
from storage.administration.health_cli import health
from storage.fleet.health import (
    Severity,
    check_copies,
    check_failover,
    check_fleet,
    check_services,
    verdict,
)
from storage.fleet.status import fleet_status
from storage.ledger.copy_count import CopyCounts, OpenSegmentCounts
from storage.placement.rings_file import Stage
from tests.storage.fleet.fleet_samples import address, first_rings

OK, WARNING, CRITICAL = Severity
REPAIR = {"rebuilding": [], "down": [], "returned": [], "remaining_s": 9, "guard": "", "reason": ""}
NODE = {
    "name": "n1",
    "is_in_maintenance": False,
    "state": "up",
    "clock_ahead_s": 0.1,
    "troubles": [],
    "duties": {},
}
DEVICE = {
    "device": 0,
    "state": "up",
    "reason": "",
    "is_out": False,
    "is_full": False,
    "is_nearly_full": False,
    "available_bytes": 10,
    "total_bytes": 100,
}


def summary(reasons):
    reasons = list(reasons)
    return verdict(reasons), [one.check for one in reasons]


@pytest.mark.parametrize(
    ("node", "device", "severity", "checks"),
    [
        ({}, {}, OK, []),
        ({"duties": {"auditor": {"paused": False, "percent": 3}}}, {}, OK, []),
        ({"duties": {"auditor": {"paused": True}}}, {}, WARNING, ["paused"]),
        ({"state": "silent"}, {"state": "silent"}, WARNING, ["node_down", "device_down"]),
        ({"troubles": ["worker-0: starting"]}, {}, WARNING, ["node_trouble"]),
        ({"key_warning": "the token expires in 3 h"}, {}, WARNING, ["master_key_at_risk"]),
        ({"is_in_maintenance": True}, {}, WARNING, ["maintenance"]),
        ({"clock_ahead_s": -6}, {}, WARNING, ["clock"]),
        ({}, {"state": "filling"}, WARNING, ["device_filling"]),
        ({}, {"trash_restores": 1}, WARNING, ["trash_restored"]),
        ({}, {"is_nearly_full": True}, WARNING, ["device_nearly_full"]),
        ({}, {"is_nearly_full": True, "is_full": True}, CRITICAL, ["device_full"]),
    ],
)
def test_nodes_and_devices(node, device, severity, checks):
    fleet = {"nodes": [NODE | node], "devices": [DEVICE | device], "repair": REPAIR}
    assert summary(check_fleet(fleet, 5)) == (severity, checks)


@pytest.mark.parametrize(
    ("devices", "stage", "is_warned"),
    [(1, Stage.PROVING, True), (1, Stage.EMPTYING, False), (3, Stage.PROVING, False)],
)
def test_a_cluster_is_not_healthy_before_its_new_replicas_vote(devices, stage, is_warned):
    old, new = first_rings(devices), first_rings(4)
    current, other = (new, old) if stage is Stage.EMPTYING else (old, new)
    rings = replace(current, other=other.by_name, file=replace(current.file, stage=stage))
    fleet = fleet_status(rings, dict.fromkeys(map(address, range(4))), {})
    assert ("adding_replicas" in summary(check_fleet(fleet, 5))[1]) == is_warned


@pytest.mark.parametrize(
    ("repair", "message"),
    [
        ({"down": [3]}, "repair marks device 3 out in 9 s"),
        ({"returned": [3, 4]}, "repair takes devices 3, 4 back in 9 s"),
        ({"rebuilding": [3]}, "copies of device 3 (filling, 7 partitions short)"),
        ({"down": [3], "guard": "no_spare", "reason": "why"}, "held back by guard no_spare: why"),
    ],
)
def test_repair(repair, message):
    fleet = {"nodes": [], "devices": [], "rings": {"stage": "filling"}, "under_replicated": 7}
    (reason,) = check_fleet(fleet | {"repair": REPAIR | repair}, 5)
    assert message in reason.message


@pytest.mark.parametrize(
    ("counts", "severity", "checks"),
    [
        (CopyCounts(distances=Counter({1: 5})), OK, []),  # a cloud with one replica
        (CopyCounts(distances=Counter({0: 1})), CRITICAL, ["objects_lost"]),
        (CopyCounts(unreadable=1), CRITICAL, ["unreadable"]),
        (CopyCounts(open=OpenSegmentCounts(short={"default/a": 2})), WARNING, ["volume_short"]),
        (CopyCounts(open=OpenSegmentCounts(short={"default/a": 0})), CRITICAL, ["volume_lost"]),
        (CopyCounts(open=OpenSegmentCounts(unknown="no majority")), WARNING, ["volumes_unknown"]),
    ],
)
def test_copies(counts, severity, checks):
    assert summary(check_copies(counts)) == (severity, checks)


def test_services():
    duties = {
        "copies": {"failures": 3},
        "sagas": {"failures": 1},
        "volume.census": {"agents_down": 1},
        "compute.census": {"agents_down": 0},
    }
    roles = [{"role": "control", "status": {"duties": duties}}]
    assert summary(check_services(roles)) == (WARNING, ["duty_failing", "agent_down"])


def test_failover():
    def check(nodes=3, **changes):
        view = {"active": "one", "standbys": ["two"], "is_shared": False, "problem": "", **changes}
        return summary(check_failover([{"status": {"failover": view}}], nodes))

    assert check() == check(1, standbys=[]) == check(standbys=[], is_shared=True)
    assert check()[1] == []
    assert check(standbys=[]) == (WARNING, ["no_standby"])
    assert check(obstacle="it is too old") == (WARNING, ["not_standby"])
    assert check(active="", problem="no quorum") == (Severity.CRITICAL, ["services_down"])
    assert "not_standby" in check(active="", problem="one is dead", obstacle="it is too old")[1]


def test_a_cloud_that_cannot_be_examined_is_critical(tmp_path, monkeypatch):
    def run():
        result = CliRunner().invoke(health, ["--data", str(tmp_path)])
        return result.exit_code, result.stdout.splitlines()

    async def answer(*_):
        return {"roles": []}

    async def time_out(*_):
        raise ExceptionGroup("nursery", [trio.TooSlowError()])

    monkeypatch.setattr("storage.node.running.keep_quiet", lambda _: None)  # logs are global
    assert run() == (3, ["CRITICAL", f"  critical: no cloud is running in {tmp_path}"])

    monkeypatch.setattr("storage.fleet.status_query.look_at_fleet", time_out)
    monkeypatch.setattr("storage.node.running.find_node", DataFolder)
    monkeypatch.setattr("atoll.supervisor.answer.ask", answer)
    reason = "  critical: the cluster cannot be examined: the node does not answer"
    assert run() == (3, ["CRITICAL", reason])
