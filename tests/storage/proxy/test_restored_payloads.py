"""A copy in the trash repairs an object whose voters have only damaged ones."""

import pytest

from storage.duties.copying import copy_record
from storage.duties.duty import free_duty
from storage.model.errors import PayloadLostError
from storage.model.mutation import TrashObject
from storage.model.object import Where
from storage.proxy.engine import Attributes
from storage.proxy.payloads.copying import set_aside
from storage.replica import reads
from storage.replicator.damage_repair import DamageRepair
from storage.replicator.handoff_return import HandoffReturn
from tests.storage.proxy import test_restores
from tests.storage.proxy.test_restores import DATA, ONE, SMALL, THREE
from tests.storage.replicator.test_handoff_return import rot

bucket, policy = test_restores.bucket, test_restores.policy
each_size = pytest.mark.parametrize("data", [SMALL, DATA], ids=["small", "large"])


async def trash_handoffs(bucket, data):
    """Store an object, and put a copy into the trash of each device that is not its voter."""
    record, where = await bucket.put("o", data), await bucket.where()
    source, duty = bucket.replicas[where.voters[0]], free_duty(bucket.memory.world.clock)
    _, (copy,) = await source.read(reads.BUNDLE, where.policy, [where.hash])
    others = [replica for replica in bucket.replicas if replica.number not in where.voters]
    for replica in others:
        assert await copy_record(copy, where.policy, source, replica, duty)
        trash = TrashObject(where.policy, where.hash, record.write_id, record.changed)
        await replica.take([trash], 5)
    return record, where, [replica.number for replica in others]


def corrupt(bucket, number, record):
    if record.location.where == Where.INLINE:
        rot(bucket.memory, number, record.payload_id)
    else:
        path, offset = bucket.memory.devices[number].payloads.locate(record.payload_id)
        bucket.memory.disk.files[path].written[offset + 5] ^= 1


async def quarantine(bucket, numbers, record):
    for number in numbers:
        corrupt(bucket, number, record)
        await set_aside(bucket.replicas[number], (await bucket.where()).prefix, record.write_id)


async def return_handoffs(bucket):
    memory, replicas = bucket.memory, dict(enumerate(bucket.replicas))
    duty = free_duty(memory.world.clock)
    for local in bucket.replicas:
        await HandoffReturn(
            memory.placement, replicas, local, duty, bucket.store.collector
        ).run_once()


async def repair(bucket, number):
    memory, replicas = bucket.memory, dict(enumerate(bucket.replicas))
    clock, restore = memory.world.clock, bucket.store.trash.restore_name
    await DamageRepair(
        clock, memory.placement, replicas, replicas[number], free_duty(clock), restore=restore
    ).run_once()


@each_size
@pytest.mark.parametrize("policy", [THREE, ONE])
@pytest.mark.parametrize("is_amended", [False, True])
async def test_a_review_repairs_the_voters_once(autojump_clock, bucket, data, is_amended):
    record, where, _ = await trash_handoffs(bucket, data)
    if is_amended:
        await bucket.store.amend_object(
            await bucket.container(), "o", lambda old: Attributes("", {"a": "b"}, old.system)
        )
    await quarantine(bucket, where.voters, record)
    assert await bucket.review() == 1
    await return_handoffs(bucket)
    assert (await bucket.review(), await bucket.get("o"), bucket.faults("o")) == (0, data, [])
    current = await bucket.store.object(await bucket.container(), "o")
    assert ("a" in current.metadata) == is_amended
    for number in where.voters:
        assert not await bucket.replicas[number].read(reads.DAMAGES, b"", 1)


@each_size
async def test_a_repair_restores_although_only_its_own_damage_is_known(
    autojump_clock, bucket, data
):
    record, where, _ = await trash_handoffs(bucket, data)
    first, *others = where.voters
    await quarantine(bucket, [first], record)
    for number in others:
        corrupt(bucket, number, record)
    for _ in range(2):  # the first attempt to copy a file finds its damage
        await repair(bucket, first)
    assert await bucket.get("o") == data


@each_size
async def test_nothing_is_restored_while_a_voter_has_an_intact_copy(autojump_clock, bucket, data):
    record, where, _ = await trash_handoffs(bucket, data)
    await quarantine(bucket, where.voters[:2], record)
    assert not await bucket.review()
    await repair(bucket, where.voters[0])
    assert bucket.total() == 0


async def test_a_repair_does_not_search_because_its_peers_are_down(
    autojump_clock, bucket, monkeypatch
):
    record, where, _ = await trash_handoffs(bucket, SMALL)
    await quarantine(bucket, where.voters[:1], record)
    for number in where.voters[1:]:
        bucket.replicas[number].failed = "pulled"
    monkeypatch.setattr(bucket.store.trash, "_search", None)
    await repair(bucket, where.voters[0])


async def test_an_old_write_does_not_replace_a_damaged_one(autojump_clock, bucket):
    _, where, _ = await trash_handoffs(bucket, SMALL)
    await quarantine(bucket, where.voters, await bucket.put("o", DATA))
    assert (await bucket.review(), bucket.total()) == (0, 0)


@each_size
async def test_a_damaged_copy_in_the_trash_is_tried_at_most_once(autojump_clock, bucket, data):
    record, where, (holder,) = await trash_handoffs(bucket, data)
    corrupt(bucket, holder, record)
    await quarantine(bucket, where.voters, record)
    for _ in range(3):
        await bucket.review()
        await return_handoffs(bucket)
    assert bucket.total() <= 1
    with pytest.raises(PayloadLostError):
        await bucket.get("o")


@each_size
@pytest.mark.parametrize("policy", [ONE])
async def test_one_intact_copy_among_damaged_ones_is_enough(autojump_clock, bucket, data):
    record, where, holders = await trash_handoffs(bucket, data)
    for number in holders[:-1]:
        corrupt(bucket, number, record)
    await quarantine(bucket, where.voters, record)
    assert await bucket.review()
    await return_handoffs(bucket)
    assert await bucket.get("o") == data
