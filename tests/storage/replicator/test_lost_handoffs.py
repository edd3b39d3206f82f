"""The record of an object without an intact copy moves to its voters, so that a drain can end."""

from unittest.mock import AsyncMock

import pytest

from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.model.mutation import Authority, PutObject, WithdrawObject
from storage.model.object import Location, Where, object_prefix
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from storage.replicator.handoff_return import HandoffReturn
from tests.distinct import distinct_bytes
from tests.storage.ledger.test_ledger import SMALL, made, put
from tests.storage.memory_store import memory_store
from tests.storage.proxy.moving_env import Moving
from tests.storage.replicator.test_handoff_return import holders, return_handoffs, rot


async def lose_object(env, lacking):
    """Damage all copies, one of them on device 0. The last `lacking` voters get no record."""
    hashes = {name: env.hasher("AUTH_a", "c", name) for name in map(str, range(100))}
    name = next(name for name in hashes if 0 not in env.placement.object(0, hashes[name]))
    name_hash, voters = hashes[name], env.placement.object(0, hashes[name])
    await put(env, await made(env), name, SMALL)
    source = env.devices[voters[0]].replica
    _, (copy,) = await source.read(reads.BUNDLE, 0, [name_hash])
    await copy_record(copy, 0, source, env.devices[0].replica, free_duty(env.world.clock))
    record = copy.record
    for number in (0, *voters):
        rot(env, number, record.payload_id)
        await set_aside(env.devices[number].replica, object_prefix(0, name_hash), record.write_id)
    for number in voters[len(voters) - lacking :]:
        withdrawal = WithdrawObject(0, name_hash, record.write_id, record.changed)
        await env.devices[number].replica.take([withdrawal], 5)
    return name_hash, voters


@pytest.mark.parametrize(("replicas", "lacking"), [(3, 0), (3, 1), (2, 1), (1, 1)])
async def test_the_record_of_a_lost_object_moves_to_all_voters(replicas, lacking):
    async with memory_store(devices=4, replicas=replicas) as env:
        name_hash, voters = await lose_object(env, lacking)
        env.devices[voters[-1]].replica.failed = "away"
        await return_handoffs(env)
        env.devices[voters[-1]].replica.failed = None
        assert 0 in await holders(env, name_hash)
        await return_handoffs(env)
        assert await holders(env, name_hash) == set(voters)


async def test_a_damaged_record_of_a_minority_does_not_spread():
    async with memory_store(devices=4, replicas=3) as env:
        name_hash, voters = await lose_object(env, 2)
        await return_handoffs(env)
        assert await holders(env, name_hash) == {0, voters[0]}


def handoff_return(env):
    replicas, duty = env.voters.replicas, free_duty(env.world.clock)
    return HandoffReturn(env.placement, replicas, replicas[0], duty, env.store.collector)


async def test_a_damaged_record_stays_while_it_may_not_be_copied():
    async with memory_store(devices=4, replicas=3) as env:
        name_hash, voters = await lose_object(env, 1)
        obsolete = AsyncMock(**{"find.return_value": [], "may_copy.return_value": False})
        await handoff_return(env).run_once(obsolete)
        obsolete.may_copy.assert_called()
        assert await holders(env, name_hash) == {0, *voters[:2]}


async def test_damaged_records_do_not_replace_older_writes(monkeypatch):
    monkeypatch.setattr("storage.replicator.handoff_return.LOGGED_REFUSALS_MAX", 1)
    async with memory_store(devices=4, replicas=1) as env:
        container, bodies = await made(env), {}
        hashes = {name: env.hasher("AUTH_a", "c", name) for name in map(str, range(100))}
        for name in [one for one in hashes if 0 not in env.placement.object(0, hashes[one])][:2]:
            bodies[name] = distinct_bytes(100, name)
            await put(env, container, name, bodies[name])
            record, now = await env.store.object(container, name), env.clock.now()
            newer = record._replace(
                write_id=now, created=now, changed=now, location=Location(Where.DAMAGED)
            )
            request = PutObject(0, hashes[name], newer, authority=Authority.PEER)
            await env.devices[0].replica.take([request], 5)
        await return_handoffs(env)
        for name, body in bodies.items():
            assert await Moving(env).get(name) == body
            assert 0 in await holders(env, hashes[name])
