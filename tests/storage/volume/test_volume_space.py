"""Quiet volumes hold little space, and a full device takes trims and gives their space back."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from native.volume import BLOCK_BYTES
from storage.device.space import HEADROOM_BYTES, RESERVE_FILE, SEGMENT_BYTES_MAX
from storage.simulation.volumes.faults import OPEN
from storage.simulation.volumes.machine import LAYOUT
from storage.volume.errors import NoRoomError
from storage.volume.segments.files import MARGIN
from storage.volume.segments.layout import Layout
from tests.storage.volume.volume_rig import A, Node, nodes

SHORT = replace(LAYOUT, blocks=64, short_blocks=8)


def capacities(register, layout: Layout) -> list[int]:
    return [layout.blocks_of(one.copies[0].name) for one in register.log]


def held_bytes(node: Node) -> int:
    return sum(len(node.machine.disk.files[path].written) for path in node.files())


def test_objects_leave_what_the_data_of_volumes_leaves() -> None:
    assert Layout().size_bytes <= SEGMENT_BYTES_MAX == HEADROOM_BYTES / MARGIN


@pytest.mark.slow
async def test_500_quiet_volumes_would_hold_less_than_2_gib(autojump_clock: MockClock) -> None:
    async with nodes(layout=Layout()) as (node,):
        await node.volumes.resize(A, 2**40)
        export, peak_bytes = await node.attach(), 0
        for number in range(1, 45):  # through two seals, each write to another page of the map
            await node.write(export, number * 2**22, number)
            for _ in range(6):
                peak_bytes = max(peak_bytes, held_bytes(node))
                await trio.sleep(5)
        assert (await node.register()).closed >= 1
        assert 0 < 500 * peak_bytes <= 2 * 2**30
        assert (await node.volumes.room("default")).open_bytes == held_bytes(node) > 0


async def test_a_busy_volume_gets_full_segments_and_keeps_them(
    autojump_clock: MockClock,
) -> None:
    async with nodes(3, layout=SHORT) as (node, *others):
        await node.write(A, 0, 1)
        await trio.sleep(0.5)
        assert [held_bytes(one) for one in others] == [SHORT.block_offset(8)] * 2
        await node.write(A, 0, 2, 60)
        assert capacities(await node.register(), SHORT)[-1] == SHORT.blocks
        await node.close_all()
        await node.write(A, 0, 3)
        assert capacities(await node.register(), SHORT)[-1] == SHORT.blocks
        await node.restart(cuts_power=True)
        assert await node.read() == [3] + [2] * 59


@pytest.mark.parametrize("free_segments", [1.5, 0], ids=["by objects", "to the last byte"])
async def test_a_trim_frees_space_on_a_device_that_others_have_filled(
    free_segments: float, autojump_clock: MockClock
) -> None:
    async with nodes(layout=SHORT) as (node,):
        disk = node.machine.disk
        disk.replace(OPEN.parent / RESERVE_FILE, bytes(2 * SHORT.size_bytes))
        export = await node.attach()
        await node.write(export, 0, 1, 64)
        await node.close_all()
        await trio.sleep(40)  # spare files are deleted
        disk.size_bytes -= disk.free_bytes(Path()) - int(free_segments * SHORT.size_bytes)
        with pytest.raises(NoRoomError):
            await node.write(export, 0, 2)
        stored_bytes = await node.volumes.cluster.segments.size_bytes()
        await node.write(export, 1, 0, 63)
        await trio.sleep(10)
        assert await node.volumes.cluster.segments.size_bytes() < stored_bytes - 55 * BLOCK_BYTES
        assert await node.read(export) == [1]


@pytest.mark.parametrize("devices", [1, 2])
async def test_the_trash_counts_as_free_space(autojump_clock, monkeypatch, devices):
    async with nodes(layout=SHORT) as (node,):
        copies, trash_bytes = node.volumes.copies, 8 * SHORT.size_bytes
        files = copies.devices()[node.machine.site.device]
        monkeypatch.setattr(copies, "devices", lambda: dict.fromkeys(range(devices), files))
        monkeypatch.setattr(copies.cluster, "file_system", lambda _: "shared")
        monkeypatch.setattr(copies.cluster, "is_sound", lambda _: True)
        before = await copies.free_bytes()
        monkeypatch.setattr(copies.cluster, "trash_bytes", lambda _: trash_bytes)
        assert await copies.free_bytes() == before + devices * trash_bytes


@pytest.mark.parametrize(
    ("live_share", "expected"), [(0.5, ["compact"]), (0.99, ["settle", "compact"])]
)
async def test_logs_are_closed_before_nearly_full_segments_are_compacted(
    autojump_clock, monkeypatch, live_share, expected
):
    steps = []

    async def step(live_share_max):
        compactor.cleaned_bytes["in the background"] += BLOCK_BYTES
        await trio.sleep(1)
        if live_share > live_share_max:
            return None
        steps.append("compact")
        return BLOCK_BYTES

    async def settle(*_, **__):
        steps.append("settle")
        await trio.sleep(100)  # which must not use up the time for compaction

    async def write():
        if "compact" not in steps:
            raise NoRoomError("full")

    async with nodes() as (node,):
        compactor, reclaimer = node.volumes.cleaner.compactor, node.volumes.owner.reclaimer
        monkeypatch.setattr(compactor, "step", step)
        monkeypatch.setattr(reclaimer, "settle", settle)
        await reclaimer.with_space(write)
    assert steps == expected
