"""A former voter keeps its copy if a voter fails, or differs, in the last step of the proof."""

from unittest.mock import patch

import pytest
import trio

from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.model.due import owed_row_key
from storage.model.mutation import Authority, OweRow, Promise, PutObject
from storage.model.object import object_prefix
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from storage.replicator import obsolete
from storage.writer.client import CommitUnknownError, DeviceUnavailableError
from tests.distinct import distinct_bytes
from tests.storage.ledger.test_ledger import made, put
from tests.storage.memory_store import memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import Moving
from tests.storage.replicator.test_damage_repair import repair_of
from tests.storage.replicator.test_handoff_return import holders, rot
from tests.storage.replicator.test_refused_handoffs import return_handoffs

DATA, OTHER = distinct_bytes(100, "data"), distinct_bytes(100, "other")


@pytest.fixture
async def env(autojump_clock):
    """The device `former` holds a copy of `record`, on which it has no vote."""
    async with memory_store(devices=4, replicas=3) as env:
        env.container, env.former = await made(env), env.devices[0].replica
        hashes = {name: env.hasher("AUTH_a", "c", name) for name in map(str, range(100))}
        name = next(one for one in hashes if 0 not in env.placement.object(0, hashes[one]))
        env.name_hash, env.prefix = hashes[name], object_prefix(0, hashes[name])
        env.owners = [env.devices[one].replica for one in env.placement.object(0, env.name_hash)]
        await put(env, env.container, name, DATA)
        await trio.sleep(1)
        _, (copy,) = await env.owners[0].read(reads.BUNDLE, 0, [env.name_hash])
        assert await copy_record(copy, 0, env.owners[0], env.former, free_duty(env.world.clock))
        env.record = copy.record
        yield env


@pytest.mark.parametrize("error", [DeviceUnavailableError, CommitUnknownError])
async def test_a_copy_stays_until_every_voter_knows_that_its_row_may_be_missing(
    env, autojump_clock, error
):
    record, last = env.record, env.owners[-1]
    names = record.account, record.container, record.container_id, record.name
    note = OweRow(owed_row_key(env.prefix, record.changed), *names, record.created)
    await env.former.take([note], 5)
    with patch.object(last, "commit", side_effect=error("injected")):
        await return_handoffs(env)
    assert 0 in await holders(env, env.name_hash)
    await return_handoffs(env)
    assert await holders(env, env.name_hash) == {1, 2, 3}
    assert await last.owed_row(env.prefix, record.changed) == note


async def test_a_damaged_copy_is_left_to_repair_if_a_voter_has_an_intact_one(env, autojump_clock):
    rot(env, 0, env.record.payload_id)
    await set_aside(env.former, env.prefix, env.record.write_id)
    with patch("storage.replicator.handoff_return.log") as log:
        await return_handoffs(env)
    log.error.assert_not_called()  # the object is not reported as lost
    assert 0 in await holders(env, env.name_hash)
    await repair_of(env, 0).run_once()
    await return_handoffs(env)
    assert await holders(env, env.name_hash) == {1, 2, 3}
    assert await Moving(env).get(env.record.name) == DATA


async def refuse_overwrite(env):
    """Store an overwrite on the former voter alone, which a later round keeps from the voters."""
    now = env.clock.now()
    record = env.record._replace(write_id=now, created=now, changed=now)
    await env.former.take([PutObject(0, env.name_hash, record, DATA, authority=Authority.PEER)], 5)
    for voter in env.owners:
        await voter.commit([Promise(env.prefix, env.clock.now())], 5)


async def test_a_refused_write_stays_if_a_voter_fails_before_the_last_check(env, autojump_clock):
    await refuse_overwrite(env)
    async with paused(lambda: return_handoffs(env), obsolete, "_can_do_without"):
        env.owners[-1].failed = "pulled"
    env.owners[-1].failed = None
    assert 0 in await holders(env, env.name_hash)
    await return_handoffs(env)
    assert await holders(env, env.name_hash) == {1, 2, 3}


@pytest.mark.parametrize("is_needed", [False, True])
async def test_another_version_does_not_decide_about_a_refused_write(
    env, autojump_clock, is_needed
):
    """The newer version is intact, but the voters may need the payload of the older one."""
    arguments = env.container, env.record.name, Attributes("", {}, {}), BytesBody(OTHER)
    await env.store.put_object(*arguments, versioned=Versioning.ENABLED)
    await trio.sleep(1)
    amended = env.record._replace(changed=env.clock.now())
    await env.former.take([PutObject(0, env.name_hash, amended, DATA, authority=Authority.PEER)], 5)
    for voter in env.owners:
        await voter.commit([Promise(env.prefix, env.clock.now())], 5)
        if is_needed:
            rot(env, voter.number, env.record.payload_id)
            await set_aside(voter, env.prefix, env.record.write_id)
    await return_handoffs(env)
    assert (0 in await holders(env, env.name_hash)) is is_needed
    assert await Moving(env).get(env.record.name) == OTHER
