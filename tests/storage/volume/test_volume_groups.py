"""Snapshots of several volumes, and the changes between two snapshots."""

import random
from dataclasses import replace
from itertools import count

import pytest
import trio

from native.volume import BLOCK_BYTES
from storage.simulation.volumes.machine import LAYOUT
from storage.volume import changes
from storage.volume.changes import SnapshotDiff
from storage.volume.errors import ExistsError, MissingError, UnreachableError, VolumeError
from storage.volume.groups import snapshot_together
from tests.storage.volume.volume_rig import SIZE_BYTES, A, B, C, block, nodes

LARGE = replace(LAYOUT, blocks=512)
FINGERPRINT = "0123456789abcdef"


async def snapshots(node):
    return [[snapshot.name for snapshot in (await node.register(key)).snapshots] for key in (A, B)]


async def test_a_group_snapshot_keeps_the_order_of_writes(autojump_clock):
    async def write_in_turns():
        async with (
            near.process.exports.open(await near.attach(A)) as first,
            far.process.exports.open(await far.attach(B)) as second,
        ):
            for number in count(2):
                for export in (first, second):
                    await export.write([(0, block(number))])
                    await trio.sleep(0.005)

    async with nodes(2, layout=LARGE) as (near, far):
        await near.volumes.create(B, SIZE_BYTES)
        near.fleet.nursery.start_soon(write_in_turns)
        await trio.sleep(0.1)
        near.fleet.delay_s = lambda: 0.03
        await snapshot_together(near.volumes, [A, B], "s")
        near.fleet.delay_s = lambda: 0
        (first,), (second,) = await near.read("a@s"), await near.read("b@s")
        assert first - second in (0, 1)
        assert await near.read(A) > [first]


async def test_a_refused_group_snapshot_changes_nothing(autojump_clock):
    async with nodes() as (node,):
        await node.volumes.create(B, SIZE_BYTES)
        await node.volumes.snapshot(B, "s")
        for keys, error in (([A, B], ExistsError), ([A, C], MissingError), ([A, A], VolumeError)):
            with pytest.raises(error):
                await snapshot_together(node.volumes, keys, "s")
        assert await snapshots(node) == [[], ["s"]]


async def test_an_interrupted_group_snapshot_is_finished_at_its_original_moment(
    monkeypatch, autojump_clock
):
    async def fail_after_commit(ref, *arguments):
        if ref.key == B and (await snapshots(node))[0] == ["s"]:
            raise UnreachableError("planted")
        return await change(ref, *arguments)

    async with nodes() as (node,):
        await node.volumes.create(B, SIZE_BYTES)
        await node.write(B, 0, 1)
        change = node.volumes.catalog.change
        monkeypatch.setattr(node.volumes.catalog, "change", fail_after_commit)
        with pytest.raises(UnreachableError):
            await snapshot_together(node.volumes, [A, B], "s")
        await node.restart()
        await node.write(B, 0, 2)
        await snapshot_together(node.volumes, [B, A], "s")
        assert await node.read("b@s") == [1]
        with pytest.raises(ExistsError):
            await snapshot_together(node.volumes, [A, B], "s")


async def test_concurrent_attempts_of_one_request_all_succeed(autojump_clock):
    async with nodes(3) as cluster:
        await cluster[0].volumes.create(B, SIZE_BYTES)
        async with trio.open_nursery() as nursery:
            for node in cluster:
                nursery.start_soon(snapshot_together, node.volumes, [A, B], "s", FINGERPRINT)
        assert await snapshots(node) == [["s"], ["s"]]


@pytest.mark.parametrize(("limit", "leaves_max"), [(1000, 1000), (1, 1000), (1000, 1)])
async def test_a_diff_has_exactly_the_changed_blocks(
    limit, leaves_max, monkeypatch, autojump_clock
):
    monkeypatch.setattr(changes, "LEAVES_MAX", leaves_max)
    draw, blocks, states = random.Random(limit), {}, {}
    async with nodes(layout=LARGE) as (node,):
        await node.volumes.resize(A, 2**40)
        for name in ("empty", "old", "new"):
            for _ in range(20 if states else 0):  # around the edges of pages of each height
                address = 512 ** draw.randint(1, 3) + draw.randint(-8, 4)
                value, length = draw.choice([0, draw.getrandbits(60)]), draw.randint(1, 6)
                await node.write(A, address, value, length)
                blocks |= dict.fromkeys(range(address, address + length), value)
            register, states[name] = await node.volumes.snapshot(A, name), dict(blocks)
        for base, target in (("old", "new"), ("new", "old"), ("empty", "new"), ("old", "old")):
            diff, offset, holes = SnapshotDiff(node.volumes, register, base, target), 0, {}
            while offset is not None:
                page = await diff.read(offset, limit=limit)
                assert len(page.ranges) <= limit
                for changed in page.ranges:
                    for at in range(0, changed.size_bytes, BLOCK_BYTES):
                        holes[(changed.offset + at) // BLOCK_BYTES] = changed.is_hole
                offset = page.next_offset
            old, new = states[base], states[target]
            assert holes == {a: not new.get(a) for a in blocks if old.get(a, 0) != new.get(a, 0)}


async def test_a_bitmap_is_cut_to_the_request_and_ends_with_its_base(autojump_clock):
    async with nodes() as (node,):
        await node.volumes.snapshot(A, "old")
        await node.write(A, 1, 7)
        await node.volumes.snapshot(A, "new")
        (bitmap,) = (await node.process.exports.bitmaps("a@new")).values()
        assert await bitmap.extents(96, 9000, 9) == [(4000, 0), (4096, 1), (904, 0)]
        assert await bitmap.extents(96, 9000, 1) == [(4000, 0)]
        assert await bitmap.extents(5000, 10, 9) == [(10, 1)]
        await node.volumes.delete_snapshot(A, "old")
        await node.volumes.snapshot(A, "old")
        with pytest.raises(MissingError):
            await bitmap.extents(0, 9000, 9)
