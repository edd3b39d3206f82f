"""Transitions against readers, writers, crashes, lagging replicas and moves of their container."""

from __future__ import annotations

from contextlib import nullcontext, suppress

import pytest
import trio

from storage.model.errors import ObjectMissingError, PreconditionFailedError, StoreError
from storage.model.listing import Query
from storage.model.lock import HOLD
from storage.model.object import TIER
from storage.model.reserved import tier_of
from storage.model.row import STORAGE_CLASS
from storage.model.tiers import tier_object_of
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.objects.tier_reading import TierReader
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.reaper.due import settle_due
from storage.reaper.parts import PartSweeper
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.proxy.distant_cluster import run
from tests.storage.proxy.moving_env import ACCOUNT, BIG, CONTAINER, Moving

POLICIES = ("hot=3", "cold=2,class=GLACIER", "coded=ec:2+1")
COLD = 1
PLAIN = Attributes("", {}, {})
ARCHIVED = Attributes("", {}, {STORAGE_CLASS: "GLACIER"})
OLD, NEW = b"old" * 500, b"new" * 500


@pytest.fixture(params=[0, 2], ids=["replicated", "erasure"])
async def env(request):
    async with memory_store(devices=3, replicas=3, policies=POLICIES) as memory:
        await memory.store.create_container(ACCOUNT, CONTAINER, {}, request.param)
        yield Moving(memory)


async def read(store, container, name="k", version=None):
    found = await store.get_object(container, name, version)
    if found is None:
        return None
    async with found[1] as payload:
        return b"".join([bytes(one) async for one in payload.read(0, found[0].size_bytes)])


async def tier_names(store, container):
    tier = await store.container(container.account, tier_of(container, COLD))
    return [] if tier is None else [one.name for one in await store.list_objects(tier, Query())]


async def sweep(memory):
    """Let the grace periods pass, and do the keeper's cleanup."""
    memory.world.clock.skipped_s += 1000
    await settle_due(memory.world, memory.store, [one.replica for one in memory.devices.values()])
    indexes = {number: one.index for number, one in memory.devices.items()}
    sweeper = PartSweeper(memory.world, memory.store, memory.placement, indexes, 0)
    for _ in range(2 * len(indexes) + 2):
        await sweeper.run_once()


async def test_a_reader_that_found_the_old_record_gets_the_bytes(env):
    container = await env.container()
    for name, data in (("small", b"inline"), ("large", BIG)):
        record = await env.put(name, data)
        opening = env.store.open(container, record)
        await env.store.transitions.move(container, record, "GLACIER", COLD)
        async with opening as payload:
            assert b"".join([bytes(one) async for one in payload.read(0, len(data))]) == data
    assert env.faults(["small", "large"]) == []
    assert env.unnamed() == set()


async def test_a_reader_whose_file_vanishes_continues_at_its_offset(env):
    container, record, store = await env.container(), await env.put("k", BIG), env.store

    class Vanishing:
        whole = None

        async def read(self, start, _):
            yield BIG[start:1000]
            await store.transitions.move(container, record, "GLACIER", COLD)
            raise FileNotFoundError

    reader = TierReader(env.memory.placement, store.containers, store.objects, store.restore)
    async with reader.open(container, record, nullcontext(Vanishing())) as payload:
        assert b"".join([bytes(one) async for one in payload.read(7, 99_999)]) == BIG[7:99_999]


@pytest.mark.parametrize("survivor", [NEW, None], ids=["overwrite", "delete"])
async def test_a_write_during_the_copy_wins_and_the_copy_is_deleted(env, survivor):
    container, record, writes = await env.container(), await env.put("k", OLD), []

    async def interfere(size_bytes):
        if size_bytes == 0 and not writes:  # all bytes have been read
            write = env.put("k", NEW) if survivor else env.store.delete_object(container, "k")
            writes.append(await write)

    with pytest.raises(ObjectMissingError):
        await env.store.transitions.move(container, record, "GLACIER", COLD, interfere)
    assert await env.get("k") == survivor
    assert await tier_names(env.store, container) == []


async def test_a_refused_put_leaves_no_tier_object(env):
    container, looks = await env.container(), []

    def condition(_):
        looks.append(None)
        if len(looks) > 1:  # after the body
            raise PreconditionFailedError("k")

    with pytest.raises(PreconditionFailedError):
        await env.store.put_object(container, "k", ARCHIVED, BytesBody(OLD), condition=condition)
    assert await tier_names(env.store, container) == []


async def test_tier_objects_stay_while_their_container_moves(env):
    tier = tier_of(await env.container(), COLD)
    await env.store.put_object(await env.container(), "k", ARCHIVED, BytesBody(OLD))
    await env.move("cold")
    await sweep(env.memory)
    assert await env.get("k") == OLD
    container = await env.container()
    await env.store.delete_object(container, "k")
    await env.store.delete_container(ACCOUNT, CONTAINER)
    await sweep(env.memory)
    await sweep(env.memory)
    assert await env.store.container(ACCOUNT, tier) is None


def test_a_replica_that_missed_the_transition_of_a_locked_version_takes_it():
    async def work(cluster, container):
        store, locked = cluster.stores[0], Attributes("", {}, {HOLD: "ON"})
        record = await store.put_object(
            container, "k", locked, BytesBody(b"small"), versioned=Versioning.ENABLED
        )
        await trio.sleep(1)
        cluster.network.cut = {(0, 2)}
        await store.transitions.move(container, record, "GLACIER", 2)
        cluster.network.cut = {(0, 0)}  # the majority now needs the replica that lags
        assert TIER in (await store.object(container, "k")).system
        assert await read(store, container) == b"small"

    run(1, 1, work, policies=POLICIES)


@pytest.mark.parametrize("groups", range(19))
def test_a_crash_at_any_step_loses_nothing_and_leaks_nothing(groups):
    async def work(cluster, container):
        memory = cluster.memory
        record = await memory.store.put_object(container, "k", PLAIN, BytesBody(OLD))
        cluster.network.groups_left = groups
        with trio.move_on_after(20), suppress(StoreError):
            await cluster.stores[0].transitions.move(container, record, "GLACIER", COLD)
        await sweep(memory)
        assert await read(memory.store, container) == OLD
        await sweep(memory)
        target = tier_object_of(await memory.store.object(container, "k"))
        assert await tier_names(memory.store, container) == ([target.name] if target else [])
        assert target is not None or groups < 18

    run(groups, 1, work, policies=POLICIES)


@pytest.mark.sample(seed=[0, 1, 2, 3, 4, 5])
@pytest.mark.parametrize("seed", range(60))
def test_a_transition_never_undoes_a_concurrent_write(seed):
    survivor = NEW if seed % 2 else None

    async def work(cluster, container):
        memory = cluster.memory
        record = await memory.store.put_object(container, "k", PLAIN, BytesBody(OLD))
        *movers, writer = cluster.stores

        async def move(store):
            with suppress(StoreError):
                await store.transitions.move(container, record, "GLACIER", COLD)

        async with trio.open_nursery() as nursery:
            for store in movers:
                nursery.start_soon(move, store)
            await trio.sleep(memory.world.random.random() * 0.3)
            assert await read(writer, container) == OLD
            if survivor:
                await writer.put_object(container, "k", PLAIN, BytesBody(NEW))
            else:
                await writer.delete_object(container, "k")
        await trio.sleep(2)
        await sweep(memory)
        assert await read(memory.store, container) == survivor
        assert await tier_names(memory.store, container) == []

    run(seed, 3, work, policies=POLICIES)


@pytest.fixture
async def alone():
    """One replica, whose writes take no rounds of agreement."""
    async with memory_store(policies=("1", "cold=1,class=GLACIER")) as memory:
        await memory.store.create_container(ACCOUNT, CONTAINER, {})
        yield Moving(memory)


async def test_a_deletion_that_a_transition_overtook_removes_the_row(alone, monkeypatch):
    store, container = alone.store, await alone.container()
    older = await alone.put("k", OLD, Versioning.ENABLED)
    newer = await alone.put("k", NEW, Versioning.ENABLED)
    send, memory = store.records.writes.send, alone.memory
    keeper = Store(
        memory.world, memory.clock, memory.hasher, memory.placement, memory.voters, EngineSettings()
    )

    async def overtaken(*arguments, **options):
        monkeypatch.undo()
        await keeper.transitions.move(container, older, "GLACIER", COLD)
        await send(*arguments, **options)

    monkeypatch.setattr(store.records.writes, "send", overtaken)
    await store.delete_version(container, "k", older.version_id)
    listed = await store.list_versions(container, VersionQuery())
    assert [one.version for one in listed] == [newer.version_id]


async def test_a_null_version_that_moves_while_it_is_hidden_counts_once(alone, monkeypatch):
    store, container, null = alone.store, await alone.container(), await alone.put("k", OLD)
    see = store.records.recorder.see

    async def outdated(*arguments):
        monkeypatch.undo()
        sight = await see(*arguments)
        await store.transitions.move(container, null, "GLACIER", COLD)
        return sight

    monkeypatch.setattr(store.records.recorder, "see", outdated)
    await alone.put("k", NEW, Versioning.ENABLED)
    assert (await store.counters(container)).size_bytes == len(OLD) + len(NEW)
