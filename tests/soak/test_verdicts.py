"""The soak's verdicts fail what they should, and nothing else."""

import json
import math
import random
import time
from functools import partial
from itertools import zip_longest
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.model_checker.model import Violation
from tests.soak import health
from tests.soak.growth import TOLERANCES, find_growth
from tests.soak.logs import check_line

NODE_DOWN = {"node_down": "node two is silent", "device_down": "device 1 is down (silent)"}


def first_alarm_s(kind, value_at):
    """Check an hour's series once a minute while it grows, as a run does."""
    chance = random.Random(0)
    samples = [(at_s, value_at(at_s) * chance.uniform(1, 1.02)) for at_s in range(0, 3600, 5)]
    ends = range(0, len(samples), 12)
    return next((5 * end for end in ends if find_growth(samples[:end], TOLERANCES[kind])), None)


@pytest.mark.parametrize(
    ("kind", "value_at", "deadline_s"),
    [
        ("memory", lambda s: 60 + s / 30, 3000),
        ("memory", lambda s: 60 + s / 30 + s % 100, 3000),
        ("descriptors", lambda s: 80 + s // 40, 2400),
        ("descriptors", lambda s: 80 + 10 * s, 120),
        ("space", lambda s: 72 + s / 500, 3000),
        ("latency", lambda s: 10 + s / 100, 3000),
        ("latency", lambda s: 1 + s / 1000, 3000),
    ],
    ids=["memory", "memory under bursts", "descriptors", "fast leak", "space", "latency", "1 ms"],
)
def test_growth_is_found(kind, value_at, deadline_s):
    assert first_alarm_s(kind, value_at) <= deadline_s


@pytest.mark.parametrize(
    ("kind", "value_at"),
    [
        ("memory", lambda s: 120 - 80 * math.exp(-s / 300)),
        ("memory", lambda s: 60 + 200 * (s > 1500)),
        ("descriptors", lambda s: 80 + s // 600),
        ("space", lambda s: 72 + min(s, 900) / 150),
        ("space", lambda s: 72 + s % 600 / 60),
        ("latency", lambda s: 10 + s * (s % 20 > 0)),
        ("latency", lambda s: 10 + 90 * (s > 2000)),
    ],
    ids=["cache", "step", "drift", "grace period", "compaction", "bursts", "busy machine"],
)
def test_no_false_alarm(kind, value_at):
    assert first_alarm_s(kind, value_at) is None


def time_requests(loaded_ms, quiet_ms, loops_ms=(), samples=12):
    """Time a request every five seconds: for nine minutes under load, then `samples` without."""
    from tests.soak.monitor import Monitor  # needs psutil, which only the long tests install

    monitor, now_s = Monitor(), 0.0
    monitor.now_s = lambda: now_s

    def request(latency_ms):
        nonlocal now_s
        now_s += latency_ms / 1000

    def send(count, latency_ms, loop_ms):
        for _ in range(count):
            monitor.record("machine", "fixed loop", loop_ms)
            monitor.timed("PUT", request, latency_ms)
            request(5000)

    for loaded, quiet, loop_ms in zip_longest(loaded_ms, quiet_ms, loops_ms, fillvalue=2):
        with monitor.phase("an event"):
            send(96, loaded, loop_ms)
        send(12, loaded, loop_ms)
        with monitor.judging_latency():
            send(samples, quiet, loop_ms)
    monitor.report_latencies()
    monitor.check_overruns()
    return monitor.series


@pytest.mark.long
def test_latency_under_load_is_recorded_but_not_judged():
    series = time_requests((30, 30, 60, 90, 120), (10, 11, 10, 11, 10))
    assert {round(value) for _, value in series["latency"]["PUT"]} == {10, 11}
    assert {round(value) for _, value in series["requests"]["PUT"]} == {10, 11, 30, 60, 90, 120}


@pytest.mark.long
def test_no_client_runs_while_the_latency_is_judged():
    from tests.soak.monitor import Monitor
    from tests.soak.soak import LATENCY_SAMPLES, Soak
    from tests.soak.tasks import Tasks

    monitor = Monitor()
    monitor.measure_speed()
    with Tasks() as tasks:
        soak = Soak(Mock(), tasks, monitor, Path("unused"), 1)
        tasks.start("client bucket", partial(monitor.timed, "other", time.sleep, 0.001), 0.001)
        soak.start_timed_client("probe", partial(monitor.timed, "PUT", time.sleep, 0.001), 0.001)
        soak.measure_latency()
    counts = {name: len(samples) for name, samples in monitor.series["latency"].items()}
    assert counts == {"PUT": LATENCY_SAMPLES}


@pytest.mark.long
def test_growing_latency_fails_the_run():
    with pytest.raises(Violation, match="latency of PUT kept growing"):
        time_requests([200] * 5, (30, 60, 90, 120, 150))


@pytest.mark.long
def test_the_last_samples_of_a_latency_are_judged():
    with pytest.raises(Violation, match="latency of PUT kept growing"):
        time_requests([200] * 6, (10, 10, 10, 20, 40, 80), samples=4)


@pytest.mark.long
def test_an_hour_without_a_verdict_on_latency_fails_the_run():
    time_requests([200] * 6, [30] * 6, samples=2)
    with pytest.raises(Violation, match="latency of PUT has too few samples"):
        time_requests([200] * 7, [30] * 7, samples=2)


@pytest.mark.long
def test_latency_is_judged_relative_to_the_speed_of_the_machine():
    time_requests([200] * 5, (30, 30, 45, 60, 75), (2, 2, 3, 4, 5))
    with pytest.raises(Violation, match="latency of PUT kept growing"):
        time_requests([200] * 5, [30] * 5, (5, 5, 3.4, 2.5, 2))


@pytest.mark.long
def test_an_overrun_fails_the_run_at_its_end():
    from tests.soak.monitor import Monitor

    monitor, now_s = Monitor(), 0
    monitor.now_s = lambda: now_s
    for duration_s in (600, 601, 5):
        with monitor.limited("a ring change", 600):
            now_s += duration_s
    with pytest.raises(Violation, match=r"^a ring change took 601 s, more than 600 s$"):
        monitor.check_overruns()


def warnings(*checks):
    reasons = [{"check": check, "message": check} for check in checks]
    return Mock(stdout=json.dumps({"verdict": "warning", "reasons": reasons}), stderr="")


def soak_with_warnings(monkeypatch, *checks):
    from tests.soak import soak

    monkeypatch.setattr(soak, "HEALTH_DEADLINE_S", 0)
    monkeypatch.setattr(soak.time, "sleep", lambda _: None)
    run = soak.Soak(Mock(tight_devices=list), Mock(), Mock(), Path("unused"), 1)
    run.survivor = Mock(atoll=Mock(return_value=warnings(*checks)))
    return run


@pytest.mark.long
def test_late_background_work_is_an_overrun(monkeypatch):
    run = soak_with_warnings(monkeypatch, "audit_overdue", "replication_lag")
    for _ in range(2):
        run.expect_health(health.HEALTHY)
    run.monitor.add_overrun.assert_called_once()


@pytest.mark.long
def test_a_brief_warning_during_late_background_work_is_an_overrun(monkeypatch):
    run = soak_with_warnings(monkeypatch)
    monkeypatch.setattr("tests.soak.soak.HEALTH_DEADLINE_S", 240)
    clock = Mock(monotonic=Mock(side_effect=[0, 200, 400]))
    monkeypatch.setattr("tests.model_checker.client.time", clock)
    late = "replication_lag"
    run.survivor.atoll.side_effect = [warnings(late), warnings(late, "copies_missing")]
    run.expect_health(health.HEALTHY)
    assert "copies_missing" in run.monitor.add_overrun.call_args.args[0]


@pytest.mark.long
def test_another_contradiction_ends_the_run(monkeypatch):
    run = soak_with_warnings(monkeypatch, "audit_overdue", "copies_missing")
    with pytest.raises(Violation, match="copies_missing"):
        run.expect_health(health.HEALTHY)


def contradictions(state, verdict, reasons):
    listed = [{"check": check, "message": message} for check, message in reasons.items()]
    return health.contradictions(state, {"verdict": verdict, "reasons": listed})


@pytest.mark.parametrize(
    ("state", "verdict", "reasons", "count"),
    [
        (health.HEALTHY, "ok", {}, 0),
        (health.HEALTHY, "warning", {"device_slow": "device 3 is slow"}, 0),
        (health.HEALTHY, "warning", {"copies_missing": "1"}, 1),
        (health.HEALTHY, "warning", NODE_DOWN, 2),
        (health.node_down("two", 1), "critical", NODE_DOWN | {"last_copy": "7"}, 0),
        (health.node_down("two", 1), "ok", {}, 2),
        (health.device_down(1), "warning", NODE_DOWN, 1),
        (health.device_down(1), "warning", {"device_down": "device 10 is down"}, 2),
        (health.device_slow(1), "warning", {"device_slow": "device 3 is slow"}, 1),
    ],
)
def test_health_must_name_the_injected_fault_and_no_other(state, verdict, reasons, count):
    assert len(contradictions(state, verdict, reasons)) == count


@pytest.mark.parametrize(
    ("state", "verdict", "reasons"),
    [
        (health.node_down("two", 1), "critical", NODE_DOWN | {"objects_lost": "1"}),
        (health.node_down("two", 1), "ok", NODE_DOWN),
        (health.device_full(1), "warning", {"device_full": "device 1 is full"}),
    ],
)
def test_a_loss_or_a_wrong_severity_fails_at_once(state, verdict, reasons):
    with pytest.raises(Violation):
        contradictions(state, verdict, reasons)


@pytest.mark.parametrize(
    ("event", "is_excused_by_a_pulled_disk"),
    [
        ({"event": "failed", "exception": "Traceback\nKeyError: 1"}, False),
        ({"event": "failed", "exception": "Traceback\nDiskError: sync /d0: gone"}, True),
        ({"event": "died", "name": "worker-0", "reason": "ended by SIGSEGV"}, False),
        ({"event": "died", "name": "disk-0", "reason": "exited with 1"}, True),
    ],
)
def test_tracebacks_and_crashes_fail(event, is_excused_by_a_pulled_disk):
    line = json.dumps(event).encode()
    for pulled in ("", "/d0"):
        if pulled and is_excused_by_a_pulled_disk:
            assert check_line("log", line, pulled) == event["event"]
        else:
            with pytest.raises(Violation):
                check_line("log", line, pulled)


def test_output_beside_the_log_fails():
    with pytest.raises(Violation, match="Fatal Python error"):
        check_line("log", b"Fatal Python error: Segmentation fault\n", "")
