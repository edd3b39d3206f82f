"""Recent writes to a name do not hide its older versions from the replicator."""

import pytest
import trio

from storage.model.mutation import WithdrawObject
from storage.proxy.engine import Attributes, Versioning
from storage.replica import reads
from tests.storage.keeper.test_replicator import LARGE, SETTLE_S, SMALL, digests, replicator_of
from tests.storage.memory_store import BytesBody, memory_store


async def write(env, payload=SMALL, *, missed_by=()):
    container = await env.store.container("AUTH_a", "c")
    record = await env.store.put_object(
        container, "o", Attributes("", {}, {}), BytesBody(payload), versioned=Versioning.ENABLED
    )
    await trio.sleep(1)
    await withdraw(env, record, missed_by)
    return record


async def withdraw(env, record, devices):
    mutation = WithdrawObject(0, env.hasher("AUTH_a", "c", "o"), record.write_id, record.changed)
    for number in devices:
        await env.devices[number].replica.take([mutation], 5.0)


async def has(env, number, record):
    names = [env.hasher("AUTH_a", "c", "o")]
    _, copies = await env.devices[number].replica.read(reads.BUNDLE, 0, names)
    return any(copy.record.write_id == record.write_id for copy in copies)


@pytest.mark.parametrize("payload", [SMALL, LARGE], ids=["inline", "file"])
@pytest.mark.parametrize("missed_by", [[2], [1, 2]])
async def test_an_old_version_is_repaired(autojump_clock, payload, missed_by):
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        old = await write(env, payload)
        await trio.sleep(2 * SETTLE_S)
        await write(env)
        await write(env)
        await withdraw(env, old, missed_by)
        assert not await has(env, 2, old)
        for number in (2, 1, 2):
            await replicator_of(env, number).run_once()
        assert await has(env, 2, old)
        assert len(await digests(env)) == 1


async def test_a_young_version_is_not_copied(autojump_clock):
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        young, _ = await write(env), await write(env)
        await withdraw(env, young, [1, 2])
        await replicator_of(env, 2).run_once()
        assert not await has(env, 2, young)


@pytest.mark.parametrize("missed_by", [[2], [1, 2]])
async def test_a_new_disk_gets_no_vote_without_an_old_version(autojump_clock, missed_by):
    """The disk that it replaces may have been one of the two that acknowledged the version."""
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        old = await write(env)
        replicator = replicator_of(env, 2)
        await trio.sleep(2 * SETTLE_S)
        await write(env, missed_by=[1, 2])
        await withdraw(env, old, missed_by)
        env.devices[2].replica.is_filled = False
        for _ in range(2):
            is_filled = replicator.is_filled_by(await replicator.run_once())
            assert await has(env, 2, old) or not is_filled
        assert is_filled
