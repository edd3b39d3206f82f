"""A reserved volume can be written in full, whatever other volumes do."""

import random
from dataclasses import replace

import pytest
import trio

from native.volume import BLOCK_BYTES
from storage.simulation.volumes.machine import LAYOUT
from storage.volume.errors import NoRoomError
from tests.storage.volume.volume_rig import A, B, C, nodes

SMALL = replace(LAYOUT, blocks=64, short_blocks=8, log_segments=32)
SEGMENT_BYTES, RUN = SMALL.blocks * BLOCK_BYTES, 32


async def write_all(node, key, number):
    addresses = list(range(0, (await node.register(key)).size_bytes // BLOCK_BYTES, RUN))
    random.Random(number).shuffle(addresses)
    export = await node.attach(key)
    for address in addresses:
        await node.write(export, address, number, RUN)
        await trio.sleep(0.1)


async def fill(node, key):
    await node.volumes.resize(key, 30 * SEGMENT_BYTES)
    await trio.sleep(4)
    with pytest.raises(NoRoomError):
        await write_all(node, key, 9)


async def test_no_space_is_granted_twice(autojump_clock):
    async def create(node, key):
        volume = await node.volumes.create(key, 10 * SEGMENT_BYTES, reserves=True)
        by_grant[await node.volumes.accounting.check(volume.id)] = volume

    by_grant = {}
    async with nodes(3, 22, SMALL) as (first, second, third):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(create, first, B)
            nursery.start_soon(create, second, C)
        await third.volumes.delete(by_grant[True].key)
        await trio.sleep(10)
        assert first.fleet.registers["reservations/all"] == (
            b'ATOLLVOL\x01{"volumes":{"%s":{"size_bytes":2621440,"position":-1,"shared_bytes":0,'
            b'"trimmed_bytes":0,"held_bytes":2785280}},"revision":4}' % by_grant[False].id.encode()
        )


async def test_until_the_feature_is_active_the_size_is_only_checked(autojump_clock):
    async with nodes(1, 22, SMALL) as (node,):
        node.volumes.accounting.is_active = lambda: False
        with pytest.raises(NoRoomError, match="--overcommit"):
            await node.volumes.create(B, 20 * SEGMENT_BYTES, reserves=True)
        await node.volumes.create(B, SEGMENT_BYTES, reserves=True)
        assert "reservations/all" not in node.fleet.registers


@pytest.mark.slow
@pytest.mark.parametrize("machines", [1, 3])
@pytest.mark.parametrize("sharer", ["nothing", "snapshot", "clone"])
@pytest.mark.sample(machines=[1])
async def test_other_volumes_leave_the_space_to_overwrite_it(autojump_clock, machines, sharer):
    async with nodes(machines, 24, SMALL) as cluster:
        node, other = cluster[0], cluster[-1]
        await node.volumes.create(B, 6 * SEGMENT_BYTES, reserves=True)
        if sharer != "nothing":
            await write_all(node, B, 1)
            await node.close_all(B)
            volumes = other.volumes
            await (volumes.clone(B, None, C) if sharer == "clone" else volumes.snapshot(B, "s"))
        await node.restart()
        await trio.sleep(1)
        await fill(other, C if sharer == "clone" else A)
        for number in (2, 3):
            await write_all(node, B, number)
        assert await node.read(B) == [3] * 6 * SMALL.blocks


@pytest.mark.slow
async def test_a_snapshot_that_does_not_fit_suspends_it(autojump_clock):
    async with nodes(1, 16, SMALL) as (node,):
        volume = await node.volumes.create(B, 6 * SEGMENT_BYTES, reserves=True)
        await write_all(node, B, 1)
        await node.close_all(B)
        await node.volumes.clone(B, None, "scratch/backup")
        assert await node.volumes.accounting.check(volume.id)
        await node.volumes.snapshot(B, "s")
        assert await node.volumes.accounting.check(volume.id) is False
        assert (await node.volumes.room("default")).free_bytes
        await node.volumes.delete_snapshot(B, "s")
        await trio.sleep(4)
        assert (await node.volumes.room("default")).reserved_bytes


@pytest.mark.slow
async def test_a_trim_gives_up_its_reservation_only_while_devices_are_full(autojump_clock):
    async def reserved_segments():
        await trio.sleep(80)
        return round((await node.volumes.room("default")).reserved_bytes / SEGMENT_BYTES)

    async with nodes(1, 20, SMALL) as (node,):
        await node.volumes.create(B, 4 * SEGMENT_BYTES, reserves=True)
        await write_all(node, B, 1)
        await node.write(B, 0, 0, SMALL.blocks)
        assert await reserved_segments() == 1
        await fill(node, A)
        await node.write(B, SMALL.blocks, 0, 3 * SMALL.blocks)
        assert await reserved_segments() == 1
        await node.detach(A)
        await node.volumes.delete(A)
        assert await reserved_segments() == 4
