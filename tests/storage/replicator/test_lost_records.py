"""A new device gets the records of objects that have no intact copy."""

from unittest.mock import patch

import pytest
import trio

from storage.duties.duty import free_duty
from storage.placement.voters import Placement, Way
from storage.proxy.engine import Attributes
from storage.replica import reads
from storage.replicator import handoff_return
from storage.replicator.obsolete import ObsoleteRecords
from tests.storage.ledger.test_ledger import SMALL, made, put
from tests.storage.memory_store import build_ring, memory_store
from tests.storage.replicator.test_damage_repair import damage
from tests.storage.replicator.test_handoff_return import holders
from tests.storage.replicator.test_lost_handoffs import lose_object
from tests.storage.replicator.test_replaced_during_proof import ring_without_device_2
from tests.storage.replicator.test_replicator import replicator_of

AGE_S = 200


async def fill(env, number):
    replicator = replicator_of(env, number)
    await trio.sleep(AGE_S)
    assert replicator.is_filled_by(await replicator.run_once())


async def drain(env):
    """Return what device 0 logs in two passes."""
    replicas = {number: device.replica for number, device in env.devices.items()}
    parts = env.placement, replicas, replicas[0], free_duty(env.world.clock), env.store.collector
    handoffs = handoff_return.HandoffReturn(*parts)
    with patch.object(handoff_return, "log") as log:
        for _ in range(2):
            await handoffs.run_once(ObsoleteRecords(env.store, AGE_S / 2))
    return log


async def test_an_old_lost_record_survives_the_drain_of_its_only_device(autojump_clock):
    async with memory_store(devices=4, replicas=1) as env:
        name_hash, (newcomer,) = await lose_object(env, 1)
        old, new, known = build_ring(1, 1), build_ring(4, 1), env.placement.known
        coming = Placement(new, new, {0: new}, known)
        env.placement.adopt(Placement(new, new, {0: old}, known, coming, Way()))
        await fill(env, newcomer)
        env.placement.adopt(coming)
        log = await drain(env)
        assert await holders(env, name_hash) == {newcomer}
        log.error.assert_called_once()


@pytest.mark.parametrize("lacking", [1, 2])
async def test_a_replaced_disk_gets_only_a_majoritys_lost_record(autojump_clock, lacking):
    async with memory_store(devices=4, replicas=3) as env:
        name_hash, voters = await lose_object(env, lacking)
        env.devices[voters[-1]].replica.is_filled = False
        await fill(env, voters[-1])
        assert (voters[-1] in await holders(env, name_hash)) == (lacking == 1)
        env.devices[voters[-1]].replica.is_filled = True
        log = await drain(env)
        assert (log.error.call_count, log.warning.call_count) == (lacking == 1, lacking == 2)


@pytest.mark.parametrize("has_silent_voter", [False, True])
async def test_a_newcomer_gets_all_pages_of_lost_records(autojump_clock, has_silent_voter):
    async with memory_store(devices=4, replicas=4) as env:
        old, new, known = build_ring(3, 3), ring_without_device_2(), env.placement.known
        coming = Placement(new, new, {0: new}, known)
        env.placement.adopt(Placement(old, old, {0: old}, known, coming, Way()))
        container = await made(env)
        for index in range(15):
            await put(env, container, str(index), SMALL)
            for number in range(3) if index < 7 else [0]:
                await damage(env, number, str(index))
        env.devices[2].replica.failed = "away" if has_silent_voter else None
        with patch("storage.replicator.lost_records.DAMAGES_A_ROUND", 2):
            await fill(env, 3)
        assert len(await env.devices[3].replica.read(reads.DAMAGES, b"", 100)) == 7


async def test_a_newcomer_waits_for_a_recent_lost_record(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        old, new, known = build_ring(3, 3), ring_without_device_2(), env.placement.known
        coming = Placement(new, new, {0: new}, known)
        env.placement.adopt(Placement(old, old, {0: old}, known, coming, Way()))
        await put(env, await made(env), "key", SMALL)
        for number in range(3):
            await damage(env, number, "key")
        replicator = replicator_of(env, 3)
        for _ in range(2):  # the first pass copies the rows
            report = await replicator.run_once()
        assert not replicator.is_filled_by(report)
        await fill(env, 3)
        assert len(await env.devices[3].replica.read(reads.DAMAGES, b"", 100)) == 1


async def test_an_older_write_on_the_newcomer_does_not_hide_a_loss(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        old, new, known = build_ring(3, 3), ring_without_device_2(), env.placement.known
        coming = Placement(new, new, {0: new}, known)
        env.placement.adopt(Placement(old, old, {0: old}, known, coming, Way()))
        container = await made(env)
        await put(env, container, "key", SMALL)
        await fill(env, 3)
        await put(env, container, "key", SMALL)
        for number in range(3):
            await damage(env, number, "key")
        await fill(env, 3)
        assert len(await env.devices[3].replica.read(reads.DAMAGES, b"", 100)) == 1
        amended = await env.store.amend_object(
            container, "key", lambda _: Attributes("a/b", {}, {})
        )
        await fill(env, 3)
        name_hash = env.store.hasher(container.account, container.name, "key")
        _, (copy,) = await env.devices[3].replica.read(reads.BUNDLE, 0, [name_hash])
        assert copy.record.changed == amended.changed


async def test_half_of_the_voters_cannot_displace_an_intact_copy(autojump_clock):
    async with memory_store(devices=2, replicas=2) as env:
        container, both, one = await made(env), build_ring(2, 2), build_ring(1, 1)
        await put(env, container, "key", SMALL)
        env.placement.adopt(Placement(both, both, {0: one}, env.placement.known))
        await put(env, container, "key", SMALL)  # like a failed write, it reaches only device 0
        env.placement.adopt(Placement(both, both, {0: both}, env.placement.known))
        await damage(env, 0, "key")
        env.devices[1].replica.is_filled = False
        await fill(env, 1)
        env.devices[1].replica.is_filled = True
        assert await env.devices[1].replica.read(reads.DAMAGES, b"", 100) == []
