"""Failover attachments: any node serves them, and no acknowledged write is lost."""

import socket

import pytest
import trio

from atoll.features import FixedFeatures
from atoll.world import real_world
from native.volume import BLOCK_BYTES, Front, Outcome
from storage.model.features import VOLUME_FAILOVER
from storage.volume.errors import EndedError, InUseError, UnreachableError, VolumeError
from storage.volume.front.log import Log
from storage.volume.model import Mode
from storage.volume.nbd.client import ExportError, open_export
from storage.volume.nbd.wire import REQUEST, REQUEST_MAGIC, Command
from storage.volume.segments.replication import OpenSegment
from tests.storage.volume.test_quick_path import on_real_files
from tests.storage.volume.volume_rig import A, block, nodes


@pytest.mark.parametrize("fate", ["dies", "pauses"])
async def test_ownership_moves_within_20_s_with_every_write(autojump_clock, fate):
    async with nodes(3) as (first, second, _):
        export = await first.attach(has_failover=True)
        await first.write(export, 0, 1, 2, flushes=False)
        await first.write(export, 0, 0, flushes=False)
        first.machine.die() if fate == "dies" else setattr(first.machine, "is_paused", True)
        with trio.fail_after(15):
            await second.write(export, 2, 2, flushes=False)
        assert await second.read(export) == [0, 1, 2]


async def test_ownership_follows_the_writer_but_not_a_reader(autojump_clock):
    async with nodes(3) as (first, second, third):
        export = await third.attach(has_failover=True)
        await first.write(export, 0, 1)
        async with second.process.exports.open(export) as connection:
            for number in (2, 3, 4):
                await connection.write([(0, block(number))])
                await trio.sleep(3)
                assert await third.read(export) == [number]
        assert (await first.register()).owner == second.process.node


@pytest.mark.parametrize("has_written", [False, True])
async def test_an_abandoned_connection_writes_nothing(autojump_clock, has_written):
    async with nodes(3) as (first, second, _):
        export, closed = await first.attach(has_failover=True), trio.Event()
        async with first.process.exports.open(export, disconnect=closed.set) as old:
            if has_written:
                await old.write([(0, block(1))])
            await second.write(export, 0, 2)
            with pytest.raises(UnreachableError):
                await old.write([(0, block(1))])
        assert closed.is_set()
        assert await first.read(export) == [2]


async def test_any_node_repeats_and_ends_it(autojump_clock):
    async with nodes(3) as (first, second, third):
        export, closed = await first.attach(has_failover=True), trio.Event()
        await third.write(export, 0, 1)
        again = await second.volumes.attach(A, "0", Mode.TAKE_OVER, has_failover=True)
        assert export.endswith(again.token)
        async with second.process.exports.open(export, disconnect=closed.set):
            assert await first.process.exports.clients_anywhere(again.token) == 1
            third.machine.die()
            await first.detach()
        assert closed.is_set()
        with pytest.raises(EndedError):
            await second.read(export)


async def test_an_isolated_node_sends_its_client_away(autojump_clock):
    async with nodes(3) as (first, *_):
        export, exports = await first.attach(has_failover=True), first.process.exports
        first.process.nursery.start_soon(exports.watch_failovers)
        with trio.fail_after(8), trio.CancelScope() as scope:
            async with exports.open(export, disconnect=scope.cancel) as connection:
                await connection.write([(0, block(1))])
                first.machine.is_paused = True
                await connection.write([(0, block(2))])
        assert scope.cancelled_caught


async def test_refusals_change_nothing(autojump_clock):
    async with nodes(3) as (first, second, third):
        await first.attach(has_failover=True)
        await second.attach(has_failover=True, is_read_only=True)
        before = await first.register()
        for mode in (Mode.BESIDE, Mode.TAKE_OVER):
            with pytest.raises(InUseError, match="every writer needs failover"):
                await third.attach(mode=mode)
        third.volumes.features = FixedFeatures([VOLUME_FAILOVER])
        with pytest.raises(VolumeError, match="atoll upgrade finish"):
            await third.attach(mode=Mode.TAKE_OVER, has_failover=True)
        assert await first.register() == before


@pytest.mark.slow
async def test_native_code_acknowledges_only_what_its_own_log_has_synced(tmp_path, monkeypatch):
    def fail_after_a_write(log, blocks, *more, **how):
        extend(log, blocks, *more, **how)
        if blocks:
            log.fail("another node took over")

    async def write_until_the_log_fails():
        async with open_export(real_world().network, uri) as client:
            for number in range(1, 6):
                await client.write(0, block(number))
                (volume,) = node.volumes.owner.open.values()
                assert volume.log.synced() >= volume.log.changed
                assert await client.read(0, BLOCK_BYTES) == block(number)
            monkeypatch.setattr(OpenSegment, "lend", lambda _: None)
            monkeypatch.setattr(Log, "extend", fail_after_a_write)
            for _ in range(3):
                await client.write(0, block(6))

    extend = Log.extend
    async with on_real_files(tmp_path) as (node, _):
        await node.detach()
        uri = f"nbd+unix:///{await node.attach(has_failover=True)}?socket={tmp_path}/nbd"
        with pytest.raises(ExportError, match="closed the connection"):
            await write_until_the_log_fails()


@pytest.mark.slow
async def test_a_sliced_write_does_not_continue_in_a_later_generation(tmp_path):
    async with on_real_files(tmp_path) as (node, _):
        await node.detach()
        async with node.process.exports.open(await node.attach(has_failover=True)) as connection:
            await connection.write([(0, block(1))])
            client, server = socket.socketpair()
            with client, server:
                front = Front(server.fileno(), has_chunks=False)
                head = REQUEST.pack(REQUEST_MAGIC, 0, Command.WRITE, 1, 0, 3 * BLOCK_BYTES)
                front.put_received(bytearray(head + block(2, 3)))
                front.slice_writes(1)
                finish = connection.begin(front)
                front.run(0)
                assert finish() == Outcome.BLOCKED
                (volume,) = node.volumes.owner.open.values()
                volume.log.fail("the disk failed")
                await connection.read(0, BLOCK_BYTES)
                assert connection.begin(front) is None
