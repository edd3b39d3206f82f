"""The soak's verdicts fail what they should, and nothing else."""

import json
import math
import random
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.model_checker.model import Violation
from tests.soak import health
from tests.soak.growth import TOLERANCES, find_growth, has_slowed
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
    ],
    ids=["memory", "memory under bursts", "descriptors", "fast leak", "space"],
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
        ("memory", lambda s: 60 + s * (s % 20 > 0)),
    ],
    ids=["cache", "step", "drift", "grace period", "compaction", "bursts"],
)
def test_no_false_alarm(kind, value_at):
    assert first_alarm_s(kind, value_at) is None


def time_requests(quiet_ms, loaded_ms=(200,) * 3, loops_ms=(2,) * 3, rounds_s=(1200,) * 3):
    """Time requests in three rounds: under load, then without, but with bursts of other work."""
    from tests.soak.monitor import Monitor  # needs psutil, which only the long tests install

    monitor, now_s = Monitor(), 0.0
    monitor.now_s = lambda: now_s

    def wait(duration_ms):
        nonlocal now_s
        now_s += duration_ms / 1000

    def send(latencies_ms, loop_ms):
        for latency_ms in latencies_ms:
            monitor.record("machine", "fixed loop", loop_ms)
            monitor.timed("PUT", wait, latency_ms)

    for quiet, loaded, loop_ms, round_s in zip(
        quiet_ms, loaded_ms, loops_ms, rounds_s, strict=True
    ):
        wait(1000 * round_s)
        send([loaded] * 200, loop_ms)
        with monitor.judging_latency():
            send([quiet, loaded, loaded] * 10, loop_ms)
    monitor.check_latencies()
    monitor.check_overruns()
    return monitor.series


@pytest.mark.long
def test_latency_under_load_is_recorded_but_not_judged():
    series = time_requests((10, 19, 11), (30, 60, 120))
    assert [round(value) for _, value in series["latency"]["PUT"]] == [10, 19, 11]
    assert {round(value) for _, value in series["requests"]["PUT"]} == {10, 19, 11, 30, 60, 120}


@pytest.mark.long
@pytest.mark.parametrize(
    "quiet_ms", [(10, 15, 21), (10, 10, 21), (10, 21, 10), (20, 4, 12), (1, 1.5, 2.1)]
)
def test_a_latency_that_doubles_fails_the_run(quiet_ms):
    with pytest.raises(Violation, match="latency of PUT has grown"):
        time_requests(quiet_ms)


def test_a_rise_below_a_millisecond_is_harmless():
    assert not has_slowed((0.4, 0.9, 1.3))


@pytest.mark.long
def test_an_hour_without_a_verdict_on_latency_fails_the_run():
    time_requests([30] * 3, rounds_s=(2000, 500, 500))
    with pytest.raises(Violation, match="latency of PUT must span 1800 s"):
        time_requests([30] * 3, rounds_s=(2600, 500, 500))


@pytest.mark.long
def test_latency_is_judged_relative_to_the_speed_of_the_machine():
    time_requests((30, 45, 75), loops_ms=(2, 3, 5))
    with pytest.raises(Violation, match="latency of PUT has grown"):
        time_requests([30] * 3, loops_ms=(5, 3, 2))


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
