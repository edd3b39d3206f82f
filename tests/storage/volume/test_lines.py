"""A flush that native code answers is on two devices, whatever happens to the lines."""

import os
import socket
import threading
from collections import Counter
from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from atoll.world import real_world
from atoll.world.direct import DirectDisk
from atoll.world.real import RealBlockFile, SocketStream
from native._kernels import lib
from native.connection import NativeStream
from native.volume import (
    BLOCK_BYTES,
    ENTRY_BYTES,
    INLINE_SYNC_ENTRIES,
    Files,
    Front,
    LineState,
    PageMap,
    Place,
    Tail,
)
from storage.volume import channels
from storage.volume.errors import FailedError, UnreachableError
from storage.volume.nbd.client import open_export
from storage.volume.nbd.server import serve
from storage.volume.nbd.wire import REQUEST, REQUEST_MAGIC, Command, Flag, simple_reply
from storage.volume.segments import disk_work, line, replication
from storage.volume.segments.files import SegmentFiles
from storage.volume.segments.layout import Layout
from tests.storage.volume.volume_rig import A, block, nodes

pytestmark = pytest.mark.slow
WORLD = replace(real_world(), disk=DirectDisk())
LAYOUT = Layout(blocks=2048, short_blocks=2048, log_segments=8)


class Tap:
    """The mirrors' end of a line; it does a fault to the first native or unacknowledged append."""

    def __init__(self, stream, fault, seen):
        self.stream, self.fault, self.seen = stream, fault, seen
        self.readable, self.is_hit = stream.readable, False

    async def fill(self, data):
        await self.stream.fill(data)
        if len(data) == line.HEAD.size:
            check, _, _, skips_sync, _, _ = line.HEAD.unpack(data)
            self.is_target = bool(skips_sync == 1 or self.seen["native", check])
            return
        self.seen["appends"] += self.is_target
        self.is_hit = self.is_target and self.seen["appends"] == 1
        if self.is_hit and self.fault == "silence":
            await trio.sleep_forever()
        if self.is_hit and self.fault == "cut":
            raise ConnectionResetError
        if self.is_hit and self.fault == "flip":
            data[-1] ^= 1

    async def send(self, data):
        self.seen[bytes(data)] += 1
        await self.stream.send(b"oops" if self.is_hit and self.fault == "wrong" else data)


@asynccontextmanager
async def three_copies(folder, fault, seen, home_votes=True):
    async def accept(listener, process):
        server = process.volumes.copies.channels
        serve_line = server.services["line"]
        server.services["line"] = lambda stream, *copy: serve_line(Tap(stream, fault, seen), *copy)
        try:
            while True:
                process.nursery.start_soon(server.serve, await listener.accept(), None)
        finally:
            await listener.aclose()

    async with nodes(3 if home_votes else 4, layout=LAYOUT) as three:
        for number, node in enumerate(three):
            (root := folder / str(number)).mkdir()
            (root / "volumes").mkdir()
            node.machine.real = WORLD, root
            await node.restart()
            listener = await WORLD.network.listen(f"{root}/lines")
            node.process.nursery.start_soon(accept, listener, node.process)
        node.machine.is_leaving = not home_votes
        await node.volumes.resize(A, 2**21)
        listener = await WORLD.network.listen(f"{folder}/nbd")
        node.process.nursery.start_soon(serve, listener, node.process.exports)
        yield f"nbd+unix:///{await node.attach()}?socket={folder}/nbd"
        for node in three:
            node.volumes.copies.close()
            node.volumes.readers.expire(0)


@pytest.mark.sample(blocks=[300])
@pytest.mark.parametrize("fault", ["none", "flip", "cut", "wrong", "silence"])
@pytest.mark.parametrize(("blocks", "home_votes"), [(1, True), (1, False), (300, True)])
async def test_a_flush_waits_for_a_second_copy(tmp_path, monkeypatch, fault, blocks, home_votes):
    """All nodes share this event loop, so each answer on a line comes after native code gave up."""
    monkeypatch.setattr(disk_work, "QUICK_SYNC_S", 60)
    monkeypatch.setattr(replication, "LATE_REST_S", 0)
    monkeypatch.setattr(channels, "HANDSHAKE_S", 60)
    seen, number = Counter(), 0

    def take_back(segment, syncs, real=replication.OpenSegment.take_back):
        seen.update(("native", state.check) for state in segment._lent.values())
        real(segment, syncs)

    monkeypatch.setattr(replication.OpenSegment, "take_back", take_back)

    def has(path):
        with path.open("rb") as file:
            file.seek(LAYOUT.block_offset(number * blocks - 1))
            return file.read(BLOCK_BYTES) == block(number)

    async with (
        three_copies(tmp_path, fault, seen, home_votes) as uri,
        open_export(WORLD.network, uri) as client,
    ):
        while seen["appends"] < 4:
            await client.write(0, block(number := number + 1, blocks))
            await client.flush()
            assert len({one.parent for one in tmp_path.glob("*/open/*") if has(one)}) >= 2
    assert seen[b"an append failed its check"] == (fault == "flip")


@pytest.mark.parametrize("is_cut", [False, True])
async def test_later_segments_reuse_the_lines_that_still_work(tmp_path, monkeypatch, is_cut):
    def take_idle(self, node, real=channels.Channels._take_idle):
        if (stream := real(self, node)) and is_cut:
            lib.connection_shutdown(stream.pointer)
        reused.append(stream)
        return stream

    async def open_channel(self, *request, real=channels.Channels.open):
        streams.append(stream := await real(self, *request))
        return stream

    reused, streams = [], []
    monkeypatch.setattr(channels, "HANDSHAKE_S", 60)
    monkeypatch.setattr(channels, "IDLE_S", 60)
    monkeypatch.setattr(channels.Channels, "_take_idle", take_idle)
    monkeypatch.setattr(channels.Channels, "open", open_channel)
    async with (
        three_copies(tmp_path, "none", Counter()) as uri,
        open_export(WORLD.network, uri) as client,
    ):
        with trio.fail_after(60):
            while not any(reused) or len(streams) < len(reused):
                await client.write(0, block(1, 500))
                await client.flush()
        assert all(streams)
        assert (len(set(streams)) == len(streams)) == is_cut


@pytest.mark.parametrize("reason", ["fenced", "a sync failed"])
async def test_a_line_needs_a_copy_that_can_be_synced(tmp_path, reason):
    files = SegmentFiles(WORLD, tmp_path, LAYOUT, 0)
    copy = await files.create("copy", 0, 0)
    near, far = (NativeStream(SocketStream(end)) for end in socket.socketpair())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(line.serve_line, far, copy)
        first = line.Line(near)
        if reason == "fenced":
            files.fence("copy")
        else:  # it takes writes, but no sync
            os.dup2(
                null := os.open(os.devnull, os.O_RDWR), files.writable("copy").file.descriptor()
            )
            os.close(null)
        with pytest.raises(UnreachableError, match=reason):
            await first.send(line.Append(0, bytes(ENTRY_BYTES), 0, memoryview(b"")), syncs=True)
        for one in (near, far):
            await one.aclose()


@pytest.mark.parametrize("answer", ["right", "wrong", "half", "none"])
@pytest.mark.parametrize("position", ["only", "first", "second"])
def test_native_code_answers_a_flush_only_after_the_mirrors_did(tmp_path, answer, position):
    (guest, served), (near, far) = socket.socketpair(), socket.socketpair()
    other_near, other_far = socket.socketpair()

    def mirror(far, answer):
        check = far.recv(line.HEAD.size + ENTRY_BYTES + BLOCK_BYTES, socket.MSG_WAITALL)[:4]
        far.sendall({"right": check, "wrong": b"oops", "half": check[:2], "none": b""}[answer])
        far.close()

    with guest, served, near, other_near, other_far, (tmp_path / "log").open("w+b") as log:
        mirrors = [(far, answer), (other_far, "right")][: 1 if position == "only" else 2]
        threads = [threading.Thread(target=mirror, args=args, daemon=True) for args in mirrors]
        for thread in threads:
            thread.start()
        request = REQUEST.pack(REQUEST_MAGIC, Flag.FUA, Command.WRITE, 7, 0, BLOCK_BYTES)
        state, front = (
            LineState(near.fileno(), 0, 0, 60_000_000),
            Front(served.fileno(), has_chunks=False),
        )
        front.put_received(bytearray(request + block(1)))
        tail = Tail(
            log.fileno(), LAYOUT.data_offset, 1, Place(1, 0), 0, LAYOUT.blocks, 0, True, state
        )
        other = LineState(other_near.fileno(), 0, 0, 60_000_000)
        if position != "only":
            first, second = (state, other) if position == "first" else (other, state)
            tail = replace(tail, line=first, second_line=second)
        front.serve(PageMap(), BLOCK_BYTES, Files(), tail, 1000)
        for thread in threads:
            thread.join(60)
        served.close()
        expected = (simple_reply(7), (), 1) if answer == "right" else (b"", (7,), 0)
        assert (guest.recv(100), front.take_flushes(), state.synced) == expected
        assert other.synced == (position != "only")


@pytest.mark.parametrize("is_behind", [False, True])
def test_two_lines_get_an_append_together_and_share_a_deadline(tmp_path, is_behind):
    index, patience_s = INLINE_SYNC_ENTRIES, 5
    with ExitStack() as stack, (tmp_path / "log").open("w+b") as log:
        ends = [stack.enter_context(end) for _ in range(3) for end in socket.socketpair()]
        served, first_end, second_end = (end.fileno() for end in ends[::2])
        sent = 0 if is_behind else index
        first = LineState(first_end, index, index, 1000)
        second = LineState(second_end, sent, sent, patience_s * 10**6)
        front = Front(served, has_chunks=False)
        request = REQUEST.pack(REQUEST_MAGIC, Flag.FUA, Command.WRITE, 7, 0, BLOCK_BYTES)
        front.put_received(bytearray(request + block(1)))
        tail = Tail(log.fileno(), LAYOUT.data_offset, 1, Place(1, 0), index, LAYOUT.blocks, 0, True)
        tail, start_s = replace(tail, line=first, second_line=second), WORLD.clock.monotonic_s()
        front.serve(PageMap(), BLOCK_BYTES, Files(), tail, 1000)
        assert WORLD.clock.monotonic_s() - start_s < patience_s
        assert (front.take_flushes(), first.sent) == ((7,), index + (not is_behind))


async def test_a_write_that_outlasts_a_fence_neither_counts_nor_reaches_the_next_copy(
    tmp_path, monkeypatch
):
    def write_late(file, data, offset, real=RealBlockFile.write_uncached):
        resumed.wait(60)
        real(file, data, offset)

    async def append():
        with pytest.raises(FailedError, match="fenced"):
            await copy.write_uncached(0, b"e" * ENTRY_BYTES, 0, memoryview(block(1)))

    monkeypatch.setattr(RealBlockFile, "write_uncached", write_late)
    files, resumed = SegmentFiles(WORLD, tmp_path, LAYOUT, 0), threading.Event()
    copy = await files.create("old", 0, 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(append)
        await wait_all_tasks_blocked()
        await files.remove("old")
        (await files.create("new", 0, 0)).write(0, bytes(ENTRY_BYTES), 0, [block(2)])
        resumed.set()
    assert copy.index == 0
    assert await files.read("new", LAYOUT.data_offset, BLOCK_BYTES) == block(2)
    files.close()
