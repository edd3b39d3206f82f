"""Policy moves that are interrupted between copying an object and marking it as moved."""

from functools import partial

import pytest
import trio

from storage.fleet.move_orders import Order, find_order, give_order
from storage.model.container import Move, Stage
from storage.model.errors import UnavailableError
from storage.model.object import NULL_VERSION
from storage.proxy.engine import Versioning
from storage.proxy.objects.policy_migration import StoredBody
from storage.reaper.due import settle_due
from storage.replica import reads
from tests.distinct import distinct_bytes
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, PLAIN, moving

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


async def test_a_copy_is_removed_if_its_tombstone_was_reclaimed(env, autojump_clock):
    """Older releases reclaim a tombstone without looking for copies."""
    await copy_without_mark(env)
    await env.store.delete_object(env.bucket, "o")
    await trio.sleep(1)
    deleted = (await records_of(env, env.old))[0].changed
    assert await env.store.deletions.reclaim((ACCOUNT, CONTAINER, "o"), 0, NULL_VERSION, deleted)
    await env.put("o", b"newer", Versioning.ENABLED)
    await env.move("two")
    assert await env.get("o", NULL_VERSION) is None
    assert await env.get("o") == b"newer"


async def test_an_object_that_is_deleted_before_its_copy_stays_deleted(env, autojump_clock):
    migration = env.store.migration
    async with paused(partial(migration.carry, env.bucket, "o"), migration, "copy"):
        await env.store.delete_object(env.bucket, "o")
        await trio.sleep(1)
    assert [record.is_visible for record in await records_of(env, env.new.name)] == [False] * 2
    await env.move("two")
    assert await env.get("o") is None


async def test_an_object_that_keeps_changing_is_moved_later(env, autojump_clock):
    async def amend(_size_bytes):
        amended.append(await env.store.amend_object(env.bucket, "o", lambda _: PLAIN))

    amended, env.store.migration._attempts_max = [], 3
    with pytest.raises(UnavailableError, match="too many writers"):
        await env.store.migration.carry(env.bucket, "o", amend)
    await env.move("two")
    assert await env.get("o") == DATA
    assert (await env.store.object(await env.container(), "o")).changed == amended[-1].changed


async def test_a_copy_that_is_corrupted_in_memory_is_not_used(env, monkeypatch, autojump_clock):
    async def corrupt(body, receive=StoredBody.receive):
        return (await receive(body))[::-1]

    await env.order("two")
    with monkeypatch.context() as patch:
        patch.setattr(StoredBody, "receive", corrupt)
        await env.mover().run_once()
    assert "not what was stored" in (await find_order(env.store, ACCOUNT, CONTAINER)).state
    assert not await records_of(env, env.new.name)
    await env.move("two")
    assert await env.get("o") == DATA


async def test_a_delete_marker_follows_a_moved_name(env, autojump_clock):
    await env.store.migration.carry(env.bucket, "o")
    await env.store.delete_object(env.bucket, "o", versioned=Versioning.ENABLED)
    await env.move("two")
    assert await env.get("o") is None
    assert await env.get("o", NULL_VERSION) == DATA


async def test_an_order_for_a_missing_container_ends(env, autojump_clock):
    await give_order(env.store, Order(ACCOUNT, "missing", 2))
    await env.mover().run_once()
    assert await find_order(env.store, ACCOUNT, "missing") is None


async def test_the_current_policy_is_never_cleared(autojump_clock):
    """No keeper records such a move, but clearing it would destroy the whole container."""
    async with moving() as env:
        await env.put("o", DATA)
        await env.store.containers.move(await env.container(), Move(Stage.DONE, 0))
        await env.move("three")
        assert await env.get("o") == DATA
