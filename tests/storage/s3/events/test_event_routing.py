"""Routing reads from other nodes, so it must not be sequential, and counts towards the lag."""

from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from storage.model.errors import UnavailableError
from storage.model.mutation import ClearEvents
from storage.s3.events.delivery import Delivery
from storage.s3.events.task import Task
from storage.sites.rule_duty import RuleDuty
from tests.storage.s3.events.events_steps import SETTINGS, left_events, rule
from tests.storage.s3.events.test_s3_event_delivery import listen
from tests.storage.s3.replication.replication_steps import SETTINGS as WITH_TARGETS
from tests.storage.s3.s3_harness import s3_api


class Router:
    """Takes `delays_s` for an object, by default a second, and fails for those in `failing`."""

    def __init__(self):
        self.delays_s, self.failing, self.routed, self.delivered = {}, set(), [], []

    async def route(self, event):
        self.routed.append(event.name)
        await trio.sleep(self.delays_s.get(event.name, 1))
        if event.name in self.failing:
            raise UnavailableError("1 of 3 replicas")
        return [Task("lane", partial(self._deliver, event.name))]

    async def _deliver(self, name, _holders):
        self.delivered.append(name)


@pytest.fixture
async def s3():
    async with s3_api(SETTINGS, devices=3, replicas=3) as api:
        yield api


@pytest.fixture
def router():
    return Router()


@pytest.fixture
def start(s3, tester, router, nursery):
    async def start(keys, missing=()):
        """Device 1 lacks the events whose numbers are in `missing`. The first key's is 2."""
        await listen(tester, rule(), bucket="other")  # so that an event's two numbers differ
        await tester.call("PutObject", Bucket="other", Key="first", Body=b"")
        await listen(tester, rule())
        for key in keys:
            await tester.call("PutObject", Bucket="photos", Key=key, Body=b"")
        replicas = {number: device.replica for number, device in s3.memory.devices.items()}
        for number, replica in replicas.items():
            await replica.commit([ClearEvents((1, *missing) if number == 1 else (1,))], 10)
        limits = {"age_s_max": 3600, "backlog_max": 1000}
        delivery = Delivery(s3.memory.world, replicas, [router.route], lambda *_: None, **limits)
        nursery.start_soon(delivery.run, 0.1)
        return delivery

    return start


def lag_of(s3, delivery, settings=WITH_TARGETS):
    epochs = SimpleNamespace(request=nullcontext)
    node = SimpleNamespace(store=s3.memory.store, secret=bytes(32), epochs=epochs)
    return RuleDuty(node, settings, lambda *_: None).lag(delivery.status())


async def test_events_are_routed_concurrently_and_keep_their_order(
    s3, router, start, autojump_clock
):
    keys = list("abcabcdefg" * 6)
    router.delays_s = {"a": 2, "c": 0}
    await start(keys)
    await trio.sleep(10)
    assert router.delivered == keys
    assert sorted(router.routed) == sorted(keys)
    assert left_events(s3) == 0


async def test_a_failure_delays_only_the_events_of_its_object(s3, router, start, autojump_clock):
    router.failing = {"a"}
    await start("abac")
    await trio.sleep(5)
    assert router.delivered == ["b", "c"]
    router.failing = set()
    await trio.sleep(5)
    assert router.delivered == ["b", "c", "a", "a"]
    assert left_events(s3) == 0


@pytest.mark.parametrize("objects", [1, 60])
async def test_an_outage_s_backlog_is_routed_concurrently(router, start, autojump_clock, objects):
    keys = [str(number % objects) for number in range(60)]
    router.failing = set(keys)
    await start(keys)
    await trio.sleep(100)
    router.failing = set()
    await trio.sleep(10)
    assert sorted(router.delivered) == sorted(keys)


async def test_an_event_on_several_devices_counts_once(s3, router, start, autojump_clock):
    router.failing = {"a"}
    delivery = await start("aa")
    await trio.sleep(10)
    assert lag_of(s3, delivery).backlog == 2
    router.failing = set()
    await trio.sleep(10)
    assert (router.delivered, left_events(s3)) == (["a", "a"], 0)


async def test_copies_that_arrive_in_an_outage_are_merged(tester, router, start, autojump_clock):
    router.failing = {"a"}
    await start("")
    for _ in range(60):
        await tester.call("PutObject", Bucket="photos", Key="a", Body=b"")
        await trio.sleep(2)
    router.failing = set()
    await trio.sleep(10)
    assert router.delivered == ["a"] * 60


async def test_a_delivered_event_s_copy_does_not_wait(s3, router, start, autojump_clock):
    """Otherwise it could wait until the delivery is forgotten, and be sent again."""
    route, ids = router.route, []

    async def fail_after_the_first(event):
        ids.append(event.id)
        await trio.sleep(0.1)
        if event.id != min(ids):
            raise UnavailableError("1 of 3 replicas")
        return await route(event)

    router.route = fail_after_the_first
    delivery = await start("aa")
    await trio.sleep(10)
    assert (router.delivered, lag_of(s3, delivery).backlog) == (["a"], 1)
    assert left_events(s3) == 3


@pytest.mark.parametrize("is_failing", [False, True])
async def test_the_lag_includes_unrouted_events(s3, router, start, autojump_clock, is_failing):
    router.delays_s, router.failing = ({}, {"a"}) if is_failing else ({"a": 500}, set())
    delivery = await start("aaa")
    await trio.sleep(400)
    lag = lag_of(s3, delivery)
    assert lag == ("rules", "a keeper's event queue", 3, pytest.approx(400, abs=5), "")
    assert lag_of(s3, delivery, SETTINGS) is None, "nothing is replicated without a target"
    router.failing = set()
    await trio.sleep(110)
    assert lag_of(s3, delivery) is None


@pytest.mark.parametrize("missing", [(), (2, 3)], ids=["new", "routed from another device"])
async def test_the_next_page_s_event_keeps_the_lag(s3, start, autojump_clock, monkeypatch, missing):
    monkeypatch.setattr("storage.s3.events.delivery.PAGE", 2)
    delivery = await start("abc", missing)
    delivery.clear = trio.sleep_forever  # a slow commit after the first page
    await trio.sleep(400)
    assert lag_of(s3, delivery).lag_s == pytest.approx(400, abs=5)
