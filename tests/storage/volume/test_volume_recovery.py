"""After a crash, a guest gets its data or an error, and never older data."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import pytest
import trio
from trio.testing import MockClock

from native.volume import BLOCK_BYTES
from storage.simulation.volumes.machine import LAYOUT
from storage.volume.errors import DamagedError, EndedError, UnreachableError
from storage.volume.front.lease import Lease
from storage.volume.hosting.memory import TmpfsMemory
from storage.volume.maintenance import TIDY_S
from tests.storage.volume.volume_rig import A, Node, block, nodes


async def remount(node: Node, *, cuts_power: bool = False) -> None:
    """Kill the process and drop the page cache of the disk, by default without a reboot."""
    node.machine.kill()
    for content in node.machine.disk.files.values():
        content.written[:] = content.on_disk
    await node.restart(cuts_power=cuts_power)


async def read_block(node: Node, address: int) -> int | None:
    """Return the number in a block; None if reading it fails."""
    async with node.process.exports.open(await node.attach()) as export:
        try:
            return (await export.read(address * BLOCK_BYTES, BLOCK_BYTES))[0]
        except DamagedError:
            return None


@pytest.mark.parametrize("number", [2, 0], ids=["write", "trim"])
async def test_a_remount_that_loses_a_write_ends_the_attachment(
    number: int, autojump_clock: MockClock
) -> None:
    async with nodes() as (node,):
        export = await node.attach()
        await node.write(export, 0, 1)
        await node.write(export, 0, number, flushes=False)
        await remount(node)
        with pytest.raises(EndedError):
            await node.read(export)
        assert await node.read() == [1]


async def test_a_remount_that_loses_nothing_keeps_the_attachment(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        export = await node.attach()
        await node.write(export, 0, 1)
        await remount(node)
        assert await node.read(export) == [1]
        await node.volumes.owner.close()
        assert node.machine.memory.regions == {}


async def test_without_its_watermark_an_attachment_ends(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        export = await node.attach()
        await node.write(export, 0, 1)
        node.machine.memory.regions.clear()
        await node.restart()
        with pytest.raises(EndedError):
            await node.read(export)


async def test_an_unconfirmed_takeover_keeps_the_attachment_and_leaves_no_watermark(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with nodes() as (node,):
        export = await node.attach()
        await node.write(export, 0, 1, flushes=False)
        change = Lease.change

        async def change_without_answer(lease: Lease, how) -> None:
            monkeypatch.undo()
            await change(lease, how)
            raise UnreachableError("the answer was lost")

        monkeypatch.setattr(Lease, "change", change_without_answer)
        await node.restart()
        with suppress(UnreachableError):
            await node.volumes.owner.volume((await node.register()).ref)
        assert Lease.change is change
        assert await node.read(export) == [1]
        await node.volumes.owner.sweep_watermarks()
        assert [*node.machine.memory.regions] == [(await node.register()).watermark]


@pytest.mark.parametrize("is_killed", [False, True])
async def test_a_deleted_volume_leaves_no_watermark(
    is_killed: bool, autojump_clock: MockClock
) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 1)
        await node.detach()
        if is_killed:
            await node.restart()
        await node.volumes.delete(A)
        await trio.sleep(TIDY_S + 10)
        assert node.machine.memory.regions == {}


async def test_a_sweep_keeps_the_watermark_that_recovery_needs(autojump_clock: MockClock) -> None:
    async with nodes() as (node,):
        export = await node.attach()
        await node.write(export, 0, 1, flushes=False)
        await node.restart()
        await node.volumes.owner.sweep_watermarks()
        assert await node.read(export) == [1]


async def test_a_killed_writer_of_an_earlier_release_keeps_its_guests(
    autojump_clock: MockClock,
) -> None:
    async with nodes() as (node,):
        export = await node.attach()
        await node.write(export, 0, 1, flushes=False)
        ref = (await node.register()).ref
        await node.volumes.catalog.change(ref, lambda now: replace(now, watermark=""))
        node.machine.memory.regions.clear()
        await node.restart()
        assert await node.read(export) == [1]


@pytest.mark.parametrize("count", [5, LAYOUT.blocks - 1], ids=["room left", "full segment"])
@pytest.mark.parametrize(("cuts_power", "pause_s"), [(False, 0), (True, 1.1)])
async def test_a_damaged_block_of_the_last_flush_is_the_only_error(
    count: int, cuts_power: bool, pause_s: float, autojump_clock: MockClock
) -> None:
    async with nodes() as (node,):
        await node.write(A, 0, 7, count)
        await trio.sleep(pause_s)
        for content in node.machine.disk.files.values():
            if (at := content.written.find(block(7)[:64])) >= 0:
                content.written[at + BLOCK_BYTES] = 0
        await remount(node, cuts_power=cuts_power)
        found = [await read_block(node, address) for address in range(count)]
        assert found == [7, None] + [7] * (count - 2)


def test_shared_memory_outlives_its_mapping(tmp_path) -> None:
    memory = TmpfsMemory("node", tmp_path)
    memory.create("a", 4)[:] = b"mark"
    assert (memory.read("a"), memory.read("b")) == (b"mark", None)
    assert (memory.names(), TmpfsMemory("other", tmp_path).names()) == (["a"], [])
    memory.remove("a")
    assert list(tmp_path.iterdir()) == []
    missing = TmpfsMemory("node", tmp_path / "missing")
    missing.create("a", 4)[:] = b"mark"
    assert (missing.read("a"), missing.names()) == (None, [])
