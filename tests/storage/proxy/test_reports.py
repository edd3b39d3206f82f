"""Containers are reported to their accounts once they rest, or when somebody reads."""

from contextlib import nullcontext

import pytest

from storage.model.collections import Collections
from storage.model.errors import UnavailableError
from storage.model.listing import Query
from storage.model.quotas import Scope
from storage.proxy.engine import Attributes
from storage.proxy.listings import accounts
from storage.replica.absent import AbsentReplica
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store
from tests.storage.sharder.shard_steps import split


async def put(env: MemoryStore, name: str) -> None:
    container = await env.store.container("AUTH_a", "c")
    assert container is not None
    await env.store.put_object(container, name, Attributes("", {}, {}), BytesBody(b"1"))


def pass_time(env: MemoryStore, seconds: float) -> None:
    env.world.clock.offset_ns += int(seconds * 1e9)  # type: ignore[attr-defined]
    env.clock.now()


async def test_a_container_is_reported_once_it_rests() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        collect = env.store.accounts.collect
        for number in range(3):
            await put(env, f"o{number}")
            assert await collect(rest_s=2) == 0
            pass_time(env, 1)
        pass_time(env, 2)
        assert await collect(rest_s=2) > 0
        assert await collect() == 0  # nothing is owed any more


async def test_writes_to_many_shards_share_a_report(autojump_clock) -> None:
    async with memory_store(devices=4, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        names = [f"{number:02}" for number in range(32)]
        await split(env.store, *map(str.encode, names[1:]), place=("AUTH_a", "c"))
        collect, reports = env.store.accounts.collect, 0
        await collect()
        for name in names:
            await put(env, name)
            pass_time(env, 1)
            reports += await collect(rest_s=2)
        assert 1 <= reports <= 2
        pass_time(env, 30)
        await collect(rest_s=2)
        assert await collect() == 0
        assert (await env.store.account("AUTH_a"))[1].objects == len(names)


async def test_who_reads_an_account_waits_for_no_rest() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "o")
        found = await env.store.account("AUTH_a")
        assert found is not None
        assert found[1].size_bytes == 1


@pytest.mark.parametrize("are_voters", [False, True])
async def test_silent_devices_block_an_account_only_if_they_are_a_majority(are_voters) -> None:
    """Dead devices that automatic repair has marked out stay in the rings, without a vote."""
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "o")
        for number in (0, 1) if are_voters else (0, 3, 4):
            env.voters.replicas[number] = AbsentReplica(number, "it is dead")
        with pytest.raises(UnavailableError) if are_voters else nullcontext():
            assert await env.store.accounts.collect() > 0


async def test_a_joining_voter_does_not_make_up_for_a_silent_one(monkeypatch) -> None:
    """It may lack writes that only the two silent voters accepted."""
    async with memory_store(devices=4, replicas=4) as env:
        ranges = len(env.placement.voters_of_collections(Collections.CONTAINERS))
        monkeypatch.setattr(env.placement, "copies_of_collections", lambda _: [3] * ranges)
        for number in (0, 1):
            env.voters.replicas[number] = AbsentReplica(number, "it is dead")
        with pytest.raises(UnavailableError):
            await env.store.accounts.collect()


@pytest.mark.parametrize(("silent", "is_settled"), [(0, False), (3, True)])
async def test_the_usage_of_an_account_waits_only_for_voters(silent, is_settled) -> None:
    async with memory_store(devices=3, replicas=3) as env:
        env.voters.replicas[silent] = AbsentReplica(silent, "it is dead")
        assert await env.store.quotas._usages.is_settled(Scope("AUTH_a", "")) is is_settled


async def test_the_usage_of_an_account_does_not_wait_for_the_updater() -> None:
    async with memory_store(devices=1, replicas=1) as env:
        await env.store.create_container("AUTH_a", "c", {})
        await put(env, "o")
        assert await env.store.quotas._usages.is_settled(Scope("AUTH_a", ""))


@pytest.mark.parametrize("page", [1, 2, 256])
async def test_a_listing_does_not_wait_for_reports_that_arise_after_it_began(monkeypatch, page):
    monkeypatch.setattr(accounts, "DEBTS_PAGE", page)
    async with memory_store(devices=3, replicas=3) as env:
        for name in "abcde":
            await env.store.create_container("AUTH_a", name, {})
        report, reported = env.store.accounts._report, []

        async def report_then_write(debts):
            reported.append(debts[0][1].container)
            is_cleared = await report(debts)
            if len(reported) < 20:
                container = await env.store.container("AUTH_a", debts[0][1].container)
                await env.store.put_object(container, "o", Attributes("", {}, {}), BytesBody(b"1"))
            return is_cleared

        monkeypatch.setattr(env.store.accounts, "_report", report_then_write)
        listed = await env.store.accounts.entries("AUTH_a", Query())
        assert [entry.name for entry in listed] == sorted(reported) == list("abcde")
