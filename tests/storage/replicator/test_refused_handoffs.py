"""A former voter drops a failed write that the voters keep refusing."""

from unittest.mock import patch

import pytest
import trio

from storage.duties.duty import free_duty
from storage.model.lock import HOLD
from storage.model.mutation import Authority, Promise, PutObject, WithdrawObject
from storage.model.object import buried, object_prefix, tombstone
from storage.model.trash import walk_trash
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from storage.replicator import handoff_return
from storage.replicator.handoff_return import HandoffReturn
from storage.replicator.losses import record_loss
from storage.replicator.obsolete import ObsoleteRecords
from tests.storage.ledger.test_ledger import SMALL
from tests.storage.memory_store import memory_store
from tests.storage.replicator.test_handoff_return import hand_off, holders, rot

VOTERS = {1, 2, 3}


@pytest.fixture
async def env(autojump_clock):
    """Device 0 has lost its vote on `record`."""
    async with memory_store(devices=4, replicas=3) as env:
        env.devices[0].writer.trash.is_enabled = True
        env.name_hash = min(await hand_off(env))
        env.prefix = object_prefix(0, env.name_hash)
        env.record = await env.devices[0].replica.read(reads.NEWEST, env.prefix)
        await trio.sleep(1)
        yield env


async def fail_write(env, kind, promised_by=VOTERS):
    """Store a write on device 0 alone, and begin a later round that writes nothing."""
    old, now = env.record, env.clock.now()
    record = {
        "deletion": tombstone(old.account, old.container, old.name, old.container_id, now),
        "overwrite": old._replace(write_id=now, created=now, changed=now),
        "metadata": old._replace(changed=now),
    }[kind]
    ask = PutObject(0, env.name_hash, record, SMALL * record.is_data, authority=Authority.PEER)
    await env.devices[0].replica.take([ask], 5)
    for number in promised_by:
        await env.devices[number].replica.commit([Promise(env.prefix, env.clock.now())], 5)


async def return_handoffs(env):
    replicas = env.voters.replicas
    duty, obsolete = free_duty(env.world.clock), ObsoleteRecords(env.store, 86400)
    await HandoffReturn(env.placement, replicas, replicas[0], duty, env.store.collector).run_once(
        obsolete
    )


@pytest.mark.parametrize("kind", ["deletion", "overwrite", "metadata"])
async def test_a_write_that_a_later_round_keeps_out_is_dropped(env, kind):
    await fail_write(env, kind)
    await return_handoffs(env)
    assert await holders(env, env.name_hash) == VOTERS
    for number in VOTERS:
        assert await env.devices[number].replica.read(reads.NEWEST, env.prefix) == env.record
    with env.devices[0].index.snapshot() as snapshot:
        trashed = {entry.name_hash for entry in walk_trash(snapshot)}
    assert (env.name_hash in trashed) is (kind != "deletion")  # a tombstone has nothing to keep


async def test_a_deletion_that_a_lock_keeps_out_is_dropped(env):
    container = await env.store.container(env.record.account, env.record.container)
    held = Attributes("", {}, {HOLD: "ON"})
    locked = await env.store.put_object(
        container, env.record.name, held, BytesBody(SMALL), versioned=Versioning.ENABLED
    )
    await trio.sleep(1)
    grave = PutObject(0, env.name_hash, buried(locked, env.clock.now()), authority=Authority.PEER)
    await env.devices[0].replica.take([grave], 5)
    for _ in range(2):
        await return_handoffs(env)
    assert await holders(env, env.name_hash) == VOTERS
    assert await env.store.object(container, locked.name) == locked


@pytest.mark.parametrize("doubt", ["silent", "unfilled", "accepted loss"])
async def test_it_stays_if_it_may_have_been_acknowledged(env, doubt):
    await fail_write(env, "overwrite")
    last = env.devices[env.placement.object(0, env.name_hash)[-1]].replica
    if doubt == "accepted loss":
        await record_loss(env.store, last)
    last.is_filled = doubt != "unfilled"
    last.failed = "pulled" if doubt == "silent" else None
    await return_handoffs(env)
    last.failed = None
    assert 0 in await holders(env, env.name_hash)


async def test_it_stays_if_a_voter_has_accepted_it(env):
    await fail_write(env, "overwrite", promised_by=env.placement.object(0, env.name_hash)[1:])
    await return_handoffs(env)
    assert 0 in await holders(env, env.name_hash)


async def damage(env, numbers):
    for number in numbers:
        rot(env, number, env.record.payload_id)
        await set_aside(env.devices[number].replica, env.prefix, env.record.write_id)


async def empty_first_voter(env):
    """Take the record from the voter that is asked first; return it and the others."""
    first, *others = env.placement.object(0, env.name_hash)
    withdrawal = WithdrawObject(0, env.name_hash, env.record.write_id, env.record.changed)
    await env.devices[first].replica.take([withdrawal], 5)
    return first, others


@pytest.mark.parametrize("is_first_empty", [False, True])
async def test_it_stays_if_it_has_the_last_intact_payload(env, is_first_empty):
    await damage(env, VOTERS)
    if is_first_empty:
        await empty_first_voter(env)
    await fail_write(env, "metadata")
    with patch.object(handoff_return, "log") as log:
        await return_handoffs(env)
    assert 0 in await holders(env, env.name_hash)
    assert log.warning.call_args.kwargs["object"].endswith(f"/{env.record.name}")


async def test_a_deletion_has_no_payload_to_keep(env):
    await damage(env, VOTERS)
    await fail_write(env, "deletion")
    await return_handoffs(env)
    assert await holders(env, env.name_hash) == VOTERS


async def test_an_acknowledged_write_stays_while_a_voter_lags_behind_a_later_round(env):
    first, others = await empty_first_voter(env)
    amended = env.record._replace(changed=env.clock.now())
    await env.devices[first].replica.commit([Promise(env.prefix, amended.changed)], 5)
    for number in others:
        ask = PutObject(0, env.name_hash, amended, SMALL, authority=Authority.PEER)
        await env.devices[number].replica.take([ask], 5)
    await damage(env, others)
    await return_handoffs(env)
    assert 0 in await holders(env, env.name_hash)
