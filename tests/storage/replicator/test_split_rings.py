"""A ring that was split: its balance, its sums, and the duties that compare its partitions."""

import random

import numpy as np
import pytest
import trio

from ring import Ring, RingInputError
from ring.builder import Builder
from storage.auditor.range_audit import read_range
from storage.device.comparison import range_of, ranges_mask
from storage.duties.duty import free_duty
from storage.model.mutation import SumSubranges
from storage.model.object import object_prefix
from storage.model.policies import first_policies
from storage.model.sums import (
    FACT_SUBRANGES,
    RANGE_BITS,
    SUBRANGE_BITS,
    SUBRANGES,
    Sum,
    read_sum,
    ring_key,
    subrange_of,
)
from storage.object import subranges
from storage.placement.voters import Placement
from storage.placement.weights import OVERLOAD
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.replicator.handoff_return import HandoffReturn
from storage.replicator.subranges import sum_subranges
from storage.writer.recount import count_sums
from tests.storage.ledger.test_ledger import SMALL, fsck, ledger_of, made, put
from tests.storage.memory_store import build_ring, memory_store
from tests.storage.replicator.test_replicator import SETTLE_S, replicator_of


def split(ring):
    builder = Builder.load(ring.data)
    builder.split(SUBRANGE_BITS)
    return builder


def assert_sums_match_entries(device):
    with device.index.snapshot() as snapshot:
        sums = {key: read_sum(snapshot, key) for key, _ in snapshot.scan("digests", b"")}
        assert {key: total for key, total in sums.items() if total != Sum()} == count_sums(snapshot)


@pytest.mark.slow
@pytest.mark.sample(width=[3])
@pytest.mark.parametrize("width", [3, 4, 6, 11])
def test_one_rebalance_after_a_split_balances_2400_disks(width):
    builder = Builder(RANGE_BITS, width, overload=OVERLOAD)
    for number in range(2400):
        node = number // 24
        builder.add_device(
            region=1, zone=node % 20, node=f"n{node}", port=1, device=f"d{number}", weight=1.0
        )
    assert builder.rebalance(1, 0.0).balance > 3
    builder.split(SUBRANGE_BITS)
    assert builder.rebalance(2, 0.0).dispersion == 0
    loads = np.bincount(builder.table.ravel())
    assert abs(loads / loads.mean() - 1).max() < 0.03
    with pytest.raises(RingInputError, match="already has 32768 partitions"):
        builder.split(SUBRANGE_BITS)


def test_a_split_changes_neither_devices_nor_handoffs():
    ring, policies = build_ring(12, 6, RANGE_BITS), first_policies(["ec:4+2"])
    before = Placement(ring, ring, {0: ring}, policies)
    after = Placement(ring, ring, {0: Ring.load(split(ring).dump())}, policies)
    for seed in range(100):
        name_hash = random.Random(seed).randbytes(16)
        for lookup in (Placement.object, Placement.fragments, Placement.handoffs):
            assert lookup(after, 0, name_hash) == lookup(before, 0, name_hash)


@pytest.mark.slow
async def test_subranges_are_summed_between_writes(autojump_clock, monkeypatch):
    monkeypatch.setattr(subranges, "STEP_ENTRIES", 1)
    async with memory_store(devices=3, replicas=3, policies=["ec:2+1"]) as env:
        container, device = await made(env), env.devices[0]
        mask = ranges_mask(iter(range(SUBRANGES, 2 * SUBRANGES)))
        for number in range(12):
            await put(env, container, f"o{number}", bytes(3000))
        for number in range(4):
            with pytest.raises(ReplicaFailedError, match="not summed yet"):
                await device.replica.read(reads.RANGE_DIGESTS, ring_key(0), mask)
            await device.replica.commit([SumSubranges(0)], 1)
            await put(env, container, f"o{number}", bytes(4000))
            await env.store.delete_object(container, f"o{11 - number}")
            assert_sums_match_entries(device)
        await sum_subranges(device.replica, 0)
        assert len(await device.replica.read(reads.RANGE_DIGESTS, ring_key(0), mask)) == 12

        device.index.tables["facts"].put(FACT_SUBRANGES + ring_key(0), b"a damaged cursor")
        await put(env, container, "o5", SMALL)
        await sum_subranges(device.replica, 0)
        assert_sums_match_entries(device)


@pytest.mark.slow
async def test_the_subranges_of_one_range_move_separately(autojump_clock):
    async with memory_store(devices=4, replicas=3) as env:
        container, ring = await made(env), build_ring(4, 3)
        hashes = {f"o{n}": env.hasher("AUTH_a", "c", f"o{n}") for n in range(40_000)}
        hashes = {name: value for name, value in hashes.items() if value >= b"\xff\xe0"}
        for number, name in enumerate(hashes):
            await put(env, container, name, bytes(2000 if number % 2 else 10))
        await trio.sleep(2 * SETTLE_S)
        builder = split(ring)
        builder.set_weight(int(builder.table[0, -1]), 0.4)
        builder.rebalance(1, 0.0)
        env.placement.adopt(Placement(ring, ring, {0: Ring.load(builder.dump())}))
        assert len({env.placement.object(0, value) for value in hashes.values()}) > 1

        replicas = {number: device.replica for number, device in env.devices.items()}
        for number in [*replicas] * 2:  # in the first round, peers have no sums yet
            await replicator_of(env, number).run_once()
        for replica in replicas.values():
            duty = free_duty(env.world.clock)
            assert not (
                await HandoffReturn(
                    env.placement, replicas, replica, duty, env.store.collector
                ).run_once()
            ).records_pushed
            for value in hashes.values():
                records = await replica.read(reads.RECORDS, object_prefix(0, value))
                assert bool(records) == (replica.number in env.placement.object(0, value))
            assert not (await replicator_of(env, replica.number).run_once()).ranges_differing

        env.devices[0].replica.failed = "pulled"
        lacking = {
            subrange_of(value) - SUBRANGES
            for value in hashes.values()
            if 0 in env.placement.object(0, value)
        }
        for counts in (await ledger_of(env).read(), fsck(env).counts):
            assert set(counts.rings[-1].short) == lacking != set()
            assert counts.distances.total() == len(hashes)


async def test_the_audit_finds_a_lost_sum_of_a_subrange():
    async with memory_store() as env:
        await put(env, await made(env), "o", SMALL)
        name_hash, device = env.hasher("AUTH_a", "c", "o"), env.devices[0]
        await sum_subranges(device.replica, 0)
        with device.index.batch() as batch:
            assert not read_range(batch, 0, range_of(name_hash)).fault
            batch.delete("digests", ring_key(0) + subrange_of(name_hash).to_bytes(2))
            assert read_range(batch, 0, range_of(name_hash)).fault
