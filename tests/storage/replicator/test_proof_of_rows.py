"""A new voter's proof covers all earlier rows, even if its clock is behind or its disk is full."""

from unittest.mock import patch

import pytest
import trio

from ring import Ring
from ring.builder import Builder
from storage.model.listing import Query
from storage.model.mutation import PutObject, PutRow
from storage.model.object import object_prefix
from storage.model.row import Row
from storage.placement.voters import Placement, Way
from storage.replica import reads
from tests.storage.memory_store import build_ring, memory_store
from tests.storage.proxy.test_deletion_bans import Bucket
from tests.storage.replicator.test_replaced_during_proof import ring_without_device_2
from tests.storage.replicator.test_replicator import SETTLE_S, replicator_of
from tests.storage.replicator.test_row_repair import set_clock

DAY_S = 86_400


def step(env, way, rings=None):
    """Without other rings, device 3 takes the place of device 2."""
    old, new = rings or (build_ring(3, 3), ring_without_device_2())
    known = env.placement.known
    coming = Placement(new, new, {0: new}, known)
    env.placement.adopt(Placement(old, old, {0: old}, known, coming, way))


@pytest.fixture
async def bucket(autojump_clock):
    """Its only row is on devices 0 and 2, and device 3 has just joined with everything else."""
    async with memory_store(devices=4, replicas=4) as env:
        step(env, Way())
        bucket = await Bucket.create(env)
        await trio.sleep(2 * SETTLE_S)
        await replicator_of(env, 3).run_once()
        bucket.replicas[1].failed = "down"
        await bucket.put()
        bucket.replicas[1].failed = None
        step(env, Way(joined=1))
        await copy_record_to_all(bucket)
        yield bucket


async def copy_record_to_all(bucket):
    name_hash = bucket.memory.hasher("a", "c", "o")
    record = await bucket.replicas[0].read(reads.NEWEST, object_prefix(0, name_hash))
    await bucket.commit(PutObject(0, name_hash, record, b"x"), 1, 3)


@pytest.mark.parametrize("behind_s", [0, 3, 19, DAY_S])
async def test_an_acknowledged_row_stays_on_a_majority(autojump_clock, bucket, behind_s):
    env = bucket.memory
    bucket.replicas[2].failed = "dead"
    set_clock(env, -behind_s)
    env.clock.drift_ms = -1000 * behind_s if behind_s > 20 else 0  # as the clock watch does
    replicator = replicator_of(env, 3)
    await trio.sleep(0.5)
    is_proven = replicator.is_filled_by(await replicator.run_once())
    set_clock(env, 0)
    env.clock.drift_ms = 0
    if not is_proven:
        await trio.sleep(SETTLE_S)
        assert replicator.is_filled_by(await replicator.run_once())

    step(env, Way(joined=1, left=1))
    bucket.replicas[0].failed = "down"
    assert [one.name for one in await env.store.list_objects(bucket.record, Query())] == ["o"]


@pytest.mark.parametrize("trouble", ["clock", "space"])
async def test_a_refused_copy_fails_the_proof(autojump_clock, trouble):
    async with memory_store(devices=4, replicas=4) as env:
        step(env, Way())
        bucket, replicator = await Bucket.create(env), replicator_of(env, 3)
        await trio.sleep(4 * SETTLE_S)
        if trouble == "clock":
            await replicator.run_once()  # so that only the row is missing
        row = PutRow(*bucket.hashes, bucket.record.id, "o", Row(env.clock.now(), False))
        await bucket.commit(row, 0, 2)
        step(env, Way(joined=1))

        set_clock(env, -15 if trouble == "clock" else 0)
        room_bytes = 2**30 if trouble == "clock" else 1000
        with patch.object(env.devices[3].writer, "_room_bytes", return_value=room_bytes):
            assert not replicator.is_filled_by(await replicator.run_once())
        set_clock(env, 0)
        await trio.sleep(2 * SETTLE_S)
        assert replicator.is_filled_by(await replicator.run_once())
        assert await bucket.replicas[3].read(reads.ROW, bucket.record.id, "o") == row.row


async def test_an_accounts_row_from_the_future_keeps_out_no_other(autojump_clock, bucket):
    env, account_hash = bucket.memory, bucket.hashes[0]
    account = await env.store.accounts.newest(account_hash)
    owner, now_ms = (account_hash, account_hash, account.id), env.clock.latest_ms
    await bucket.commit(PutRow(*owner, "good", Row(env.clock.now(), False)), 0, 1, 2)
    set_clock(env, DAY_S)
    await bucket.commit(PutRow(*owner, "future", Row(env.clock.now(), False)), 0, 1, 2)
    set_clock(env, 0)
    env.clock.fall_back(now_ms)

    replicator = replicator_of(env, 3)
    await trio.sleep(2 * SETTLE_S)
    assert replicator.is_filled_by(await replicator.run_once())
    assert await bucket.replicas[3].read(reads.ROW, account.id, "good")


async def test_rows_move_after_a_single_nodes_clock_is_set_back(autojump_clock):
    builder = Builder(4, 1)
    for number in range(2):
        place = {"region": 1, "zone": 1, "node": "127.0.0.1", "port": 6200}
        builder.add_device(**place, device=f"d{number}", weight=float(number))
    builder.rebalance(1, 0.0)
    rings = build_ring(1, 1), Ring.load(builder.dump())

    async with memory_store(devices=2, replicas=1) as env:
        step(env, Way(), rings)
        bucket = await Bucket.create(env)
        set_clock(env, DAY_S)
        await bucket.put()
        set_clock(env, 0)
        await trio.sleep(2 * SETTLE_S)
        replicator = replicator_of(env, 1)
        await replicator.run_once()
        step(env, Way(joined=1), rings)
        replicator.expect_all()
        assert replicator.is_filled_by(await replicator.run_once())

        step(env, Way(joined=1, left=1), rings)
        assert [one.name for one in await env.store.list_objects(bucket.record, Query())] == ["o"]


async def test_later_writes_do_not_delay_the_proof(autojump_clock, bucket):
    env = bucket.memory
    replicator = replicator_of(env, 3)
    await trio.sleep(SETTLE_S + 1)
    in_flight = PutRow(*bucket.hashes, bucket.record.id, "later", Row(env.clock.now(), False))
    await bucket.commit(in_flight, 0)
    report = await replicator.run_once()
    assert report.young
    assert replicator.is_filled_by(report)
