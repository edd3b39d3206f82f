"""Files that are written past the page cache have the same bytes as others."""

import errno
import fcntl
import os
import random
from contextlib import closing

import pytest

from atoll.buffers import allocate
from atoll.world import DiskFullError
from atoll.world.cgroups import spare_memory_share
from atoll.world.direct import BUFFER_BYTES, CACHED_BYTES_MAX, DIRECT_BYTES_MIN, DirectDisk
from atoll.world.write_steps import WRITE_STEPS

SIZES = (0, 1, 4095, 4096, DIRECT_BYTES_MIN - 1, DIRECT_BYTES_MIN, 300_001, BUFFER_BYTES + 5)
real_write, real_fcntl = os.write, fcntl.fcntl


@pytest.fixture(autouse=True)
def _no_steps_of_earlier_tests():
    WRITE_STEPS.request(0)


def is_direct(descriptor):
    return bool(real_fcntl(descriptor, fcntl.F_GETFL) & os.O_DIRECT)


def aligned(data):
    buffer = allocate(len(data))
    buffer[:] = data
    return buffer


def skip_without_direct_writes(folder):
    try:
        os.close(os.open(folder / "trial", os.O_WRONLY | os.O_CREAT | os.O_DIRECT))
    except OSError:
        pytest.skip("this file system has no direct writes")


def refuse_flag(descriptor, command, flags):
    if flags:
        raise OSError(errno.EINVAL, "as on a file system without direct writes")
    return real_fcntl(descriptor, command, flags)


def write_little(descriptor, data):
    return real_write(descriptor, data[:65536])


def write_one_block(descriptor, data):
    if is_direct(descriptor) and os.fstat(descriptor).st_size:
        raise OSError(errno.EINVAL, "as on a disk with larger blocks")
    return real_write(descriptor, data[:4096] if is_direct(descriptor) else data)


@pytest.mark.slow
@pytest.mark.parametrize(
    "oddity",
    [
        (),
        (fcntl, "fcntl", refuse_flag),
        (os, "write", write_little),
        (os, "write", write_one_block),
    ],
    ids=["plain", "unsupported", "short writes", "refused midway"],
)
def test_any_pieces_make_the_same_file(oddity, tmp_path, monkeypatch):
    if oddity:
        monkeypatch.setattr(*oddity)
    rng = random.Random(1)
    for number in range(20):
        pieces = [rng.randbytes(size) for size in rng.choices(SIZES, k=5)]
        path, linked_at = tmp_path / str(number), rng.randrange(len(pieces))
        with closing(DirectDisk(crowd_min=1).create(tmp_path)) as file:
            for at, piece in enumerate(pieces):
                file.write(aligned(piece) if rng.random() < 0.5 else piece)
                assert file.size() == sum(map(len, pieces[: at + 1]))
                if at == linked_at:
                    file.link(path)
        assert path.read_bytes() == b"".join(pieces)


def test_a_crowd_passes_the_cache_and_a_sync_covers_the_ends(tmp_path, monkeypatch):
    skip_without_direct_writes(tmp_path)
    written, synced = {True: 0, False: 0}, []

    def write(descriptor, data):
        written[is_direct(descriptor)] += len(data)
        return real_write(descriptor, data)

    disk, piece = DirectDisk(crowd_min=2), bytes(2**19 + 1)
    with closing(disk.create(tmp_path)) as file, monkeypatch.context() as patch:
        patch.setattr(os, "write", write)
        patch.setattr(os, "fdatasync", lambda fd: synced.append(os.fstat(fd).st_size))
        with closing(disk.create(tmp_path)):
            for _ in range(3):
                file.write(piece)
            file.sync()
        assert synced == [3 * len(piece)]
        assert written == {True: 3 * 2**19, False: 3}
        file.write(piece)
        assert written == {True: 3 * 2**19, False: 3 + len(piece)}, "it is alone again"


def test_an_uncached_file_is_written_from_an_aligned_buffer_without_a_copy(tmp_path, monkeypatch):
    skip_without_direct_writes(tmp_path)
    piece, writes = aligned(bytes(2 * BUFFER_BYTES)), []

    def write(descriptor, data):
        writes.append((is_direct(descriptor), data.obj is piece.obj, len(data)))
        return real_write(descriptor, data)

    with closing(DirectDisk().create(tmp_path)) as file, monkeypatch.context() as patch:
        patch.setattr(os, "write", write)
        file.avoid_cache()
        file.write(piece)
    assert writes == [(True, True, len(piece))]


def test_a_lone_file_passes_the_cache_once_it_is_long(tmp_path, monkeypatch):
    skip_without_direct_writes(tmp_path)
    piece, writes = aligned(bytes(CACHED_BYTES_MAX // 2)), []

    def write(descriptor, data):
        writes.append(is_direct(descriptor))
        return real_write(descriptor, data)

    with closing(DirectDisk().create(tmp_path)) as file, monkeypatch.context() as patch:
        patch.setattr(os, "write", write)
        for _ in range(4):
            file.write(piece)
    assert writes == [False, False, True, True]


def test_a_full_disk_is_told(tmp_path, monkeypatch):
    def write(_descriptor, _data):
        raise OSError(errno.ENOSPC, "full")

    with closing(DirectDisk(crowd_min=1).create(tmp_path)) as file, monkeypatch.context() as patch:
        patch.setattr(os, "write", write)
        with pytest.raises(DiskFullError):
            file.write(bytes(2**20))


def test_a_long_file_stays_in_the_cache_while_memory_is_free(tmp_path, monkeypatch):
    skip_without_direct_writes(tmp_path)
    piece, writes = aligned(bytes(CACHED_BYTES_MAX)), []

    def write(descriptor, data):
        writes.append(is_direct(descriptor))
        return real_write(descriptor, data)

    disk = DirectDisk(has_memory=lambda: len(writes) != 2)
    with closing(disk.create(tmp_path)) as file, monkeypatch.context() as patch:
        patch.setattr(os, "write", write)
        for _ in range(4):
            file.write(piece)
        file.avoid_cache()
        file.write(piece)
    assert writes == [False, False, True, False, True]


@pytest.mark.parametrize(("limit", "share"), [("max", 0.6), ("1000", 0.15), ("9000", 0.6)])
def test_spare_memory_is_the_least_of_the_machine_and_its_container(tmp_path, limit, share):
    assert spare_memory_share(tmp_path) == 0
    for name, text in {
        "proc/meminfo": "MemTotal:  100 kB\nMemFree:  40 kB\nInactive(file):  20 kB\n",
        "proc/self/cgroup": "0::/\n",
        "sys/fs/cgroup/memory.max": limit,
        "sys/fs/cgroup/memory.current": "900",
        "sys/fs/cgroup/memory.stat": "active_file 300\ninactive_file 50\n",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert spare_memory_share(tmp_path) == pytest.approx(share)
    assert 0 < spare_memory_share() < 1
