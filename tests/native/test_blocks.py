"""The protocol of block reads, and the limit of open files."""

import os
import socket
import struct
from array import array
from contextlib import closing

import pytest

from atoll.world.real import SocketStream
from native import blocks
from native.connection import NativeStream
from native.volume_log import BLOCK_BYTES, SEGMENT_SHIFT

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
