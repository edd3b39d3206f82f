"""Health names a device or link that is slower than its peers, and nothing else."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from storage.device.timing import DiskTimer
from storage.fleet.slow_parts import slow_findings
from storage.model.latency import Meter, PacketLoss, shortest_round_trip_s
from tests.storage.fleet.fleet_samples import address, first_rings

NODES = range(4)
DEVICES = first_rings(len(NODES)).devices
ONE_SLOW = (0.002, 0.002, 0.3, 0.002)
ONE_FAR = (0, 0, 0, 0.12)


def findings(
    commit_s=(0.002,) * 4,
    far_s=(0,) * 4,
    classes="ssss",
    disks="abcd",
    zones=NODES,
    distant=(),
    count=50,
    lost=(0,) * 4,
    sent=100,
):
    def report(n):
        disk = {"device": n, "total_bytes": 1, "file_system": disks[n]}
        links = {address(m): 0.0003 + max(far_s[n], far_s[m]) for m in NODES if m != n}
        packets = {address(m): [sent, max(lost[n], lost[m])] for m in NODES if m != n}
        roles = {
            "disk": disk
            | {"measures": {"disk_times": [[n, "commit", count, count * commit_s[n]]]}},
            "worker": {"measures": {"round_trips": links, "packets": packets}},
            "keeper": {"measures": {"distant_zones": distant}} if n else {},
        }
        return {"roles": [{"role": k, "phase": "running", "status": v} for k, v in roles.items()]}

    devices = {n: replace(DEVICES[n], zone=zones[n], meta=f"class={classes[n]}") for n in NODES}
    reports = {address(n): report(n) for n in NODES} | {"silent": None}
    return slow_findings(SimpleNamespace(devices=devices), reports)


def test_a_slow_device_is_named():
    sentence = "device 2 is slow: a commit takes 300 ms, and 2.0 ms on similar devices"
    assert findings(commit_s=ONE_SLOW) == [("device_slow", sentence)]


@pytest.mark.parametrize("zones", [NODES, (1, 1, 1, 1), (1, 1, 2, 2)])
def test_the_links_of_a_far_node_are_named_and_its_device_is_not(zones):
    found = findings(far_s=ONE_FAR, zones=zones)
    assert [check for check, _ in found] == ["link_slow"] * 3
    assert all(f"{address(3)} is slow: a round trip takes 120 ms" in one for _, one in found)


@pytest.mark.parametrize(
    "situation",
    [
        pytest.param({"commit_s": (0.2, 0.3, 0.5, 0.2), "far_s": (0.05,) * 4}, id="uniform load"),
        pytest.param({"commit_s": ONE_SLOW, "classes": "sshs"}, id="a hard disk beside SSDs"),
        pytest.param({"commit_s": ONE_SLOW, "disks": "aaaa"}, id="one file system"),
        pytest.param({"commit_s": ONE_SLOW, "count": 1}, id="a hiccup"),
        pytest.param({"lost": (3, 3, 4, 6)}, id="uniform loss"),
        pytest.param({"lost": (0, 0, 0, 2), "sent": 20}, id="a few lost packets"),
        pytest.param({"lost": (0, 0, 0, 50), "sent": 10_000}, id="slight loss"),
        pytest.param({"lost": (0, 0, 0, 5), "distant": [3]}, id="loss to a declared zone"),
        pytest.param({"far_s": ONE_FAR, "distant": [3]}, id="a declared zone"),
        pytest.param({"far_s": ONE_FAR, "zones": (1, 1, 1, 2)}, id="a second site"),
    ],
)
def test_no_false_alarm(situation):
    assert findings(**situation) == []


def test_an_operation_counts_while_it_runs_and_for_less_than_a_minute_afterwards():
    clock = SimpleNamespace(monotonic_s=lambda: 0.0)
    timer = DiskTimer(clock)

    def work():
        clock.monotonic_s = lambda: 5.0
        return timer.totals()

    assert timer.run(work) == timer.totals() == (1, 5.0)
    clock.monotonic_s = lambda: 60.0
    assert timer.totals() == (0, 0.0)


@pytest.mark.parametrize(
    ("latency_s", "probes_at_s", "reported_s"),
    [
        pytest.param(0.001, range(1), 0.001, id="fast"),
        pytest.param(0.1, range(10), None, id="a busy node that has just started"),
        pytest.param(0.1, (0, 35), None, id="too few probes"),
        pytest.param(0.1, range(0, 35, 7), 0.1, id="slow, and probed by an idle node"),
    ],
)
def test_a_long_round_trip_is_reported_only_if_it_lasts(latency_s, probes_at_s, reported_s):
    link = Meter()
    for now_s in probes_at_s:
        link.record(now_s - latency_s, now_s)
    assert shortest_round_trip_s(link, now_s) == reported_s


def test_the_links_of_a_node_that_loses_packets_are_named():
    ending = f"{address(3)} is slow: 5.0% of packets are lost, and 0.0% between other nodes"
    assert [one.endswith(ending) for _, one in findings(lost=(0, 0, 0, 5))] == [True] * 3


def test_loss_counts_for_less_than_a_minute_and_only_on_one_connection():
    loss = PacketLoss()
    for now_s in range(100):
        loss.record(10 * now_s, min(now_s, 50), now_s)
        if now_s == 30:
            assert loss.recent(now_s) == (300, 30)
    assert loss.recent(100) == (380, 0)
    loss.record(3, 0, 100)
    loss.record(9, 1, 101)
    assert loss.recent(101) == (6, 1)
