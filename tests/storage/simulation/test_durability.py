"""The invariant after every commit reports each kind of loss, although no client reads."""

import random
from collections import Counter
from contextvars import ContextVar
from dataclasses import replace
from functools import partial

import pytest
import trio

from atoll.cluster import update_cluster
from storage.model.fragments import TABLE as FRAGMENT_TABLE
from storage.model.fragments import fragment_key, map_of
from storage.model.lineage import reissued
from storage.model.mutation import (
    Authority,
    DropCollection,
    DropFragments,
    PutObject,
    WithdrawObject,
)
from storage.model.object import Location, Where, object_prefix, tombstone
from storage.model.row import STORAGE_CLASS
from storage.model.tiers import tier_object_of
from storage.model.trash import to_trash
from storage.node.planning import plan_change
from storage.placement.rings import write_rings
from storage.placement.rings_file import Stage
from storage.proxy.engine import Attributes, BytesBody
from storage.s3.encryption.seal import Mode, Seal
from storage.simulation import machine
from storage.simulation.activity import RunContext
from storage.simulation.checker import Checker, ViolationError
from storage.simulation.cluster import CODED, COLD_CLASS, REPLICATED, Cluster, Shape
from storage.simulation.durability import Durability
from storage.simulation.faults import DATA, INDEX_DISK_LOST, Commit, FaultInjector
from storage.simulation.index_disks import IndexDisks
from storage.simulation.seeded import current_scheduler, run_seeded
from storage.simulation.stored import Stored
from tests.distinct import distinct_bytes

CLUSTER, DURABILITY = ContextVar("cluster"), ContextVar("durability")


async def put(store, policy, system=()):
    await store.create_container("a", "c", {}, policy)
    container, attributes = await store.container("a", "c"), Attributes("", {}, dict(system))
    await store.put_object(container, "o", attributes, BytesBody(distinct_bytes(5000)))
    await trio.sleep(1)
    return await store.object(container, "o"), store.hasher("a", "c", "o")


async def trash_records(node):
    record, name_hash = await put(node.store, REPLICATED)
    withdrawal = WithdrawObject(REPLICATED, name_hash, record.write_id, record.changed)
    for replica in node.replicas.values():
        await replica.take([to_trash(withdrawal)], 1)


async def drop_one_fragment(node):
    record, name_hash = await put(node.store, CODED)
    await node.replicas[0].take([DropFragments(CODED, name_hash, record.payload_id)], 1)


async def drop_rebuilt_fragment(node):
    """The first holder has lost the fragment without a commit, as a dead device does."""
    record, name_hash = await put(node.store, CODED)
    holder = await rebuild_elsewhere(node, record, name_hash)
    await DURABILITY.get().check_at_rest()
    await node.replicas[holder].take([DropFragments(CODED, name_hash, record.payload_id, 0)], 1)


async def rebuild_elsewhere(node, record, name_hash):
    """Give fragment 0 to another device, which is returned, and take it from its holder unseen."""
    former, holder = map_of(record).devices[:2]
    key = fragment_key(object_prefix(CODED, name_hash), record.payload_id, 0)
    cluster = CLUSTER.get()
    indexes = cluster.machines[0].indexes
    value = indexes[former].durable().get(FRAGMENT_TABLE, key)
    before = indexes[holder].durable()
    indexes[former].tables[FRAGMENT_TABLE].delete(key)
    indexes[holder].tables[FRAGMENT_TABLE].put(key, value)
    changes = [(FRAGMENT_TABLE, key, value)]
    cluster.faults.check_commit(Commit(holder, changes, before, indexes[holder].durable()))
    return holder


async def delete_tier_object(node):
    record, _ = await put(node.store, REPLICATED, {STORAGE_CLASS: COLD_CLASS})
    target = tier_object_of(record)
    await node.store.delete_object(await node.store.container("a", target.container), target.name)


async def undo_overwrites(node):
    """Each device in turn takes an overwrite, and gets the record back without its payload."""
    record, name_hash = await put(node.store, REPLICATED)
    clock = node.store.records.context.clock
    for replica in node.replicas.values():
        newer = tombstone("a", "c", "o", record.container_id, clock.now())
        await replica.take([PutObject(REPLICATED, name_hash, newer)], 1)
        hollow = reissued(record, clock.now())._replace(location=Location(Where.DAMAGED))
        for other in node.replicas.values():
            undo = PutObject(REPLICATED, name_hash, hollow, authority=Authority.PEER)
            await other.take([undo], 1)


async def drop_container(node, count=3):
    await put(node.store, REPLICATED)
    drop = DropCollection(
        node.store.hasher("a", "c"), (await node.store.container("a", "c")).latest
    )
    for number in range(count):
        await node.replicas[number].take([drop], 1)


def sealed(key_version):
    return Seal(Mode.CLUSTER, b"id", key_version=key_version, wrapped_key=b"key").to_system()


async def erase_key(node, rewrapped_on=1):
    record, name_hash = await put(node.store, REPLICATED, sealed(1))
    record = reissued(record, node.store.records.context.clock.now())
    record = record._replace(system={**record.system, **sealed(2)})
    for number in range(rewrapped_on):
        rewrap = PutObject(REPLICATED, name_hash, record, authority=Authority.PEER)
        await node.replicas[number].take([rewrap], 1)
    disk = CLUSTER.get().machines[0].disk
    update_cluster(disk, DATA.root, lambda keys: replace(keys, encryption_secrets=("", "ab" * 32)))
    await node.store.create_container("a", "other", {})


SHAPE = Shape(1, 3, 3, 1, coded=(2, 1), has_tiers=True)


def run_checked(monkeypatch, action, shape=SHAPE):
    monkeypatch.setattr(machine, "DUTIES", ())
    rng = random.Random(0)
    faults = FaultInjector(rng, shape.devices, lambda *_: None)
    faults.counts["bits rot"] = 1  # it spares a copy, so it excuses no loss
    cluster = Cluster(shape, rng, faults)
    run = RunContext(0, 0, cluster, rng, Checker(), (), faults.note, Counter(), False)
    durability = Durability(run)
    faults.commit_checks.append(durability.check_commit)

    async def main():
        CLUSTER.set(cluster)
        DURABILITY.set(durability)
        with trio.move_on_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(current_scheduler().raise_failure)
                nursery.start_soon(cluster.run)
                await trio.sleep(2)
                await action(cluster.workers[0].node)

    run_seeded(0, main)


@pytest.mark.parametrize(
    ("destroy", "loss"),
    [
        (trash_records, "its record"),
        (undo_overwrites, "its payload"),
        (drop_one_fragment, "fragment"),
        (drop_rebuilt_fragment, "fragment 0"),
        (delete_tier_object, "its tier object"),
        (drop_container, "its container's record"),
        (erase_key, "version 1 of its master key"),
    ],
)
def test_a_loss_is_reported(monkeypatch, destroy, loss):
    with pytest.raises(ExceptionGroup) as raised:
        run_checked(monkeypatch, destroy)
    assert raised.group_contains(ViolationError, match=f"'a/c/o' lacks {loss}")


def test_a_key_may_be_erased_once_a_majority_has_the_rewrapped_record(monkeypatch):
    run_checked(monkeypatch, partial(erase_key, rewrapped_on=2))


def test_a_container_may_lose_all_its_records_but_one(monkeypatch):
    run_checked(monkeypatch, partial(drop_container, count=2))


def test_a_rebuilt_fragment_may_be_dropped_until_the_cluster_has_healed(monkeypatch):
    dropped = []

    async def abandon_repair(node):
        record, name_hash = await put(node.store, CODED)
        holder = await rebuild_elsewhere(node, record, name_hash)
        drop = DropFragments(CODED, name_hash, record.payload_id, 0)
        dropped.extend(await node.replicas[holder].take([drop], 1))

    run_checked(monkeypatch, abandon_repair)
    assert dropped


def delete_on_two_of_four_voters(monkeypatch, stage, deleting=slice(2)):
    """Two of three voters take a deletion, while the newest rings already have a fourth."""
    dropped = []

    async def delete(node):
        record, name_hash = await put(node.store, CODED)
        cluster = CLUSTER.get()
        voters = cluster.placement.object(CODED, name_hash)
        plan = plan_change(cluster.newest, "", lambda ring: ring.set_weight(voters[0], 0), 10**6)
        joined = replace(plan.file, cluster_id=cluster.newest.file.cluster_id, joined=1)
        write_rings(cluster.machines[0].disk, DATA.rings, replace(joined, stage=stage))
        assert (len(voters), len(cluster.placement.object(CODED, name_hash))) == (3, 4)
        now = node.store.records.context.clock.now()
        deletion = PutObject(CODED, name_hash, tombstone("a", "c", "o", record.container_id, now))
        for number in cluster.placement.object(CODED, name_hash)[deleting]:
            await node.replicas[number].take([deletion], 1)
        drop = DropFragments(CODED, name_hash, record.payload_id)
        dropped.extend(await node.replicas[map_of(record).devices[0]].take([drop], 1))

    run_checked(monkeypatch, delete, Shape(1, 5, 3, 1, coded=(2, 2)))
    return dropped


@pytest.mark.parametrize("stage", [Stage.JOINING, Stage.FENCED])
def test_the_previous_voters_may_delete_an_object_while_a_voter_joins(monkeypatch, stage):
    assert delete_on_two_of_four_voters(monkeypatch, stage)


@pytest.mark.parametrize(
    ("stage", "deleting"),
    [(Stage.PROVING, slice(2)), (Stage.JOINING, slice(2, 4))],
    ids=["the previous rings are fenced", "one is the newcomer"],
)
def test_two_of_four_voters_are_otherwise_no_majority(monkeypatch, stage, deleting):
    with pytest.raises(ExceptionGroup) as raised:
        delete_on_two_of_four_voters(monkeypatch, stage, deleting)
    assert raised.group_contains(ViolationError, match="'a/c/o' lacks fragment 0")


def test_an_outdated_tombstone_of_a_tier_object_is_no_loss(monkeypatch):
    """A writer cancels an unconfirmed record with a tombstone, and one device misses the retry."""
    stored = []

    async def put_with_retry(node):
        writes, clock = node.store.records.writes, node.store.records.context.clock
        send, earlier = writes.send, clock.now()

        async def miss_one_device(target, requests, rows, record, **options):
            if record.container != "c":
                cancelled = tombstone(
                    "a", record.container, record.name, record.container_id, earlier
                )
                request = PutObject(target.name.policy, target.name.hash, cancelled)
                await node.replicas[0].take([request], 1)
                requests = {number: one for number, one in requests.items() if number != 0}
            await send(target, requests, rows, record, **options)

        writes.send = miss_one_device
        stored.append(await put(node.store, REPLICATED, {STORAGE_CLASS: COLD_CLASS}))

    run_checked(monkeypatch, put_with_retry)
    assert stored


def test_a_device_keeps_its_writes_while_it_replays_its_journal(monkeypatch):
    """Its index passes through earlier states, while the other devices commit and are checked."""
    monkeypatch.setattr(machine, "DUTIES", ())
    rng = random.Random(0)
    faults = FaultInjector(rng, 3, lambda *_: None)
    cluster = Cluster(Shape(1, 3, 3, 1), rng, faults)
    holders = []

    def count_holders(commit):
        if commit.is_replay:
            versions = Stored(cluster).versions(cluster.hasher("a", "c", "o"), [REPLICATED])
            holders.append(sum(map(len, versions.values())))

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(2)
            await put(cluster.workers[0].node.store, REPLICATED)
            faults.commit_checks.append(count_holders)
            cluster.machines[0].cut_power()
            await trio.sleep(10)
            nursery.cancel_scope.cancel()

    run_seeded(0, main)
    assert set(holders) == {3}


def test_the_only_copy_exists_while_the_disk_of_its_index_is_away(monkeypatch):
    monkeypatch.setattr(machine, "DUTIES", ())
    monkeypatch.setattr("storage.simulation.index_disks.DELAY_S_MAX", 10)
    rng = random.Random(0)
    faults = FaultInjector(rng, 1, lambda *_: None)
    monkeypatch.setattr(faults, "happens", lambda kind, _: kind == INDEX_DISK_LOST)
    cluster = Cluster(Shape(1, 1, 1, 1, has_index_disks=True), rng, faults)
    disks = IndexDisks(cluster, random.Random(0))

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(2)
            async with trio.open_nursery() as fault:
                fault.start_soon(disks.strike, 0)
                await trio.sleep(1)
                _, name_hash = await put(cluster.workers[0].node.store, REPLICATED)
            assert Stored(cluster).versions(name_hash, [REPLICATED])
            nursery.cancel_scope.cancel()

    run_seeded(0, main)
