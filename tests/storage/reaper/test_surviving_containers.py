"""An account that is created again lists the containers that the reaper had not removed."""

import pytest
import trio

from atoll.features import FixedFeatures
from storage.model.account import merge_accounts
from storage.model.features import KEPT_LISTINGS
from storage.model.listing import Query
from storage.model.mutation import PutAccount, PutRow, WithdrawRow
from storage.model.path import collection_id
from storage.proxy.engine import Attributes
from storage.reaper import reaper
from storage.replica import reads
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.replicator.test_collection_return import forget
from tests.storage.replicator.test_row_repair import replicate, set_clock

ACCOUNT = "AUTH_3"


@pytest.fixture
async def env(autojump_clock):
    """A deleted account, whose container has three objects."""
    async with memory_store(devices=9, replicas=3) as memory:
        # Otherwise a device that gets the container would report it to the account.
        assert set(voters(memory)).isdisjoint(container_voters(memory))
        store = memory.store
        await store.update_account(ACCOUNT, {"x-account-meta-temp-url-key": "secret"})
        await store.create_container(ACCOUNT, "old", {})
        container = await store.container(ACCOUNT, "old")
        for name in "abc":
            attributes = Attributes("text/plain", {}, {})
            await store.put_object(container, name, attributes, BytesBody(b"1234"))
        await store.delete_account(ACCOUNT)
        await trio.sleep(1)
        yield memory


async def listed(env):
    entries = await env.store.list_containers(ACCOUNT, Query())
    return {name: (row.objects, row.size_bytes) for name, row in entries}


def voters(env):
    return env.placement.account(env.hasher(ACCOUNT))


def container_voters(env):
    return env.placement.container(env.hasher(ACCOUNT, "old"))


async def rows(env):
    record = await env.store.accounts.newest(env.hasher(ACCOUNT))
    return [await env.devices[one].replica.read(reads.ROW, record.id, "old") for one in voters(env)]


async def replace_row(env, number, row):
    name_hash, replica = env.hasher(ACCOUNT), env.devices[number].replica
    address = name_hash, name_hash, (await env.store.accounts.newest(name_hash)).id, "old"
    held = await replica.read(reads.ROW, *address[2:])
    await replica.take([WithdrawRow(*address, held.timestamp)], 5.0)
    if row is not None:
        await replica.take([PutRow(*address, row)], 5.0)


async def keep_all(candidates, proof):
    """Stand in for the collector, as if all objects were locked."""
    return 0


async def reap(env, rounds):
    for _ in range(rounds):
        await reaper.reap(env.store, [env.devices[voters(env)[0]].index])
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


async def test_a_container_is_reaped_after_the_accounts_disks_were_replaced_in_turn(env):
    for turn, number in enumerate(voters(env), 1):
        for table in env.devices[number].index.tables.values():
            table.keys.clear()
            table.values.clear()
        env.devices[number].replica.is_filled = False
        set_clock(env, 60 * turn)
        await replicate(env, number)
        env.devices[number].replica.is_filled = True
    await reap(env, 3)
    assert await env.store.container(ACCOUNT, "old") is None


async def test_the_reaper_restores_the_row_of_a_container_that_stays(env, monkeypatch):
    """The replicator does not compare the rows of a deleted account."""
    monkeypatch.setattr(env.store.collector, "collect", keep_all)
    await replace_row(env, voters(env)[0], None)
    await reap(env, 1)
    assert [row and row.objects for row in await rows(env)] == [3, 3, 3]


async def test_the_reaper_removes_a_row_that_outlived_its_container(env):
    outdated = (await rows(env))[0]
    await reap(env, 3)
    await env.store.accounts.collect()
    for number in voters(env):
        await replace_row(env, number, outdated)
    await reap(env, 1)
    await env.store.update_account(ACCOUNT, {})
    assert await listed(env) == {}


async def test_the_reaper_corrects_counters_from_before_the_upgrade(env, monkeypatch):
    env.store.features = FixedFeatures((KEPT_LISTINGS,))
    monkeypatch.setattr(reaper, "PAGE", 1)
    await reap(env, 1)
    await env.store.accounts.collect()
    env.store.features = FixedFeatures()
    monkeypatch.setattr(env.store.collector, "collect", keep_all)
    await reap(env, 1)
    corrected = await rows(env)
    await reap(env, 1)
    assert await rows(env) == corrected, "an idle store must not write"
    await env.store.update_account(ACCOUNT, {})
    assert await listed(env) == {"old": (1, 4)}


@pytest.mark.parametrize("is_created_again", [False, True])
async def test_a_device_that_leaves_hands_on_the_rows(env, is_created_again):
    name_hash, row = env.hasher(ACCOUNT), (await rows(env))[0]
    record = await env.store.accounts.newest(name_hash)
    left = min(env.devices.keys() - {*voters(env), *container_voters(env)})
    held = [PutAccount(name_hash, record), PutRow(name_hash, name_hash, record.id, "old", row)]
    for mutation in held:
        await env.devices[left].replica.take([mutation], 5.0)
    for number in voters(env):
        await replace_row(env, number, None)
    if is_created_again:
        await env.store.update_account(ACCOUNT, {})
    for _ in range(4):
        await forget(env, left)
    assert await rows(env) == [row] * 3
    assert await env.devices[left].replica.read(reads.ACCOUNT, name_hash) is None


async def test_a_device_that_leaves_drops_a_failed_creation_that_kept_the_rows(env):
    name_hash, row = env.hasher(ACCOUNT), (await rows(env))[0]
    deleted, now = await env.store.accounts.newest(name_hash), env.clock.now()
    failed = deleted._replace(generation=deleted.generation + 1, created=now, changed=now)
    assert failed.alive
    left = min(env.devices.keys() - {*voters(env), *container_voters(env)})
    local, env.placement.epoch = env.devices[left].replica, 1
    await local.take([PutAccount(name_hash, failed)], 5.0)
    for name in ("old", "gone"):
        await local.take([PutRow(name_hash, name_hash, failed.id, name, row)], 5.0)
    for number in voters(env):
        await replace_row(env, number, None)
    for _ in range(4):
        await forget(env, left)
    assert await rows(env) == [row] * 3
    assert await local.read(reads.ACCOUNT, name_hash) is None
    assert await env.store.accounts.newest(name_hash) == deleted


async def test_during_an_upgrade_it_creates_the_same_record_as_older_nodes(env):
    deleted = await env.store.accounts.newest(env.hasher(ACCOUNT))
    env.store.features = FixedFeatures((KEPT_LISTINGS,))
    await env.store.update_account(ACCOUNT, {})
    record = await env.store.account_record(ACCOUNT)
    assert record.id == collection_id(env.hasher(ACCOUNT), 2)
    concurrent = record._replace(id=deleted.id)  # from a process that has seen the upgrade end
    assert merge_accounts(record, concurrent) == merge_accounts(concurrent, record)
