"""Cleaning is steady on full disks, costs what has changed, and frees only dead blocks."""

import random
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest
import trio

from native.volume import BLOCK_BYTES, PAGE_WORDS, SEGMENT_SHIFT, SUM_BITS, Place
from storage.simulation.volumes.machine import LAYOUT
from storage.simulation.volumes.objects import ModelObjects
from storage.volume.errors import DamagedError, MissingError, NoRoomError
from storage.volume.front.pressure import Pressure
from storage.volume.front.volume import Volume
from storage.volume.maintenance import TIDY_S
from storage.volume.segments import cleaning
from storage.volume.segments.copies import DeviceRoom, working_bytes
from storage.volume.segments.layout import ClosedHead, number_of, object_name
from storage.volume.segments.reading import Reader
from storage.volume.segments.walking import find_leaves, walk
from tests.storage.volume.volume_rig import BLOCKS, SIZE_BYTES, A, B, addressed, block, nodes

WIDE = replace(LAYOUT, blocks=256, short_blocks=32, log_segments=32)


@pytest.fixture
def pages_read(monkeypatch):
    async def pages(reader, words):
        read.extend(filter(None, words))
        return await real(reader, words)

    read, real = [], Reader._fetch_pages
    monkeypatch.setattr(Reader, "_fetch_pages", pages)
    return read


async def write_leaves(node, leaves, number, offset=0):
    async with node.process.exports.open(await node.attach()) as export:
        addresses = (leaf * PAGE_WORDS + offset for leaf in leaves)
        await export.write([(address * BLOCK_BYTES, block(number)) for address in addresses])
        await export.flush()


async def read_block(node, address):
    async with node.process.exports.open(await node.attach()) as export:
        return int.from_bytes(await export.read(address * BLOCK_BYTES, 8), "little")


def stored_blocks(node):
    return {
        Place(number_of(name), index)
        for name, data in node.fleet.segments.items()
        for index in np.flatnonzero(ClosedHead.parse(data).has).tolist()
    }


async def live_blocks(node):
    registers, locations = await node.volumes.catalog.of_pool("default"), []
    roots = {root for register in registers for root in register.roots}
    reader = node.volumes.readers.of(registers[0].family)
    await walk(reader, roots, locations.extend, locations.extend)
    return {Place.of(int(location)) for location in locations}


def fill_to_floor(node, layout):
    disk = node.machine.disk
    disk.size_bytes -= disk.free_bytes(Path()) - 6 * layout.size_bytes + 8 * BLOCK_BYTES


async def test_writing_recovering_and_cleaning_read_only_what_changed(autojump_clock, pages_read):
    async with nodes(layout=WIDE) as (node,):
        await node.volumes.resize(A, 2**30)
        await write_leaves(node, range(200), 1)
        await node.close_all()
        await node.restart()
        pages_read.clear()
        await write_leaves(node, [7], 2)
        await node.close_all()
        assert len(pages_read) < 30
        assert node.volumes.cleaner.debt_bytes((await node.register()).family) == 5 * BLOCK_BYTES
        pages_read.clear()
        await write_leaves(node, range(200), 3, offset=1)
        await node.restart(cuts_power=True)
        assert await read_block(node, 1) == 3
        assert len(pages_read) == 3
        await node.close_all()
        assert [await read_block(node, 7 * PAGE_WORDS + at) for at in range(3)] == [2, 3, 0]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
@pytest.mark.sample(seed=[0, 1])
async def test_differences_find_exactly_what_a_full_walk_finds(autojump_clock, seed):
    rng, keys, snapshots = random.Random(seed), [A], []
    async with nodes(layout=replace(LAYOUT, blocks=64)) as (node,):
        family = (await node.volumes.resize(A, 2**41)).family
        for step in range(1, 60):
            key, draw = rng.choice(keys), rng.random()
            address = rng.choice([1, 2, 2**9, 2**18]) * PAGE_WORDS - rng.randrange(12)
            if draw < 0.7:
                await node.write(key, address, step * (draw < 0.6), rng.randrange(1, 20))
            elif draw < 0.8:
                snapshots.append((key, f"s{step}"))
                await node.volumes.snapshot(*snapshots[-1])
            elif draw < 0.85:
                keys.append((await node.volumes.clone(key, None, f"{A}{step}")).key)
            elif draw < 0.92 and snapshots:
                await node.volumes.delete_snapshot(*snapshots.pop(rng.randrange(len(snapshots))))
            else:
                await node.close_all(key)
        for key in keys:
            await node.close_all(key)
        await node.volumes.cleaner.clean(family, 1)
        assert node.volumes.cleaner.liveness.families[family].walked_at < 0
        assert stored_blocks(node) == await live_blocks(node)


async def test_the_full_walk_finds_what_a_crash_made_the_node_forget(autojump_clock):
    async with nodes() as (node,):
        await node.write(A, 0, 1, BLOCKS)
        await node.volumes.snapshot(A, "s")
        await node.write(A, 0, 0, BLOCKS - 1)
        await node.close_all()
        await node.detach()
        await node.volumes.delete_snapshot(A, "s")
        await node.restart()
        assert len(stored_blocks(node)) > BLOCKS
        await trio.sleep(TIDY_S + 10)
        assert len(stored_blocks(node)) < 10


@pytest.mark.parametrize("error", ["count", "bitmap", "reused number"])
async def test_wrong_knowledge_frees_no_live_block(autojump_clock, error):
    async with nodes(layout=replace(LAYOUT, numbers=40)) as (node,):
        for _ in range(12 if error == "reused number" else 1):
            await node.write(A, 0, 1, BLOCKS)
            await node.write(A, 0, 2)
            await node.close_all()
        await node.write(A, 1, 3)
        await node.close_all()
        await trio.sleep(5)
        family, cleaner = (await node.register()).family, node.volumes.cleaner
        state, live = cleaner.liveness.families[family], await live_blocks(node)
        if error != "count":
            words = [at.segment << SEGMENT_SHIFT | at.block << SUM_BITS for at in live]
            state.garbage.add(np.array(words, np.uint64))
            state.etags.clear()
        if error == "bitmap":
            async with cleaner.compactor._lock:
                await cleaner.liveness.walk(family)
        state.garbage.set_sizes({at.segment: 1 for at in live})
        while await cleaner.compactor.step(1) is not None:
            pass
        assert await node.read() == [2, 3] + [1] * (BLOCKS - 2)


async def test_a_write_during_a_checkpoint_outlives_the_old_leaf(autojump_clock):
    async with nodes() as (node,):
        await node.write(A, 0, 1, 3)
        await node.close_all()
        await node.restart()
        await node.write(A, 1, 2)
        (volume,) = node.volumes.owner.open.values()
        async with volume._storing:
            await node.volumes.snapshot(A, "s")
            await node.write(A, 2, 3)
        await volume.store_snapshots()
        await node.volumes.cleaner.clean(volume.register.family, 1)
        assert await node.read() == [1, 2, 3]


async def test_a_lost_leaf_keeps_later_writes_and_never_reads_as_zeroes(autojump_clock):
    async with nodes() as (node,):
        await node.write(A, 0, 1, 3)
        await node.close_all()
        register = await node.register()
        leaves = await find_leaves(
            node.volumes.readers.of(register.family), register.root, range(1)
        )
        leaf = Place.of(leaves[0])
        data = bytearray(node.fleet.segments[name := object_name(register.family, leaf.segment)])
        data[int(ClosedHead.parse(data).slots()[leaf.block]) * BLOCK_BYTES] ^= 1
        node.fleet.segments[name] = bytes(data)
        await node.restart()
        await node.write(A, 1, 2)
        await node.close_all()
        await node.restart()
        assert not (await node.register()).log
        assert await read_block(node, 1) == 2
        with pytest.raises(DamagedError):
            await read_block(node, 0)


async def test_a_map_stays_within_the_memory_budget(autojump_clock):
    async with nodes(layout=WIDE) as (node,):
        await node.volumes.resize(A, 2**30)
        await write_leaves(node, range(150), 1)
        await node.close_all()
        await node.restart()
        budget = node.volumes.copies.budget
        budget.size_bytes = 2**20
        async with node.process.exports.open(await node.attach()) as export:
            await export.extents(0, 2**30, 1000)
        await write_leaves(node, range(150), 2)
        await trio.sleep(3)
        (volume,) = node.volumes.owner.open.values()
        assert volume.log.map.size_bytes <= budget.pages_max * BLOCK_BYTES < 150 * BLOCK_BYTES


@pytest.mark.long
@pytest.mark.parametrize(("machines", "passes"), [(1, 1), (1, 5), (3, 5)])
async def test_no_write_waits_long_on_a_disk_that_is_80_percent_full(
    autojump_clock, machines, passes, monkeypatch
):
    async def put(objects, name, pieces, etag):
        await trio.sleep(0.3 * sum(map(len, pieces)) / WIDE.size_bytes)
        return await real(objects, name, pieces, etag)

    real, rng, run = ModelObjects.put, random.Random(1), 16
    monkeypatch.setattr(ModelObjects, "put", put)
    async with nodes(machines, segments=40, layout=WIDE) as (node, *_):
        expected, times = [1] * (32 * WIDE.blocks // run), []
        await node.volumes.resize(A, len(expected) * run * BLOCK_BYTES)
        async with node.process.exports.open(await node.attach()) as export:
            for step in range((1 + passes) * len(expected)):
                index = step if step < len(expected) else rng.randrange(len(expected))
                expected[index] = step + 1
                await export.write(
                    [(index * run * BLOCK_BYTES, addressed(step + 1, index * run, run))]
                )
                times.append(trio.current_time())
                await trio.sleep(0.001)
        assert max(after - before for before, after in pairwise(times[len(expected) :])) < 1
        cleaner = node.volumes.cleaner
        assert 0 < cleaner.copied_bytes.total() < 15 * cleaner.cleaned_bytes.total()
        assert (await node.read())[::run] == expected


@pytest.mark.slow
async def test_a_volume_can_be_overwritten_when_objects_and_snapshots_take_all_space(
    autojump_clock,
):
    layout = replace(WIDE, blocks=64, short_blocks=8)
    async with nodes(layout=layout) as (node,):
        await node.volumes.resize(A, 2 * SIZE_BYTES)
        await node.volumes.create(B, 4 * SIZE_BYTES)
        for key, count in ((A, BLOCKS), (B, 4 * BLOCKS)):
            await node.write(key, 0, 1, count)
            await node.close_all(key)
        await node.volumes.snapshot(B, "s")
        await trio.sleep(40)  # spare files are deleted
        fill_to_floor(node, layout)
        with pytest.raises(NoRoomError) as refusal:
            await node.write(A, BLOCKS, 2)
        assert refusal.type is NoRoomError  # other nodes know it by its name
        with suppress(NoRoomError):
            for address in range(0, 4 * BLOCKS, 8):
                await node.write(B, address, 2, 8)
        assert 0 < address < 3 * BLOCKS
        for step in range(40):
            await node.write(A, step * 24 % BLOCKS, 1 + step // 8, 8)
        assert await node.read() == [5] * BLOCKS


def test_writers_slow_down_gradually():
    rates = [
        Pressure(1000 - dead, 100, dead, cleaned_bytes_per_s=20).bytes_per_s for dead in range(990)
    ]
    assert all(0.9 * before < after <= before for before, after in pairwise(rates))


@pytest.mark.parametrize(
    ("devices", "expected"),
    [
        ([("a", "x", 90), ("b", "x", 90), ("c", "x", 90)], 30),
        ([("a", "x", 0), ("b", "y", 70), ("c", "z", 90)], 70),
        ([("a", "w", 90), ("a", "x", 90), ("b", "y", 1), ("c", "z", 2)], 2),
        ([("a", "x", 5), ("b", "y", 70)], 5),
    ],
)
def test_the_working_space_is_that_of_a_majority(devices, expected):
    rooms = [DeviceRoom(node, file_system, 0, size) for node, file_system, size in devices]
    assert working_bytes(rooms, 3) == expected


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_closing_reports_lost_blocks_unless_the_volume_was_deleted(
    autojump_clock, monkeypatch, is_deleted
):
    async def find_then_remove_copies(cleaner, register):
        places = await find_needed(cleaner, register)
        if is_deleted:
            await node.detach()
            await node.volumes.delete(A)
            await node.volumes.remove(register.ref)
        else:
            await node.volumes.copies.discard(register.sealed[0].copies)
        node.volumes.readers.of(register.family).forget(register.sealed[0].number)
        return places

    errors, find_needed = [], cleaning.Cleaner._needed
    monkeypatch.setattr(cleaning, "log", Mock(error=lambda event, **_: errors.append(event)))
    monkeypatch.setattr(cleaning.Cleaner, "_needed", find_then_remove_copies)
    monkeypatch.setattr(Volume, "_close_segments", lambda _: trio.sleep_forever())
    async with nodes(layout=WIDE) as (node,):
        await node.write(A, 0, 1)
        register = await node.register()
        await node.volumes.route(register.ref).call("checkpoint", True)
        with suppress(MissingError):
            await node.volumes.cleaner.close(register)
        assert errors == ([] if is_deleted else ["blocks of a volume are lost"])
        assert bool(stored_blocks(node)) != is_deleted
