"""Native code and Python serve the same volume: whatever mixture of both does, nothing differs."""

from __future__ import annotations

import os
import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
import trio

from atoll.world import real_world
from native.volume import BLOCK_BYTES
from storage.volume.front.log import Log
from storage.volume.front.watermark import read_watermark
from storage.volume.model import Limits, Rate
from storage.volume.nbd.client import ExportClient, open_export
from storage.volume.nbd.quick import QuickPath
from storage.volume.nbd.server import serve
from storage.volume.segments import disk_work
from storage.volume.segments.layout import Layout
from tests.storage.volume.volume_rig import A, Node, block, nodes

LAYOUT = Layout(blocks=64, log_segments=8)
SIZE_BYTES = 300 * BLOCK_BYTES
STEPS = 150


async def work(client: ExportClient, rng: random.Random, expected: bytearray) -> None:
    """Read and write at random; most requests are about whole blocks."""
    for _ in range(STEPS):
        unit = 1 if rng.random() < 0.1 else BLOCK_BYTES
        offset = rng.randrange(SIZE_BYTES // unit) * unit
        length = min(SIZE_BYTES - offset, unit * rng.randrange(1, 40))
        if rng.random() < 0.5:
            assert await client.read(offset, length) == expected[offset : offset + length]
        else:
            data = rng.randbytes(length)
            expected[offset : offset + length] = data
            await client.write(offset, data)
        if rng.random() < 0.05:
            await client.flush()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.sample(seed=[0])
async def test_both_ways_lead_to_the_same(
    tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    served = 0
    run = QuickPath.run

    async def count(path: QuickPath, *arguments: object) -> None:
        nonlocal served
        served += 1
        await run(path, *arguments)  # type: ignore[arg-type]

    monkeypatch.setattr(QuickPath, "run", count)
    world, rng, expected = real_world(), random.Random(seed), bytearray(SIZE_BYTES)
    socket = str(tmp_path / "nbd")
    async with nodes(1 + 2 * seed, layout=LAYOUT) as (node, *_):
        await node.volumes.resize(A, SIZE_BYTES)
        node.machine.real = world, tmp_path
        uri = f"nbd+unix:///{await node.attach()}?socket={socket}"
        for _life in range(3):
            await node.restart()  # what was acknowledged is in the system's cache
            listener = await world.network.listen(socket)
            node.process.nursery.start_soon(serve, listener, node.process.exports)
            async with open_export(world.network, uri) as client:
                await work(client, rng, expected)
                assert await client.read(0, SIZE_BYTES) == expected
            node.volumes.copies.close()
            node.volumes.readers.expire(0)
    assert served > STEPS // 20


@asynccontextmanager
async def on_real_files(folder: Path) -> AsyncIterator[tuple[Node, str]]:
    """Yield a node that serves a real socket, and the URI of its volume."""
    async with nodes(layout=LAYOUT) as (node,):
        node.machine.real = real_world(), folder
        await node.restart()
        listener = await real_world().network.listen(f"{folder}/nbd")
        node.process.nursery.start_soon(serve, listener, node.process.exports)
        yield node, f"nbd+unix:///{await node.attach()}?socket={folder}/nbd"
        node.volumes.copies.close()
        node.volumes.readers.expire(0)


@pytest.mark.slow
async def test_native_code_answers_no_flush_whose_sync_failed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disk_work, "QUICK_SYNC_S", 60)
    network = real_world().network
    async with on_real_files(tmp_path) as (node, uri), open_export(network, uri) as client:
        for number in range(1, 9):
            await client.write(0, block(number))
            await client.flush()
            (volume,) = node.volumes.owner.open.values()
            assert volume.log.synced() >= volume.log.changed
        await client.write(0, block(9))
        tail = volume.log.tail()
        assert tail
        os.dup2(null := os.open(os.devnull, os.O_RDWR), tail.descriptor)  # it cannot be synced
        os.close(null)
        await client.flush()
        assert "sync failed" in volume.log.failure
        assert await client.read(0, BLOCK_BYTES) == block(9)


@pytest.mark.slow
async def test_the_write_of_a_client_that_left_overwrites_nothing_later(tmp_path: Path) -> None:
    network = real_world().network
    async with on_real_files(tmp_path) as (node, uri):
        await node.volumes.limit(A, Limits(write_bytes=Rate(1)))
        with trio.CancelScope() as scope:
            async with open_export(network, uri) as client:
                scope.relative_deadline = 0.1
                await client.write(0, block(1))
        await node.volumes.limit(A, Limits())
        async with open_export(network, uri) as client:
            await client.write(0, block(2))
        await node.process.exports._left.until(lambda: not node.process.exports.clients())
        assert await node.read() == [2]


@pytest.mark.slow
async def test_native_code_raises_the_watermark_itself(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The process may be killed after an answer, before Python runs again."""

    def check(log: Log, blocks: int, syncs, **how: bool) -> None:
        written, flushed = read_watermark(node.machine.memory, volume.register.watermark)
        extend(log, blocks, syncs, **how)
        if blocks:
            seen.add(("write", written == log.end))
        if syncs.times:
            seen.add(("flush", flushed == log.synced()))

    monkeypatch.setattr(disk_work, "QUICK_SYNC_S", 60)
    network, extend, seen = real_world().network, Log.extend, set()
    async with on_real_files(tmp_path) as (node, uri), open_export(network, uri) as client:
        await client.write(0, block(1, LAYOUT.blocks))  # the next segment does not start at 0
        (volume,) = node.volumes.owner.open.values()
        monkeypatch.setattr(Log, "extend", check)
        for number in range(1, 20):
            await client.write(0, block(number))
            await client.flush()
    assert seen == {("write", True), ("flush", True)}


@pytest.mark.long
async def test_many_connections_leave_their_flushes_to_a_group_commit(tmp_path, monkeypatch):
    def count(log, blocks, syncs, **how):
        native.append(syncs.times)
        extend(log, blocks, syncs, **how)

    async def native_syncs(writers):
        native.clear()
        for client in writers:
            await client.write(0, block(1))
            await client.flush()
        return sum(native)

    extend, native, network = Log.extend, [], real_world().network
    monkeypatch.setattr(disk_work, "QUICK_SYNC_S", 60)
    monkeypatch.setattr(Log, "extend", count)
    async with on_real_files(tmp_path) as (_, uri), AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(open_export(network, uri)) for _ in range(8)]
        await native_syncs(clients * 2)
        assert not await native_syncs(clients)
        assert await native_syncs(clients[:1] * 20)
