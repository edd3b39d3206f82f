"""Fragments without a record wait for a second proof, but a drain does not wait with them."""

from contextlib import asynccontextmanager

import pytest

from storage.model import waiting_list
from storage.model.mutation import Authority, PutObject, WithdrawObject
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.reconstruction import AGE_S, WAIT_S, Keeper
from tests.storage.reconstructor.test_reconstructor import bring_back, debts, later, pull
from tests.storage.wrong_clocks import DAY_S, jump

DATA = some_bytes(5000)


async def orphan(store, name):
    """Store an object, and remove its record from all voters; return that record."""
    await store.put(name, DATA)
    record = await store.memory.store.object(store.container, name)
    policy, name_hash = store.container.policy, store.prefix(name)[2:]
    for number in store.devices(name)[:3]:
        withdrawal = WithdrawObject(policy, name_hash, record.write_id, record.changed)
        await store.memory.devices[number].replica.take([withdrawal], 5)
    later(store, AGE_S + 1)
    return record


@asynccontextmanager
async def waiting_orphan():
    async with coded() as store:
        record, keeper = await orphan(store, "o"), Keeper(store)
        await keeper.sweep()
        yield store, record, keeper


async def test_the_wait_is_monotonic_and_further_sweeps_do_not_restart_it(autojump_clock):
    async with waiting_orphan() as (store, record, keeper):
        jump(store.memory.world.clock, DAY_S)
        later(store, WAIT_S - 10)
        await keeper.sweep()
        await keeper.collect()
        assert len(store.held("o", record.write_id)) == 6
        later(store, 20)
        assert await keeper.collect() == 1
        assert not store.held("o", record.write_id)


@pytest.mark.parametrize("is_silent", [False, True])
async def test_a_record_that_appears_during_the_wait_keeps_its_fragments(autojump_clock, is_silent):
    async with waiting_orphan() as (store, record, keeper):
        voter, name_hash = store.devices("o")[0], store.prefix("o")[2:]
        put = PutObject(store.container.policy, name_hash, record, authority=Authority.PEER)
        await store.memory.devices[voter].replica.take([put], 5)
        if is_silent:
            pull(store, voter)
        later(store, WAIT_S + 1)
        assert await keeper.collect() == 0
        assert len(store.held("o", record.write_id)) == 6


async def test_nothing_that_a_drain_waits_for_is_delayed(autojump_clock):
    async with coded(devices=9) as store:
        own = store.devices("o")
        pull(store, own[5])
        record, keeper = await orphan(store, "o"), Keeper(store)
        bring_back(store)
        assert len(store.held("o", record.write_id)) == 6
        assert await debts(store)
        assert not (await keeper.sweep()).misplaced
        assert store.held("o", record.write_id).keys() == set(own[:5])
        await keeper.settle()
        assert not await debts(store)


async def test_what_a_full_list_refuses_goes_after_later_sweeps(autojump_clock, monkeypatch):
    monkeypatch.setattr(waiting_list, "SIZE_MAX", 12)
    async with coded() as store:
        for name in "abcde":
            await orphan(store, name)
        keeper, collected = Keeper(store), []
        for _ in range(4):
            await keeper.sweep()
            later(store, WAIT_S + 1)
            collected.append(await keeper.collect())
        assert collected == [2, 2, 1, 0]
