"""Measures, expressions and searches that are extreme get a precise refusal, and harm nothing."""

import gc
import json
import math
import time

import pytest
import trio
from sqlalchemy import insert, select, update

from atoll.json_input import parse_json
from atoll.sql.transaction import SYSTEM
from metering import model
from metering.measures.budget import Budget
from metering.measures.expressions import Grid, evaluate, parse, references_of
from metering.service import search as searching
from metering.service.alarm_rules import check_rule
from tests.fuzzing import fuzz
from tests.metering.ledger_in_memory import Ledger, Machine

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
    return answer.json["description"]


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


@pytest.fixture
def small_heap():
    """Keep the collector from walking the objects of all other tests."""
    gc.freeze()
    yield
    gc.unfreeze()


@pytest.mark.parametrize("is_accepted", [False, pytest.param(True, marks=pytest.mark.long)])
async def test_tokens_are_issued_during_expensive_requests(cloud, admin, small_heap, is_accepted):
    metric, path = await new_metric(admin, [(NOW_S - n, n) for n in range(3500)])
    series = f"(metric {metric} mean)"
    if is_accepted:
        requests = [
            ("/v1/aggregates", {"operations": f"(rolling std 600 {series})"}, 200),
            ("/v1/aggregates", {"operations": f"(metric {f'({metric} mean)' * 60})"}, 200),
            (path, [{"timestamp": NOW_S, "value": 1.5}] * 100_000, 202),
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
        with ledger.work() as tx:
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
