"""Tier objects whose record is uncertain, or whose container disappears."""

from functools import partial

import pytest
import trio

from storage.model.errors import OutcomeUnknownError, UnavailableError
from storage.model.mutation import Authority, DropCollection, PutObject
from storage.model.reserved import tier_of
from storage.model.tiers import COMMIT_S_MAX, tier_object_of
from storage.proxy.hidden_containers import purge_bucket
from storage.reaper.parts import PartSweeper
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, Moving
from tests.storage.proxy.test_transitions import ARCHIVED, COLD, OLD, sweep, tier_names


@pytest.fixture
async def env(autojump_clock):
    policies = ("hot=3", "cold=3,class=GLACIER")
    async with memory_store(devices=3, replicas=3, policies=policies) as memory:
        await memory.store.create_container(ACCOUNT, CONTAINER, {})
        env = Moving(memory)
        env.bucket = await env.container()
        yield env


async def archive(env):
    return await env.store.put_object(env.bucket, "o", ARCHIVED, BytesBody(OLD))


async def fail_to_archive(env, error, message):
    with pytest.raises(error, match=message):
        await archive(env)


async def delete_bucket(env):
    await env.store.delete_container(ACCOUNT, CONTAINER)
    await purge_bucket(env.store, env.bucket)
    assert await env.store.container(ACCOUNT, tier_of(env.bucket, COLD)) is None


async def test_a_record_that_is_confirmed_too_late_keeps_its_tier_object(env, autojump_clock):
    async def stall(target, *arguments, store=env.store.records.recorder.store, **options):
        record = await store(target, *arguments, **options)
        if target.container.name == CONTAINER:
            await trio.sleep(COMMIT_S_MAX + 1)
        return record

    env.store.records.recorder.store = stall
    await fail_to_archive(env, OutcomeUnknownError, "not confirmed")
    await sweep(env.memory)
    assert await env.get("o") == OLD


async def test_a_record_on_one_voter_keeps_its_tier_object(env, autojump_clock):
    record = await archive(env)
    await env.put("o", b"rival")
    reclaim = partial(env.store.tiers.reclaim, ACCOUNT, tier_object_of(record))
    async with paused(reclaim, env.store.records.registers, "version", after=True):
        now, name_hash = env.store.clock.now(), env.memory.hasher(ACCOUNT, CONTAINER, "o")
        resent = record._replace(created=now, changed=now)
        put = PutObject(0, name_hash, resent, authority=Authority.PEER)
        await env.memory.devices[1].replica.commit([put], 5)
    env.memory.devices[0].replica.failed = "down"
    assert await env.get("o") == OLD


async def test_a_write_fails_if_its_new_tier_container_is_purged(env, autojump_clock):
    task = partial(fail_to_archive, env, UnavailableError, "vanished")
    async with paused(task, env.store.containers, "create", after=True):
        await delete_bucket(env)


async def test_a_purged_tier_object_is_settled_during_an_outage(env, autojump_clock):
    record = await archive(env)
    await env.store.delete_object(env.bucket, "o")
    replaced = env.store.clock.now()
    await delete_bucket(env)
    await env.store.create_container(ACCOUNT, CONTAINER, {})
    await env.put("o", b"successor")
    env.memory.devices[1].replica.failed = "down"
    assert not await env.store.tiers.reclaim(ACCOUNT, tier_object_of(record), replaced)
    assert await env.get("o") == b"successor"


async def test_the_sweeper_skips_a_tier_container_that_is_purged_meanwhile(env, autojump_clock):
    async def sweep_all():
        assert [await sweeper.run_once() for _ in range(6)] == [0] * 6

    await archive(env)
    await env.store.delete_object(env.bucket, "o")
    indexes = {number: device.index for number, device in env.memory.devices.items()}
    sweeper = PartSweeper(env.memory.world, env.store, env.memory.placement, indexes, 0)
    async with paused(sweep_all, sweeper, "_sweep_tier"):
        await delete_bucket(env)
    assert not await tier_names(env.store, env.bucket)


async def test_a_lost_bucket_keeps_its_tier_objects(env, autojump_clock):
    record = await archive(env)
    drop = DropCollection(env.memory.hasher(ACCOUNT, CONTAINER), (await env.container()).latest)
    for device in env.memory.devices.values():
        await device.replica.take([drop], 5)
    assert await env.store.trace_container(ACCOUNT, CONTAINER) is None
    assert not await env.store.tiers.reclaim(ACCOUNT, tier_object_of(record))
    assert await tier_names(env.store, env.bucket)
