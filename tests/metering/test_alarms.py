"""Alarms: judged by the latest values, and heard by whom they call."""

import json
from collections import Counter
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.failures import InvalidError
from metering.declaration import SERVICE
from metering.service.alarm_rules import ALARM, OK, UNKNOWN, OfMetrics, check_rule, join, next_state
from tests.identity.identity_cloud import IdentityCloud, Person, open_cloud

FIELDS = {"aggregation_method": "mean", "comparison_operator": "gt", "threshold": 5}
TYPE = "gnocchi_resources_threshold"


def test_an_alarm_needs_all_its_periods() -> None:
    rule = OfMetrics(metrics=["a"], evaluation_periods=3, **FIELDS)  # type: ignore[arg-type]
    assert next_state(rule, [9, 9], OK) == UNKNOWN
    assert next_state(rule, [1, 9, 9, 9], OK) == ALARM
    assert next_state(rule, [9, 9, 1], ALARM) == ALARM, "only some: it stays as it was"
    assert next_state(rule, [9, 9, 1], UNKNOWN) == OK
    assert next_state(rule, [1, 1, 1], ALARM) == OK


@pytest.mark.parametrize(
    ("states", "state"),
    [
        ((ALARM, OK, OK), ALARM),
        ((OK, ALARM, ALARM), ALARM),
        ((OK, ALARM, OK), OK),
        ((OK, ALARM, UNKNOWN), UNKNOWN),
        ((UNKNOWN, OK, UNKNOWN), UNKNOWN),
    ],
)
def test_rules_are_joined(states: tuple[str, ...], state: str) -> None:
    assert join({"or": [{}, {"and": [{}, {}]}]}, iter(states)) == state


def test_bad_rules_are_refused() -> None:
    leaf = {"type": "gnocchi_aggregation_by_metrics_threshold", "metrics": ["a"], **FIELDS}
    assert check_rule("composite", {"or": [leaf]})["or"][0]["granularity"] == 60
    for type_, rule, words in (
        ("event", {}, "'event' is not supported"),
        (TYPE, {"metric": "a", **FIELDS}, "field required"),
        ("composite", {"or": [leaf], "and": [leaf]}, "a list of rules"),
        ("composite", {"or": [leaf] * 33}, "at most 32"),
        ("composite", [], "joined by"),
    ):
        with pytest.raises(InvalidError, match=words):
            check_rule(type_, rule)


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[IdentityCloud]:
    settings = {"metering.alarm_hosts": ["127.0.0.1"]}
    async with open_cloud(tmp_path, settings, metering=SERVICE) as cloud:
        yield cloud


class Listener:
    """Whom alarms call: a server of this test, which refuses the first call."""

    def __init__(self) -> None:
        self.calls: list[Any] = []

    async def answer(self, stream: trio.SocketStream) -> None:
        data = b""
        while b"\r\n\r\n" not in data or not data.endswith(b"}}"):
            data += await stream.receive_some()
        self.calls.append(json.loads(data.partition(b"\r\n\r\n")[2]))
        status = b"503 Busy" if len(self.calls) == 1 else b"200 OK"
        await stream.send_all(b"HTTP/1.1 " + status + b"\r\nContent-Length: 0\r\n\r\n")


async def make(person: Person, path: str, told: Any) -> Any:
    answer = await person.ask("POST", path, told)
    assert answer.status == 201, answer
    return answer.json


@pytest.mark.slow
async def test_an_alarm_goes_off_and_calls(cloud: IdentityCloud) -> None:
    admin, metering = cloud.admin_of("metering"), cloud.apps["metering"].state
    listener = Listener()
    async with trio.open_nursery() as nursery:
        serve = partial(trio.serve_tcp, listener.answer, 0, host="127.0.0.1")
        listeners = await nursery.start(serve)
        url = f"http://127.0.0.1:{listeners[0].socket.getsockname()[1]}/hook?a=b"
        resource = await make(
            admin,
            "/v1/resource/generic",
            {"id": "rack", "metrics": {"heat": {"archive_policy_name": "medium"}}},
        )
        rule = {"metric": "heat", "resource_id": "rack", "resource_type": "generic", **FIELDS}
        told = {"name": "hot", "type": TYPE, f"{TYPE}_rule": rule, "alarm_actions": [url, "log:"]}
        alarm = await make(admin, "/v2/alarms", told)
        path = f"/v2/alarms/{alarm['alarm_id']}"
        await metering.evaluate_alarms()
        assert await admin.get(f"{path}/state") == "insufficient data"

        measures = f"/v1/metric/{resource['metrics']['heat']}/measures"
        await admin.do("POST", measures, [{"value": 9}], 202)
        assert (await metering.evaluate_alarms())["calls_answered"] == 0
        assert (await admin.get(path))["state"] == "alarm"
        cloud.clock.ahead_s += 61
        await admin.do("POST", measures, [{"value": 9}], 202)
        assert (await metering.evaluate_alarms())["calls_answered"] == 1
        nursery.cancel_scope.cancel()
    assert listener.calls[0] == listener.calls[1]
    heard = {name: listener.calls[0][name] for name in ("alarm_name", "previous", "current")}
    assert heard == {"alarm_name": "hot", "previous": "insufficient data", "current": "alarm"}
    changes = [one["type"] for one in await admin.get(f"{path}/history?sort=timestamp:asc")]
    assert changes == ["creation", "state transition"]


@pytest.mark.slow
async def test_alarms_call_nobody_else(cloud: IdentityCloud) -> None:
    admin = cloud.admin_of("metering")
    rule = {"metrics": ["a"], **FIELDS}
    kind = "gnocchi_aggregation_by_metrics_threshold"
    told = {"name": "x", "type": kind, f"{kind}_rule": rule}
    for url in (
        "http://localhost/",
        "http://127.0.0.1@example.org/",
        "http://127.0.0.1.example.org/",
        "http://x@127.0.0.1/",
        "ftp://127.0.0.1/",
        "http://127.0.0.1/a b",
        "http://127.0.0.1:port/",
        "http://[/",
    ):
        answer = await admin.ask("POST", "/v2/alarms", {**told, "ok_actions": [url]})
        reason = answer.json["error_message"]["faultstring"]
        assert (answer.status, "metering.alarm_hosts" in reason) == (400, True), url
    assert await admin.get("/v2/alarms") == []


async def test_a_project_s_expensive_alarms_delay_only_its_own(cloud, monkeypatch):
    admin, metering = cloud.admin_of("metering"), cloud.apps["metering"].state
    kind = "gnocchi_aggregation_by_metrics_threshold"
    body = {"name": "x", "type": kind, f"{kind}_rule": {"metrics": ["a"], **FIELDS}}

    async def create(project_id, count):
        fields = {**body, "project_id": project_id}
        return {(await make(admin, "/v2/alarms", fields))["alarm_id"] for _ in range(count)}

    expensive, cheap, evaluated = await create("a", 3), await create("b", 2), []

    def evaluate(_tx, alarm_id):
        evaluated.append(alarm_id)
        cloud.clock.ahead_s += 30 if alarm_id in expensive else 0

    monkeypatch.setattr("metering.service.alarms.evaluate", evaluate)
    for _ in expensive:
        await metering.evaluate_alarms()
    assert Counter(evaluated) == {**dict.fromkeys(expensive, 1), **dict.fromkeys(cheap, 3)}


async def test_a_duplicate_metric_name_has_gnocchi_s_message(cloud):
    """The client chooses its exception class by this text."""
    admin = cloud.admin_of("metering")
    await make(admin, "/v1/resource/generic", {"id": "rack", "metrics": {"heat": {}}})
    answer = await admin.do("POST", "/v1/resource/generic/rack/metric", {"heat": {}}, 409)
    assert answer.json["description"] == "Named metric heat already exists"
