"""Bulk writes in steps: their sizes, their bytes and their errors."""

import ctypes
import errno
import random
from contextlib import closing

import pytest

from atoll.buffers import allocate
from atoll.world import DiskError, direct, real, write_steps
from atoll.world.write_steps import BYTES_PER_S_MIN, STEP_BYTES_MIN, WriteSteps

MIB = 2**20


class TimedDisk:
    """Writes 1 GB/s, and takes a fixed time for each sync."""

    def __init__(self, sync_s):
        self.now_s, self.sync_s, self.synced, self._unsynced = 0.0, sync_s, [], 0
        self.steps = WriteSteps(lambda: self.now_s)

    def write(self, piece_bytes, count=1):
        return sum(self.steps.run(0, piece_bytes, self._step) for _ in range(count))

    def _step(self, start, stop, must_sync):
        self.now_s += (stop - start) / 1e9 + must_sync * self.sync_s
        self._unsynced += stop - start
        if must_sync:
            self.synced.append(self._unsynced)
            self._unsynced = 0


@pytest.fixture
def requested(monkeypatch):
    steps = WriteSteps(lambda: 0.0)
    steps.request(1)
    for module in (real, direct):
        monkeypatch.setattr(module, "WRITE_STEPS", steps)


def test_steps_are_used_only_while_they_are_requested():
    disk = TimedDisk(0.0001)
    assert disk.write(MIB) == 0
    disk.steps.request(0.01)
    assert 4 * MIB < disk.write(64 * MIB) < 10 * MIB
    assert set(disk.synced) == {STEP_BYTES_MIN}


@pytest.mark.parametrize("piece_bytes", [STEP_BYTES_MIN, 16 * MIB])
def test_steps_grow_while_syncs_are_slow(piece_bytes):
    disk, count = TimedDisk(0.01), 128 * MIB // piece_bytes
    disk.steps.request(100)
    disk.write(piece_bytes, count)
    start_s = disk.now_s
    rate = disk.write(piece_bytes, count) / (disk.now_s - start_s)
    assert rate == pytest.approx(BYTES_PER_S_MIN, rel=0.1)
    disk.sync_s = 0.0001
    disk.write(piece_bytes, count)
    assert disk.synced[-1] == STEP_BYTES_MIN


def test_files_that_are_written_in_steps_are_whole(tmp_path, requested):
    disk, data = direct.DirectDisk(), allocate(MIB + 8192)
    data[:] = random.randbytes(len(data))
    with closing(disk.create(tmp_path)) as file:
        for piece in (data, b"odd", data):
            file.write(piece)
        file.link(tmp_path / "new")
    assert (tmp_path / "new").read_bytes() == b"".join([data, b"odd", data])
    with closing(disk.create_blocks(tmp_path, 4096 + len(data))) as file:
        file.write_uncached(data, 4096)
        file.sync_bulk(4096, len(data))
        file.link(tmp_path / "blocks")
    assert (tmp_path / "blocks").read_bytes() == bytes(4096) + data


def test_the_error_of_a_step_fails_the_sync(tmp_path, requested, monkeypatch):
    def fail(*_):
        ctypes.set_errno(errno.EIO)
        return -1

    monkeypatch.setattr(write_steps._libc, "msync", fail)
    with closing(real.RealDisk().create_blocks(tmp_path, MIB)) as file:
        with pytest.raises(DiskError, match="Input/output error"):
            file.sync_bulk(0, MIB)
