"""The protocol of block reads, and the limit of open files."""

import os
import random
import select
import socket
import struct
import time
from array import array
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import numpy as np
import pytest

from atoll.world.real import SocketStream
from native import blocks
from native.connection import NativeStream
from native.crc import crc32c
from native.volume import Files, Front, Outcome, PageMap
from native.volume_log import (
    BLOCK_BYTES,
    SEGMENT_BLOCKS_MAX,
    SEGMENT_SHIFT,
    Kind,
    Place,
    write_blocks,
)
from storage.volume.nbd import wire

REQUEST = bytes.fromhex("0200000000000000 03000000 0600 0000") + b"open/a"


def exchange(folder, requests):
    """Return all that the server sends before it ends the channel."""
    near, far = socket.socketpair()
    with near, far:
        with closing(blocks.ServedChannel(NativeStream(SocketStream(far)))) as channel:
            near.sendall(requests)
            near.shutdown(socket.SHUT_WR)
            channel.serve(folder, 1)
        return near.recv(100, socket.MSG_WAITALL)


def test_the_bytes_of_version_1(tmp_path):
    assert exchange(tmp_path, REQUEST) == b"\0\0\0\0"
    (tmp_path / "open").mkdir()
    (tmp_path / "open/a").write_bytes(b"012345")
    assert exchange(tmp_path, REQUEST) == b"\3\0\0\0" + b"234"


@pytest.mark.parametrize("name", [b"other", b"open/../other", b"/other", b"open/" + b"a" * 400])
def test_only_the_folders_with_data_are_served(tmp_path, name):
    (tmp_path / "open").mkdir()
    (tmp_path / "other").write_bytes(b"012345")
    assert exchange(tmp_path, struct.pack("<QII", 0, 1, len(name)) + name) == b""


def test_a_recycled_file_is_not_served_under_its_former_name(tmp_path):
    (tmp_path / "open").mkdir()
    (tmp_path / "open/a").write_bytes(b"012345")
    near, far = socket.socketpair()
    channel = blocks.ServedChannel(NativeStream(SocketStream(far)))
    with near, far, ThreadPoolExecutor() as threads, closing(channel):
        threads.submit(channel.serve, tmp_path, 60)
        for _ in range(2):
            near.sendall(REQUEST)
            assert near.recv(100) == b"\3\0\0\0" + b"234"
        (tmp_path / "open/a").rename(tmp_path / "open/b").write_bytes(b"another volume")
        near.sendall(REQUEST)
        assert near.recv(100) == b"\0\0\0\0"


def test_uncached_reads_arrive_in_order_whatever_their_hints(tmp_path):
    draw, requests, expected = random.Random(1), b"", []
    files = {f"payload/{number}": draw.randbytes(2**20) for number in range(4)}
    (tmp_path / "payload").mkdir()
    for name, data in files.items():
        with (tmp_path / name).open("wb", buffering=0) as file:
            file.write(data)
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    for number in range(400):
        name, hint = draw.choice(list(files)), 2 if number < 300 else draw.randrange(3)
        offset, length = draw.randrange(258) * BLOCK_BYTES, draw.choice([1, 4, 7, 64]) * BLOCK_BYTES
        requests += struct.pack("<QIHH", offset, length, len(name), hint) + name.encode()
        data = files[name][offset : offset + length]
        expected.append(struct.pack("<I", length) + data if len(data) == length else bytes(4))
    near, far = socket.socketpair()
    channel = blocks.ServedChannel(NativeStream(SocketStream(far)))
    with near, far, ThreadPoolExecutor() as threads, closing(channel):
        threads.submit(channel.serve, tmp_path, 60)
        near.sendall(requests)
        assert all(near.recv(len(one), socket.MSG_WAITALL) == one for one in expected)


@pytest.mark.parametrize("folder", ["open", "payload"])
def test_long_responses_pass_a_full_socket(tmp_path, folder):
    data, name, length = random.Random(2).randbytes(2**21), f"{folder}/a", 2**18 - 1
    (tmp_path / folder).mkdir()
    (tmp_path / name).write_bytes(data)
    near, far = socket.socketpair()
    far.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BLOCK_BYTES)
    channel = blocks.ServedChannel(NativeStream(SocketStream(far)))
    with near, far, ThreadPoolExecutor() as threads, closing(channel):
        threads.submit(channel.serve, tmp_path, 60)
        for offset in (*range(0, len(data), length), 0):
            near.sendall(struct.pack("<QII", offset, length, len(name)) + name.encode())
            piece = data[offset : offset + length]
            expected = struct.pack("<I", length) + piece if len(piece) == length else bytes(4)
            assert near.recv(len(expected), socket.MSG_WAITALL) == expected


def test_a_long_read_that_fails_does_not_end_the_channel(tmp_path):
    """A folder stands in for a file with a bad sector: it has a size, but no read succeeds."""
    (unreadable := tmp_path / "payload/a").mkdir(parents=True)
    (tmp_path / "open").mkdir()
    (tmp_path / "open/a").write_bytes(b"012345")
    for number in range(4000):
        if unreadable.stat().st_size < 2**16:
            (unreadable / f"{number:0250}").touch()
    requests = REQUEST + struct.pack("<QII", 0, 2**16, 9) + b"payload/a" + REQUEST
    near, far = socket.socketpair()
    channel = blocks.ServedChannel(NativeStream(SocketStream(far)))
    with near, far, ThreadPoolExecutor() as threads, closing(channel):
        threads.submit(channel.serve, tmp_path, 60)
        near.sendall(requests)
        for expected in (b"\3\0\0\0" + b"234", b"\0\0\0\0", b"\3\0\0\0" + b"234"):
            assert near.recv(len(expected), socket.MSG_WAITALL) == expected


def with_checksum_of_zeroes():
    """Adding the polynomial to a message does not change its CRC."""
    data = (0x82F63B78 << 1 | 1).to_bytes(BLOCK_BYTES, "little")
    assert crc32c(data) == crc32c(bytes(BLOCK_BYTES))
    return data


def places_of(data):
    return write_blocks(0, Place(1, 0), 0, Kind.DATA, 0, 0, data)[1]


@pytest.mark.parametrize("first", [0, 1])
@pytest.mark.parametrize(("offset", "stored"), [(9, 0b11), (0, 0b101)], ids=["hole", "compacted"])
def test_a_removed_block_is_not_left_to_its_checksum(tmp_path, offset, stored, first):
    (tmp_path / "file").write_bytes(bytes(3 * BLOCK_BYTES))
    table = blocks.LocationTable(client := blocks.BlockClient())
    file = blocks.DeviceFile(blocks.BlockChannel(client), "file", offset, tmp_path)
    bitmap = stored.to_bytes(SEGMENT_BLOCKS_MAX // 8, "little")
    table.set(1, blocks.Location([file], 2 * BLOCK_BYTES, 2 * BLOCK_BYTES, 0, bitmap))
    places = places_of(b"a" * BLOCK_BYTES + with_checksum_of_zeroes())[first:]
    assert not table.read_cached(places, bytearray(len(places) * BLOCK_BYTES))
    client.close_files()


def test_a_program_can_serve_from_its_own_descriptors(tmp_path):
    block, files, page_map = b"a" * BLOCK_BYTES, Files(), PageMap()
    page_map.write(0, places := places_of(block))
    (tmp_path / "file").write_bytes(bytes(3 * BLOCK_BYTES) + block)
    near, far = socket.socketpair()
    with near, far, (tmp_path / "file").open("rb") as file:
        try:
            os.preadv(file.fileno(), [data := bytearray(BLOCK_BYTES)], 0, os.RWF_NOWAIT)
        except OSError:
            pytest.skip("the file system has no reads that do not wait")
        files.set(1, file.fileno(), BLOCK_BYTES, np.full(SEGMENT_BLOCKS_MAX, 2, np.uint16))
        front = Front(far.fileno(), has_chunks=False)
        front.put_received(wire.REQUEST.pack(wire.REQUEST_MAGIC, 0, 0, 7, 0, BLOCK_BYTES))
        assert front.serve(page_map, BLOCK_BYTES, files, None, 1000) == (Outcome.IDLE, 0)
        assert near.recv(2 * BLOCK_BYTES) == wire.simple_reply(7) + block
        assert (list(files.gather(places, data)), data, files.take_hits(1)) == ([], block, 2)
        files.forget(1)
        assert list(files.gather(places, data)) == [0]


def test_many_segments_share_few_descriptors(tmp_path, monkeypatch):
    def count_open():
        paths = (os.path.realpath(f"/proc/self/fd/{one}") for one in os.listdir("/proc/self/fd"))
        return sum(path.startswith(str(tmp_path)) for path in paths)

    monkeypatch.setattr(blocks, "DESCRIPTORS_MAX", 8)
    table, data = blocks.LocationTable(client := blocks.BlockClient()), bytearray(BLOCK_BYTES)
    channel, segments = blocks.BlockChannel(client), range(1, 200_000, 2048)  # they share buckets
    for segment in segments:
        (tmp_path / str(segment)).write_bytes(segment.to_bytes(BLOCK_BYTES))
        file = blocks.DeviceFile(channel, str(segment), 0, tmp_path)
        table.set(segment, blocks.Location([file], BLOCK_BYTES, BLOCK_BYTES, 0, None))
    for segment in segments:
        if table.read_cached(array("Q", [segment << SEGMENT_SHIFT]), data):  # tmpfs cannot tell
            assert int.from_bytes(data) == segment
    assert count_open() == 8
    for segment in segments:
        table.set(segment, None)
    assert count_open() == 0


def test_a_late_read_fails_and_its_response_is_discarded():
    data = random.Random(0).randbytes(BLOCK_BYTES)
    response = struct.pack("<I", BLOCK_BYTES) + data
    table = blocks.LocationTable(client := blocks.BlockClient())
    channel = blocks.BlockChannel(client)
    table.set(1, blocks.Location([blocks.DeviceFile(channel, "a")], len(data), len(data), 0, None))

    def missing(sent=b""):
        queue.start(table, 0, array("Q", places_of(data)))
        far.sendall(sent)
        while not (read := queue.take()):
            assert select.select([client.descriptor()], [], [], 30)[0]
            client.receive()
        return read.missing

    near, far = socket.socketpair()
    with near, far, closing(blocks.ReadQueue()) as queue:
        stream = NativeStream(SocketStream(near))
        channel.connect(stream)
        channel.set_limits(0.001, is_avoided=False)
        assert missing(response[:100]) == [0]
        assert channel.is_stalled
        channel.set_limits(60, is_avoided=False)
        assert missing(response[100:]) == [0], "no request queues behind a late one"
        client.receive()
        assert not channel.is_stalled
        assert channel.take_hedges() == (1, *channel.waits_s(1))
        assert missing(response) == []
        channel.set_limits(60, is_avoided=True)
        assert missing() == [0]
        channel.disconnect()


def test_a_scattered_read_is_given_up_later():
    data = random.Random(0).randbytes(32 * BLOCK_BYTES)
    table = blocks.LocationTable(client := blocks.BlockClient())
    channel = blocks.BlockChannel(client)
    table.set(1, blocks.Location([blocks.DeviceFile(channel, "a")], len(data), len(data), 0, None))
    near, far = socket.socketpair()
    with near, far, closing(blocks.ReadQueue()) as queue:
        stream = NativeStream(SocketStream(near))
        channel.connect(stream)
        channel.set_limits(0.001, is_avoided=False)
        began_s = time.monotonic()
        queue.start(table, 0, array("Q", places_of(data))[::-1])
        while not (read := queue.take()):
            assert select.select([client.descriptor()], [], [], 30)[0]
            client.receive()
        channel.disconnect()
        assert time.monotonic() - began_s > 0.06
        assert read.missing == list(range(32))
