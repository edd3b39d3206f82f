"""A salvage recovers all of a damaged log that is intact, and reports the rest."""

from __future__ import annotations

import random

import pytest
import trio
from trio.testing import MockClock

from native.volume import BLOCK_BYTES, ENTRY_BYTES
from storage.simulation.volumes.machine import LAYOUT
from storage.volume.errors import DamagedError, EndedError
from tests.storage.volume.test_volume_recovery import read_block
from tests.storage.volume.volume_rig import A, Node, block, nodes

COUNT = 24
"""Blocks that are written; they fill one segment and part of a second."""
ALL = list(range(1, COUNT + 1))


async def write_all(node: Node) -> str:
    export = await node.attach()
    for address in range(COUNT):
        await node.write(export, address, address + 1)
    await trio.sleep(2)
    return export


async def overwrite(node: Node, segment: int, offset: int, data: bytes) -> None:
    """Damage the node's copy of a segment."""
    copies = (await node.register()).log[segment].copies
    (path,) = [one for one in node.files() if one.name in {copy.name for copy in copies}]
    content = node.machine.disk.files[path]
    content.written[offset : offset + len(data)] = content.on_disk[offset : offset + len(data)] = (
        data
    )


async def salvage(node: Node) -> list[str]:
    """Check that the volume is refused, salvage it, and return what is lost."""
    await node.restart(cuts_power=True)
    with pytest.raises(DamagedError, match=r"atoll device salvage \d+$") as refusal:
        await node.attach()
    device = int(str(refusal.value).split()[-1])
    findings = await node.volumes.salvage(device)
    assert findings
    assert "failed" not in {one.kind for one in findings}, findings
    await node.restart(cuts_power=True)
    assert await node.volumes.salvage(device) == []
    return [one.message for one in findings if one.kind == "lost"]


@pytest.mark.parametrize(("entry", "byte"), [(0, 4), (3, 0), (3, 15), (15, 9)])
async def test_one_wrong_bit_in_an_entry_loses_nothing(
    entry: int, byte: int, autojump_clock: MockClock
) -> None:
    async with nodes() as (node,):
        export = await write_all(node)
        node.flip(LAYOUT.entry_offset(entry) + byte)
        assert await salvage(node) == []
        assert await node.read(export) == ALL


async def test_lost_entries_and_blocks_are_reported(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        export = await write_all(node)
        await overwrite(node, 0, LAYOUT.entry_offset(3), bytes(2 * ENTRY_BYTES))
        await overwrite(node, 0, LAYOUT.block_offset(7), bytes(2 * BLOCK_BYTES))
        entries, blocks = await salvage(node)
        assert entries.startswith("2 entries of segment")
        assert blocks.startswith(f"bytes {7 * BLOCK_BYTES} to {9 * BLOCK_BYTES - 1}: reads fail")
        with pytest.raises(EndedError):
            await node.read(export)
        await node.close_all()
        found = [await read_block(node, address) for address in range(COUNT)]
        assert found == [1, 2, 0, 0, 5, 6, 7, None, None, *ALL[9:]]


@pytest.mark.parametrize("segment", [0, 1])
async def test_a_missing_file_costs_only_its_writes(
    segment: int, autojump_clock: MockClock
) -> None:
    async with nodes() as (node,):
        await write_all(node)
        name = (await node.register()).log[segment].copies[0].name
        (path,) = [one for one in node.files() if one.name == name]
        node.machine.disk.unlink(path)
        node.machine.disk.sync_folder(path.parent)
        assert await salvage(node)
        assert await node.read() == (ALL[:15] if segment else [0] * 15 + ALL[15:])


async def test_a_damaged_page_of_the_map_costs_its_range(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        await node.volumes.resize(A, 1024 * BLOCK_BYTES)
        export = await node.attach()
        await node.write(export, 0, 1)
        await node.write(export, 600, 2)
        await node.volumes.usage(A)  # stores the map; its first leaf follows the two blocks
        await node.write(export, 1, 3)
        await trio.sleep(2)
        await overwrite(node, 0, LAYOUT.block_offset(2), bytes(block(9)))
        (lost,) = await salvage(node)
        assert lost.startswith(f"bytes 0 to {512 * BLOCK_BYTES - 1}: their map is damaged")
        await node.close_all()
        assert [await read_block(node, address) for address in (0, 1, 600)] == [0, 3, 2]


async def test_nothing_is_salvaged_while_one_copy_is_intact(autojump_clock: MockClock) -> None:
    async with nodes(3) as (node, second, _):
        await write_all(node)
        for one in (node, second):
            await overwrite(one, 0, LAYOUT.entry_offset(3), bytes(ENTRY_BYTES))
        await node.restart(cuts_power=True)
        assert (
            await node.volumes.salvage((await node.register()).log[0].copies[0].site.device) == []
        )
        assert await node.read() == ALL


@pytest.mark.sample(seed=[0, 1, 2, 3])
@pytest.mark.parametrize("seed", range(12))
async def test_every_intact_write_survives_any_damage_of_the_tables(
    seed: int, autojump_clock: MockClock
) -> None:
    async with nodes() as (node,):
        await write_all(node)
        rng = random.Random(seed)
        damaged = {1 + seed, *rng.sample(range(COUNT), 3), *[0, 16][: seed % 3]}
        for position in damaged:
            segment, index = divmod(position, LAYOUT.blocks)
            await overwrite(node, segment, LAYOUT.entry_offset(index), rng.randbytes(ENTRY_BYTES))
        assert await salvage(node)
        positions = [one for one in range(COUNT + 2) if one % LAYOUT.blocks]
        expected = [0 if at in damaged else one for at, one in zip(positions, ALL, strict=True)]
        assert await node.read() == expected
