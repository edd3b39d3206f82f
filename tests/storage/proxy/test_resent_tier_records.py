"""A silent voter may hold a record that was sent again, so its tier object must still be there."""

import pytest

from storage.model.mutation import Authority, PutObject
from storage.model.tiers import COMMIT_S_MAX
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, Moving
from tests.storage.proxy.test_transitions import ARCHIVED, OLD, sweep, tier_names


@pytest.fixture
async def env(autojump_clock):
    policies = ("hot=3", "cold=3,class=GLACIER")
    async with memory_store(devices=3, replicas=3, policies=policies) as memory:
        await memory.store.create_container(ACCOUNT, CONTAINER, {})
        env = Moving(memory)
        await env.store.put_object(await env.container(), "o", ARCHIVED, BytesBody(OLD))
        yield env


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_write_that_overtakes_its_successor_is_readable(env, is_deleted, autojump_clock):
    container, silent = await env.container(), env.memory.devices[1].replica
    record = await env.store.object(container, "o")
    await (env.store.delete_object(container, "o") if is_deleted else env.put("o", b"rival"))
    now, name_hash = env.store.clock.now(), env.memory.hasher(ACCOUNT, CONTAINER, "o")
    resent = record._replace(created=now, changed=now)
    await silent.commit([PutObject(0, name_hash, resent, authority=Authority.PEER)], 5)
    silent.failed = "down"
    await sweep(env.memory)
    silent.failed = None
    assert await env.get("o") == OLD


async def test_deleting_an_old_object_frees_space_during_an_outage(env, autojump_clock):
    container = await env.container()
    env.memory.devices[1].replica.failed = "down"
    env.memory.world.clock.skipped_s += 2 * COMMIT_S_MAX + 1
    await env.store.delete_object(container, "o")
    assert await tier_names(env.store, container)
    await sweep(env.memory)
    assert not await tier_names(env.store, container)
