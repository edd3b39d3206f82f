"""The keepers of several nodes move the same fragments, and none removes the last copy."""

from contextlib import asynccontextmanager
from itertools import count

import trio

from storage.placement.voters import Placement
from tests.storage.memory_store import build_ring
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.reconstruction import Keeper
from tests.storage.reconstructor.test_reconstructor import places, pull

DATA = some_bytes(5000)


def placement(store, devices, coming=None):
    ring = build_ring(devices, 3)
    return Placement(
        ring, ring, {store.container.policy: ring}, store.memory.placement.known, coming
    )


@asynccontextmanager
async def moving_object():
    """Yield a store, and an object whose fragments the ring of five devices all puts elsewhere."""
    async with coded("ec:2+1", devices=6) as store:
        new = placement(store, 5)
        for name in map(str, count()):
            targets = new.fragments(store.container.policy, store.prefix(name)[2:])
            if all(old != target for old, target in zip(store.devices(name), targets, strict=True)):
                yield store, await store.put(name, DATA), targets
                return


def pause_before(repairs, method):
    resume, original = trio.Event(), getattr(repairs, method)

    async def paused(*arguments, **options):
        await resume.wait()
        return await original(*arguments, **options)

    setattr(repairs, method, paused)
    return resume


async def test_a_slow_keeper_keeps_the_fragments_that_a_faster_one_moved(autojump_clock):
    async with moving_object() as (store, record, targets):
        before, prefix = store.archives(record.write_id), store.prefix(record.name)
        slow, fast = (Keeper(store, placement=placement(store, 5)).repairs for _ in range(2))
        resume = pause_before(slow, "_make")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(slow.repair, prefix, record)
            await trio.sleep(1)
            await fast.repair(prefix, record)
            resume.set()
        assert places(store, record) == {n: [device] for n, device in enumerate(targets)}
        assert store.archives(record.write_id) == before


async def test_a_keeper_with_the_previous_rings_keeps_the_new_copies(autojump_clock):
    async with moving_object() as (store, record, targets):
        prefix, new = store.prefix(record.name), placement(store, 5)
        ahead = Keeper(store, placement=new).repairs
        behind = Keeper(store, placement=placement(store, 6, new)).repairs
        resume = pause_before(ahead.collector, "delete_proven")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ahead.repair, prefix, record)
            await trio.sleep(1)
            await behind.repair(prefix, record, also=targets)
            resume.set()
        assert places(store, record) == {n: [device] for n, device in enumerate(targets)}


async def test_a_repair_that_outlasts_its_rings_removes_nothing(autojump_clock):
    async with moving_object() as (store, record, _):
        keeper = Keeper(store, placement=placement(store, 5))
        resume = pause_before(keeper.repairs, "_make")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keeper.repairs.repair, store.prefix(record.name), record)
            await trio.sleep(1)
            keeper.epochs.enter(1, 0)
            resume.set()
        assert [len(devices) for devices in places(store, record).values()] == [2, 2, 2]


async def test_a_repair_prefers_a_handoff_to_a_drained_device(autojump_clock):
    async with coded("ec:2+1", devices=6) as store:
        name = next(name for name in map(str, count()) if 5 in store.devices(name))
        record, prefix, new = await store.put(name, DATA), store.prefix(name), placement(store, 5)
        repairs = Keeper(store, placement=new).repairs
        await repairs.repair(prefix, record)
        own = new.fragments(store.container.policy, prefix[2:])
        others = set(store.devices(name)) - {*own, 5}  # the record names these too
        pull(store, own[0], *others)
        await repairs.repair(prefix, record)
        assert set(places(store, record)[0]) - {own[0]} <= set(range(5))
        assert len(places(store, record)[0]) == 2
