"""Watches of buckets, with a keeper for each replica as in a cluster."""

import json
from unittest.mock import Mock

import pytest
import trio
from botocore.auth import SigV4Auth

from atoll.features import FixedFeatures
from storage.model.event import has_listeners
from storage.model.features import WATCHES
from storage.model.listing import Query
from storage.model.reserved import EVENT_FEED, SYSTEM_ACCOUNT
from storage.processes.doors import Doors
from storage.s3.events import watches
from storage.s3.events.delivery import Delivery
from storage.s3.events.feed import LEASE_S, RETENTION_S, Feed
from tests.storage.s3.iam.iam_harness import advance, iam_of, make_user, policy
from tests.storage.s3.s3_harness import s3_api

EVENTS = "events=s3%3AObjectCreated%3A%2A&events=s3%3AObjectRemoved%3A%2A"


@pytest.fixture
async def s3():
    async with s3_api(devices=3, replicas=3) as api, trio.open_nursery() as nursery:
        memory, limits = api.memory, {"age_s_max": 3600, "backlog_max": 100}
        for number, device in memory.devices.items():
            routers = [Feed(memory.store).route]
            delivery = Delivery(
                memory.world, {number: device.replica}, routers, lambda *_: None, **limits
            )
            nursery.start_soon(delivery.run, 0.5 + number / 7)
        for name in ("photos", "other"):
            await api.clients["test:tester"].call("CreateBucket", Bucket=name)
        yield api
        nursery.cancel_scope.cancel()


async def watch(client, path, query, events):
    answer = await client.request("GET", path, query)
    for line in answer.body.splitlines():
        for record in json.loads(line)["Records"] or ():
            events.append((record["eventName"], record["s3"]["object"]["key"]))


async def test_watchers_get_each_event_once_and_leave_no_cost(s3, autojump_clock):
    root, filtered, everything = s3.clients["test:tester"], [], []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch, root, "/photos", f"{EVENTS}&suffix=.jpg", filtered)
        nursery.start_soon(watch, root, "/", EVENTS, everything)
        await trio.sleep(1)
        for path in ("/photos/a%20b.jpg", "/photos/c.txt", "/other/d.jpg"):
            await root.request("PUT", path)
        await root.request("DELETE", "/photos/a%20b.jpg")
        await trio.sleep(2)
        s3.app.services.stopping.set()
    assert filtered == [("s3:ObjectCreated:Put", "a b.jpg"), ("s3:ObjectRemoved:Delete", "a b.jpg")]
    assert [key for _, key in everything] == ["a b.jpg", "c.txt", "d.jpg", "a b.jpg"]
    advance(s3, LEASE_S)
    await root.request("PUT", "/photos/later")
    await trio.sleep(2)
    feed = await s3.memory.store.container(SYSTEM_ACCOUNT, EVENT_FEED)
    entry, *_ = await s3.memory.store.list_objects(feed, Query(1))
    advance(s3, RETENTION_S)
    assert await s3.memory.store.object(feed, entry.name) is None
    assert not has_listeners(await s3.memory.store.container("AUTH_test", "photos"))


async def test_a_watch_ends_with_its_rights(s3, autojump_clock):
    iam = iam_of(s3.clients["test:tester"])
    user = await make_user(iam, "app", policy("Allow", "s3:*"))
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch, user, "/photos", EVENTS, [])
            await trio.sleep(1)
            await iam.call("DeleteUserPolicy", UserName="app", PolicyName="p0")


async def test_refusals(s3):
    root = s3.clients["test:tester"]
    for client in (s3.anonymous, s3.clients["other:admin"]):
        assert (await client.request("GET", "/photos", EVENTS)).status == 403
    assert (await root.request("GET", "/photos", "events=s3%3AObjectAccessed%3AGet")).status == 400
    s3.memory.store.features = FixedFeatures([WATCHES])
    assert b"atoll upgrade finish" in (await root.request("GET", "/photos", EVENTS)).body


async def test_repeated_parameters_may_be_signed_in_their_order(s3, monkeypatch):
    monkeypatch.setattr(SigV4Auth, "_canonical_query_string_url", lambda _, parts: parts.query)
    root = s3.clients["test:tester"]
    assert (await root.request("GET", "/photos", "a=2&a=1")).status == 200
    assert (await root.request("GET", "/photos", "b=2&a=1")).status == 403


@pytest.mark.parametrize("cause", ["reload", "expiry"])
async def test_a_watch_ends_with_its_key_or_link(s3, autojump_clock, cause):
    query = s3.clients["test:tester"].presign("GET", "/photos", "events=s3%3AObjectCreated%3APut")
    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch, s3.anonymous, "/photos", query, [])
            await trio.sleep(7)
            assert nursery.child_tasks
            if cause == "reload":
                await Doors._read_again(Mock(_s3=s3.app, _open=lambda: [None] * 4))
            else:
                advance(s3, 61)


async def test_a_watch_registers_its_writes_but_lets_rings_change(s3, autojump_clock, monkeypatch):
    epochs, lags = s3.app.services.epochs, []

    async def renew(*_):
        epochs.enter(epochs.current + 1, 0)
        lags.append(epochs.current - epochs.oldest)

    monkeypatch.setattr(Feed, "renew", renew)
    with trio.move_on_after(12):
        await watch(s3.clients["test:tester"], "/photos", EVENTS, [])
    assert lags[1:] == [1, 1]  # the worker registers the first, which precedes the response


async def test_one_account_cannot_take_all_watches(s3, autojump_clock, monkeypatch):
    monkeypatch.setattr(watches, "ACCOUNT_WATCHERS_MAX", 1)
    async with trio.open_nursery() as nursery:
        for name in ("test:tester", "other:admin"):
            nursery.start_soon(watch, s3.clients[name], "/", EVENTS, [])
            await trio.sleep(1)
            assert (await s3.clients[name].request("GET", "/", EVENTS)).code == "SlowDown"
        s3.app.services.stopping.set()
    assert (await s3.clients[name].request("GET", "/", EVENTS)).status == 200
