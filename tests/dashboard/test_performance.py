"""The history behind the operators' graphs, and the keys' last use."""

from types import SimpleNamespace

import pytest

from dashboard.admin.performance import Performance
from dashboard.admin.traffic import KEPT_S, TrafficHistory
from storage.auth.key_usage import RESOLUTION_S, KeyUsage
from storage.traffic import Traffic
from tests.identity.identity_cloud import accounts_of, engine_in_memory


@pytest.fixture
async def account():
    async with engine_in_memory() as engine:
        yield accounts_of(engine).service("test")


@pytest.fixture
def clock():
    clock = SimpleNamespace(now_s=6000)
    clock.wall_ns, clock.monotonic_s = lambda: int(clock.now_s * 10**9), lambda: clock.now_s
    return clock


async def test_each_request_counts_once_despite_outages_and_restarts(account, clock):
    workers, silent = {name: Traffic(name, 6000) for name in "ab"}, set()

    async def find_reports():
        statuses = {name: {"measures": {"traffic": one.report()}} for name, one in workers.items()}
        return {
            name: None if name in silent else {"roles": [{"phase": "running", "status": status}]}
            for name, status in {**statuses, "old": {}}.items()
        }

    performance = Performance(find_reports, account, clock)
    for minute in range(6):
        if minute == 3:
            workers["a"] = Traffic("a", clock.now_s)
        if minute == 4:
            await performance.save(0)
            performance = Performance(find_reports, account, clock)
        workers["a"].count(200, 600, 0, 0.002)
        workers["b"].count(503, 0, 60, 0.2)
        silent = {"b"} if minute == 1 else set()
        clock.now_s += 60
        await performance.sample()
        assert performance.missing == [*silent, "old"]
    idle, *periods = performance.history.periods(60, 7)
    assert (idle["requests_per_s"], idle["latency_p99_s"]) == (0, None)
    for period in periods:
        assert list(period.values())[1:6] == pytest.approx([2 / 60, 0, 1 / 60, 1, 10])
        assert 0.001 < period["latency_p50_s"] <= 0.0025 < 0.1 < period["latency_p99_s"] <= 0.25


def test_the_history_is_bounded():
    history, worker = TrafficHistory(), Traffic("a", 0)
    worker.count(200, 10**9, 0, 1)
    assert history.add(100 * KEPT_S, {"a": worker.report()})
    assert len(history.minutes) <= 1441
    assert not history.add(102 * KEPT_S, {})
    assert not history.minutes | history.workers


async def test_the_latest_use_in_any_process_is_kept(account, clock, monkeypatch):
    monkeypatch.setattr("storage.auth.key_usage.KEYS_MAX", 2)
    first, second = KeyUsage(account, clock), KeyUsage(account, clock)
    for usage, key, service in (
        (first, "gone", "s3"),
        (first, "a", "s3"),
        (second, "a", "ec2"),
        (second, "b", "s3"),
        (second, "b", "iam"),
    ):
        clock.now_s += 1
        usage.record("AUTH_x", key, service)
    clock.now_s += RESOLUTION_S
    await second.flush()
    await first.flush()
    assert await first.read("AUTH_x") == {"a": (6003, "ec2"), "b": (6004, "s3")}
    assert await first.read("AUTH_y") == {}
    second.record("AUTH_x", "b", "iam")
    await second.flush()
    assert (await first.read("AUTH_x"))["b"] == (clock.now_s, "iam")
