"""An account that is created again lists the containers that the reaper had not removed."""

import pytest
import trio

from atoll.features import FixedFeatures
from storage.model.account import merge_accounts
from storage.model.features import KEPT_LISTINGS
from storage.model.listing import Query
from storage.model.path import collection_id
from storage.proxy.engine import Attributes
from storage.reaper import reaper
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.replicator.test_row_repair import replicate, set_clock

ACCOUNT = "AUTH_a"


@pytest.fixture
async def env(autojump_clock):
    """A deleted account, whose container has three objects."""
    async with memory_store(devices=3, replicas=3) as memory:
        store = memory.store
        await store.update_account(ACCOUNT, {"x-account-meta-temp-url-key": "secret"})
        await store.create_container(ACCOUNT, "old", {})
        container = await store.container(ACCOUNT, "old")
        for name in "abc":
            attributes = Attributes("text/plain", {}, {})
            await store.put_object(container, name, attributes, BytesBody(b"1234"))
        await store.delete_account(ACCOUNT)
        yield memory


async def listed(env):
    entries = await env.store.list_containers(ACCOUNT, Query())
    return {name: (row.objects, row.size_bytes) for name, row in entries}


async def reap(env, rounds):
    for _ in range(rounds):
        await reaper.reap(env.store, [env.devices[0].index])
        await trio.sleep(1)


async def test_a_container_is_listed_and_counted_but_the_metadata_is_gone(env):
    await env.store.create_container(ACCOUNT, "new", {})
    assert await listed(env) == {"new": (0, 0), "old": (3, 12)}
    record, counters = await env.store.account(ACCOUNT)
    assert (record.values, counters.size_bytes) == ({}, 12)


async def test_what_was_reaped_meanwhile_is_not_counted(env, monkeypatch):
    monkeypatch.setattr(reaper, "PAGE", 1)
    await reap(env, 1)
    await env.store.accounts.collect()
    await env.store.update_account(ACCOUNT, {})
    assert await listed(env) == {"old": (1, 4)}


async def test_a_reaped_container_is_not_listed(env):
    await reap(env, 3)
    await env.store.update_account(ACCOUNT, {})
    assert await listed(env) == {}


async def test_the_next_deletion_reaps_a_surviving_container(env):
    await env.store.update_account(ACCOUNT, {})
    await env.store.delete_account(ACCOUNT)
    await reap(env, 3)
    assert await env.store.container(ACCOUNT, "old") is None


async def test_a_container_is_reaped_after_all_disks_were_replaced_in_turn(env):
    for number, device in env.devices.items():
        for table in device.index.tables.values():
            table.keys.clear()
            table.values.clear()
        device.replica.is_filled = False
        set_clock(env, 60 * (number + 1))
        await replicate(env, number)
        device.replica.is_filled = True
    await reap(env, 3)
    assert await env.store.container(ACCOUNT, "old") is None


async def test_during_an_upgrade_it_creates_the_same_record_as_older_nodes(env):
    deleted = await env.store.accounts.newest(env.hasher(ACCOUNT))
    env.store.features = FixedFeatures((KEPT_LISTINGS,))
    await env.store.update_account(ACCOUNT, {})
    record = await env.store.account_record(ACCOUNT)
    assert record.id == collection_id(env.hasher(ACCOUNT), 2)
    concurrent = record._replace(id=deleted.id)  # from a process that has seen the upgrade end
    assert merge_accounts(record, concurrent) == merge_accounts(concurrent, record)
