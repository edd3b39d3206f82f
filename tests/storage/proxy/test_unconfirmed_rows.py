"""A row that only a minority has is no reason for QuotaExceeded, which clients do not retry."""

from unittest.mock import AsyncMock

import pytest
import trio

from atoll.concurrency import gather
from storage.model.errors import QuotaExceededError, UnavailableError
from storage.replica.interface import ReplicaFailedError
from storage.writer.client import DeviceUnavailableError
from tests.storage.proxy.quota_cluster import ACCOUNT, put, quota_cluster

SCOPES = pytest.mark.parametrize("scope", ["bucket", "account", "policy"])


async def limit(cluster, scope, **values):
    if scope == "policy":
        values = {f"{name}_policy_0": value for name, value in values.items()}
    await (cluster.limit if scope == "bucket" else cluster.limit_account)(**values)


async def die_during_put(cluster, name, size_bytes):
    """Kill a process whose write has reached only the first device."""

    async def hang(*_):
        await trio.sleep_forever()

    async def send_to_one(target, *arguments, **options):
        if target.object_name == name:
            for number in (1, 2):
                store.records.context.voters.replicas[number].commit = hang
        await send(target, *arguments, **options)

    process = await cluster.start()
    store, send = process.store, process.store.records.writes.send
    store.records.writes.send = send_to_one
    process.nursery.start_soon(put, store, name, size_bytes)
    await trio.sleep(0.1)
    process.die()


def take_down(store, number):
    replica = store.records.context.voters.replicas[number]
    replica.read = AsyncMock(side_effect=ReplicaFailedError(number, "down"))
    replica.commit = AsyncMock(side_effect=DeviceUnavailableError("down"))


@SCOPES
@pytest.mark.parametrize("quota", [{"count": 3}, {"bytes": 30}], ids=str)
async def test_an_interrupted_put_causes_a_retry_until_it_counts(scope, quota, autojump_clock):
    async with quota_cluster(devices=3) as cluster:
        await limit(cluster, scope, **quota)
        for name in "ab":
            await put(cluster.store, name, 10)
        await trio.sleep(1)
        await cluster.store.quotas.tidy()
        await die_during_put(cluster, "interrupted", 10)
        assert await cluster.used() == (30, 3)
        with pytest.raises(UnavailableError):
            await put(cluster.store, "last", 10)
        assert await cluster.store.object(await cluster.container(), "interrupted")  # finishes it
        with pytest.raises(QuotaExceededError):  # although the reservation is still there
            await put(cluster.store, "last", 10)


@SCOPES
async def test_an_interrupted_overwrite_counts_with_the_smaller_size(scope, autojump_clock):
    async with quota_cluster(devices=3) as cluster:
        await limit(cluster, scope, bytes=100)
        await put((await cluster.start()).store, "a", 10)
        await trio.sleep(1)
        await die_during_put(cluster, "a", 50)
        with pytest.raises(UnavailableError):
            await put(cluster.store, "b", 90)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "b", 91)


async def test_an_account_with_many_buckets_checks_the_latest(autojump_clock, monkeypatch):
    monkeypatch.setattr("storage.proxy.listings.accounts.RECOUNTED_MAX", 2)
    async with quota_cluster(devices=3) as cluster:
        for name in "abde":
            await cluster.store.create_container(ACCOUNT, name, {})
            await put(cluster.store, "o", 10, container=name)
        await cluster.limit_account(bytes=50)
        await die_during_put(cluster, "interrupted", 10)
        with pytest.raises(UnavailableError):
            await put(cluster.store, "last", 10)
        with pytest.raises(QuotaExceededError):
            await put(cluster.store, "last", 11)


@SCOPES
@pytest.mark.parametrize("is_degraded", [False, True])
async def test_concurrent_writers_learn_that_it_is_full(scope, is_degraded, autojump_clock):
    async def fill(number):
        with pytest.raises(QuotaExceededError):  # noqa: PT012
            for attempt in range(11):
                await put(stores[number % 3], f"{number}/{attempt}", 1)

    async with quota_cluster(devices=3) as cluster:
        await limit(cluster, scope, count=10)
        stores = [(await cluster.start()).store for _ in range(3)]
        for store in stores if is_degraded else ():
            take_down(store, 2)
        await gather(fill, range(9), 9)
        assert await cluster.used() == (10, 10)


@SCOPES
async def test_it_is_full_if_one_replica_is_down_and_another_lags(scope, autojump_clock):
    async with quota_cluster(devices=3) as cluster:
        await limit(cluster, scope, count=1)
        first, second = (await cluster.start()).store, (await cluster.start()).store
        take_down(first, 1)
        await put(first, "a", 1)
        await trio.sleep(1)
        take_down(second, 2)
        with pytest.raises(QuotaExceededError):
            await put(second, "b", 1)
