"""Measures, expressions and searches that are extreme get a precise refusal, and harm nothing."""

import gc
import json
import math
import random
import threading
import time
from dataclasses import astuple

import pytest
import trio
from sqlalchemy import insert, select, update

from atoll.failures import TooManyError
from atoll.json_input import parse_json
from atoll.sql.transaction import SYSTEM, Caller
from metering import model
from metering.api.alarms import AlarmBody
from metering.measures.budget import Budget
from metering.measures.expressions import Grid, evaluate, parse, references_of
from metering.service import alarms, policies, rollups
from metering.service import search as searching
from metering.service.alarm_rules import check_rule
from metering.service.alarm_targets import Targets
from tests.fuzzing import fuzz
from tests.metering.ledger_in_memory import Ledger, Machine
from tests.storage.wrong_clocks import add_peer_to_cloud

pytestmark = pytest.mark.slow

NOW_S = int(time.time())


@pytest.fixture
def admin(cloud):
    return cloud.admin_of("metering")


async def new_metric(admin, measures=(), policy="high"):
    made = await admin.do("POST", "/v1/metric", {"archive_policy_name": policy}, 201)
    path = f"/v1/metric/{made.json['id']}/measures"
    posted = [{"timestamp": at_s, "value": value} for at_s, value in measures]
    await admin.do("POST", path, posted, 202)
    return made.json["id"], path


async def refusal(admin, path, body, method="POST"):
    answer = await admin.ask(method, path, body)
    assert answer.status in (400, 413), answer
    return answer.json["error_message"]["faultstring"]


async def values(admin, path, query="granularity=1"):
    return [value for _, _, value in await admin.get(f"{path}?{query}")]


async def test_a_measure_in_the_future_erases_nothing(admin):
    _, path = await new_metric(admin, [(NOW_S - 60, 1), (NOW_S + 7200, 3)])
    await admin.do("POST", path, [{"timestamp": NOW_S - 30, "value": 2}], 202)
    assert await values(admin, path) == [1, 2, 3]
    for timestamp, words in (("2999-01-01", "24 hours"), ("-8000 years", "1970")):
        assert words in await refusal(admin, path, [{"timestamp": timestamp, "value": 4}])
    assert await values(admin, path) == [1, 2, 3]


async def test_extremes_that_an_older_version_stored_are_harmless(cloud, admin):
    _, path = await new_metric(admin, [(NOW_S - 60, 1)])

    def store(tx):
        row = tx.row(select(model.rollups).where(model.rollups.c.granularity_s == 1))
        tx.connection.execute(insert(model.rollups).values(row | {"begin_s": 280 * 10**9}))
        huge = {"total": math.inf, "low": 1e308, "high": 1e308}
        tx.connection.execute(update(model.rollups).values(huge))

    await cloud.apps["metering"].state.write(SYSTEM, store)
    posted = [{"timestamp": NOW_S - ago_s, "value": 2} for ago_s in (60, 30)]
    await admin.do("POST", path, posted, 202)
    assert await values(admin, path, "granularity=1&aggregation=sum") == [2]


async def test_no_value_overflows(admin):
    metric, path = await new_metric(admin, [(NOW_S, 1e140), (NOW_S, -1e140), (NOW_S - 1, 1e140)])
    assert "1e+140" in await refusal(admin, path, [{"value": 1e308}])
    assert await values(admin, path, "granularity=1&aggregation=std") == [
        pytest.approx(2**0.5 * 1e140)
    ]
    for method in ("sum", "mean", "std", "median"):
        for factor in ("1.7e168", "1e300"):
            operations = f"(rolling {method} 2 (* {factor} (metric {metric} max)))"
            answer = await admin.do("POST", "/v1/aggregates", {"operations": operations}, 200)
            assert b"Infinity" not in answer.body


async def test_limits_are_named(admin, monkeypatch):
    metric, path = await new_metric(admin, [(NOW_S - n, n) for n in range(3500)])
    series = f"(metric {metric} mean)"
    for operations, words in (
        (f"(rolling std 1000 {series})", "2000000 steps"),
        (f"(metric {f'({metric} mean)' * 100})", "250000 points"),
        ("(abs " * 40 + series + ")" * 40, "32 levels"),
        (f"(+ {'1 ' * 30_000})", "20000 tokens"),
    ):
        assert words in await refusal(admin, "/v1/aggregates", {"operations": operations})
    many = {"or": [{"in": {"id": list(map(str, range(200)))}}] * 6}
    assert "1000 comparisons" in await refusal(admin, "/v1/search/resource/generic", many)
    deep = b'{"not":' * 70 + b"{}" + b"}" * 70
    for route in ("/v1/search/resource/generic", "/v1/resource/generic"):
        assert "64 levels" in await refusal(admin, route, deep)
    monkeypatch.setattr("metering.measures.budget.POINTS_MAX", 3000)
    assert "3000 points" in await refusal(admin, path, None, "GET")
    assert len(await values(admin, path, f"granularity=1&start={NOW_S - 99}")) == 100


async def test_measures_that_real_clients_send_are_accepted(admin):
    """The epoch, local time in UTC+14 without a zone, and a 64-bit counter."""
    local = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(NOW_S + 14 * 3600))
    _, path = await new_metric(admin, [("1970-01-01T00:00:00", "1.5"), (local, 2**64 - 1)])
    assert await values(admin, path) == [1.5, 2.0**64]


def test_posted_measures_that_expire_at_once_are_not_stored():
    generator, kept, now_s = random.Random(1), {1: 30, 60: 5}, 900
    samples = [(generator.randrange(1000) * 1000, generator.random()) for _ in range(2000)]
    weighted = [rollups.Measure("m", *sample) for sample in samples]
    reference = rollups.gather(weighted, {"m": list(kept)})
    newest_s = {
        length_s: max(key[2] for key in reference if key[1] == length_s and key[2] <= now_s)
        for length_s in kept
    }
    assert {key: astuple(one) for key, one in rollups.gather_posted("m", samples, kept, now_s)} == {
        key: pytest.approx(astuple(one))
        for key, one in reference.items()
        if key[2] > newest_s[key[1]] - key[1] * kept[key[1]]
    }


async def test_projects_take_turns_at_queries(cloud, monkeypatch):
    metering, started, release = cloud.apps["metering"].state, [], threading.Event()

    def block(tx):
        started.append(tx.caller.project_id)
        assert release.wait(30)

    async def start(nursery, project_id, count):
        nursery.start_soon(metering.query, Caller(project_id=project_id), block)
        with trio.fail_after(30):
            while len(started) < count:
                await trio.sleep(0.001)

    async def assert_no_turn(project_id):
        with monkeypatch.context() as patch:
            patch.setattr("metering.facade.QUERY_WAIT_S", 0.02)
            with pytest.raises(TooManyError, match="fewer at once"):
                await metering.query(Caller(project_id=project_id), started.append)

    async with trio.open_nursery() as nursery:
        try:
            await start(nursery, "a", 1)
            await assert_no_turn("a")
            await start(nursery, "b", 2)
            await assert_no_turn("c")
        finally:
            release.set()
    await metering.query(Caller(project_id="c"), block)
    assert started == ["a", "b", "c"]


async def test_a_resource_type_cannot_grow_beyond_its_limit(admin):
    attribute = {"type": "bool", "required": False}
    body = {"name": "wide", "attributes": {f"a{n}": attribute for n in range(64)}}
    await admin.do("POST", "/v1/resource_type", body, 201)
    patch = [{"op": "add", "path": "/attributes/more", "value": attribute}]
    assert "64 attributes" in await refusal(admin, "/v1/resource_type/wide", patch, "PATCH")


async def test_a_metric_cannot_take_the_name_of_another(admin):
    metric, _ = await new_metric(admin)
    await admin.do("POST", "/v1/resource/generic", {"id": "box", "metrics": {"heat": {}}}, 201)
    await admin.do("PATCH", "/v1/resource/generic/box", {"metrics": {"heat": metric}}, 409)


def test_the_history_of_deleted_alarms_expires():
    rule = {"metrics": ["a"], "threshold": 1, "aggregation_method": "mean"}
    type_ = "gnocchi_aggregation_by_metrics_threshold"
    fields = AlarmBody(name="hot", type=type_, **{f"{type_}_rule": rule}).attributes()
    with Ledger(Machine()).transaction() as tx:
        kept, deleted = (alarms.create(tx, fields, Targets())["id"] for _ in range(2))
        alarms.remove(tx, deleted)
        assert alarms.drop_old_history(tx, tx.now_ms) == 0
        assert alarms.drop_old_history(tx, tx.now_ms + 1) == 2
        assert [row["alarm_id"] for row in tx.where(model.alarm_changes)] == [kept]


@pytest.fixture
def small_heap():
    """Keep the collector from walking the objects of all other tests."""
    gc.freeze()


@pytest.mark.parametrize("is_accepted", [False, pytest.param(True, marks=pytest.mark.long)])
@pytest.mark.timing
async def test_tokens_are_issued_during_expensive_requests(cloud, admin, small_heap, is_accepted):
    metric, path = await new_metric(admin, [(NOW_S - n, n) for n in range(3500)])
    series = f"(metric {metric} mean)"
    if is_accepted:
        requests = [
            ("/v1/aggregates", {"operations": f"(rolling std 600 {series})"}, 200),
            ("/v1/aggregates", {"operations": f"(metric {f'({metric} mean)' * 60})"}, 200),
            (path, [{"timestamp": NOW_S - n, "value": 1.5} for n in range(100_000)], 202),
        ]
    else:
        requests = [
            ("/v1/aggregates", {"operations": f"(rolling std 1000 {series})"}, 400),
            ("/v1/aggregates", {"operations": "(abs 1)" + " " * 100_000}, 400),
            (path, [{}] * 150_000, 400),
            (path, b"[" * 8_000_000, 413),
        ]
    encoded = [
        (path, body if isinstance(body, bytes) else json.dumps(body).encode(), status)
        for path, body, status in requests
    ]
    scope, waits_s = {"project": {"name": "admin", "domain": {"id": "default"}}}, []

    async def log_in():
        # The process's CPU time, so that other load on the machine does not count.
        while True:
            started_s = time.process_time()
            await cloud.person("admin", cloud.passwords.admin, scope)
            waits_s.append(time.process_time() - started_s)
            await trio.sleep(0.03)  # logging in without a pause would starve the request

    async with trio.open_nursery() as nursery:
        nursery.start_soon(log_in)
        async with trio.open_nursery() as together:
            for _ in range(6):
                together.start_soon(admin.do, "POST", *requests[0])
        for path, body, status in encoded:
            assert (await admin.ask("POST", path, body)).status == status
        await cloud.person("admin", cloud.passwords.admin, scope)  # the last one has ended too
        nursery.cancel_scope.cancel()
    assert max(waits_s) <= 0.2


def test_fuzzed_expressions():
    rows = [[float(n), 1e140 * (-1) ** n] for n in range(20)]
    grid = Grid([("a", "mean"), ("b", "mean")], range(0, 1200, 60), rows, 60)

    def compute(text):
        tree = parse(parse_json(text) if text.startswith("[") else text)
        columns = {one: [0, 1] for one in references_of(tree)}
        evaluate(tree, grid, columns, Budget())

    samples = [
        "(aggregate sum (* 100 (/ (metric (a mean)) (rolling std 3 (metric b mean)))))",
        "(resample median '2 min' (ceil (** (rateofchange (metric a mean)) 2)))",
        '["aggregate", "mean", ["rolling", "sum", 2, ["+", 1, ["metric", "a", "mean"]]]]',
    ]
    fuzz(compute, samples, count=1000)


def test_fuzzed_searches():
    ledger = Ledger(Machine())

    def search(text):
        with ledger.transaction() as tx:
            wanted = searching.condition(tx, parse_json(text) if text.startswith("{") else text)
            tx.rows(select(model.resources).where(wanted))

    samples = [
        'size > 1.5 and not (name like "w%" or id in [a, 7]) and started_at < "-2 hours"',
        '{"and": [{"<": {"size": 3}}, {"not": {"in": {"type": ["a", true]}}}]}',
    ]
    fuzz(search, samples, count=600)


def test_fuzzed_alarm_rules():
    rule = {"type": "gnocchi_aggregation_by_metrics_threshold", "metrics": ["a"], "threshold": 1}
    rule |= {"aggregation_method": "mean", "granularity": 60}
    sample = json.dumps({"or": [{"and": [rule]}, rule]})
    fuzz(lambda text: check_rule("composite", parse_json(text)), [sample])


async def test_one_fast_clock_expires_no_measures(cloud, admin, monkeypatch):
    state = cloud.apps["metering"].state
    _, path = await new_metric(admin, [(NOW_S, 1)], policies.USAGE)
    add_peer_to_cloud(state._context.store, cloud.clock, monkeypatch)
    cloud.clock.ahead_s = 20 * 365 * 86_400
    await state.clean()
    cloud.clock.ahead_s = 0
    assert await admin.get(path)
