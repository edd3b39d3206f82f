"""Policy moves that are interrupted between copying an object and marking it as moved."""

import pytest
import trio

from storage.model.container import Move, Stage
from storage.reaper.due import settle_due
from storage.replica import reads
from tests.distinct import distinct_bytes
from tests.storage.proxy.moving_env import moving

DATA = distinct_bytes(3000)
RECLAIM_AGE_S = 3600


@pytest.fixture
async def env(autojump_clock):
    """A container with one object, which is moving to the policy "two"."""
    async with moving() as env:
        env.record = await env.put("o", DATA)
        await env.store.containers.move(await env.container(), Move(Stage.NOW, 2))
        env.bucket, writes = await env.container(), env.store.records.writes
        env.old, env.new = writes.name(env.bucket, "o"), writes.target(env.bucket.moved, "o")
        yield env


async def copy_without_mark(env):
    await env.store.migration.copy(env.old, env.new, env.record, None, is_listed=False)


async def reclaim_tombstones(env):
    await trio.sleep(1)
    env.memory.world.clock.skipped_s += 2 * RECLAIM_AGE_S
    await settle_due(env.memory.world, env.store, list(env.memory.voters.replicas.values()))


async def records_of(env, name):
    replicas = [env.memory.voters.replicas[number] for number in name.voters]
    return [record for one in replicas for record in await one.read(reads.RECORDS, name.prefix)]


async def test_a_deleted_object_does_not_return_after_a_long_move(env, autojump_clock):
    await copy_without_mark(env)
    await env.store.delete_object(env.bucket, "o")
    await reclaim_tombstones(env)
    await env.move("two")
    assert await env.get("o") is None
    await reclaim_tombstones(env)
    assert not await records_of(env, env.new.name)


async def test_a_tombstone_goes_once_the_new_voters_confirm_that_they_have_no_copy(
    env, autojump_clock
):
    await env.store.delete_object(env.bucket, "o")
    silent = env.memory.voters.replicas[min(set(env.new.name.voters) - set(env.old.voters))]
    silent.failed = "pulled"
    await reclaim_tombstones(env)
    assert await records_of(env, env.old)
    silent.failed = None
    await reclaim_tombstones(env)
    assert not await records_of(env, env.old)


@pytest.mark.parametrize("data", [b"newer", None], ids=["overwritten", "deleted"])
async def test_a_moved_name_stays_moved_beyond_the_reclaim_age(env, data, autojump_clock):
    await env.store.migration.carry(env.bucket, "o")
    await (env.put("o", data) if data else env.store.delete_object(env.bucket, "o"))
    await reclaim_tombstones(env)
    assert await env.get("o") == data
    await env.move("two")
    assert await env.get("o") == data
