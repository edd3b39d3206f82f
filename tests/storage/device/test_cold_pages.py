"""Reads that miss the page cache leave the event loop, and come back when it is warm."""

import os
import threading
from contextlib import closing, suppress
from dataclasses import replace
from unittest.mock import Mock

import pytest
import trio

from atoll.world import real_world
from atoll.world.simulated import simulated_world
from native._kernels import ffi
from storage.device import large_values
from storage.device.lmdb_index import LmdbIndex
from storage.device.payload import PayloadFolder
from storage.model.index import IndexFailedError
from storage.replica import page_cache
from storage.replica.decoding import plain
from storage.replica.interface import ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replica.local_files import LocalPayload
from storage.replica.reads import CONTAINER, Read

MAP_BYTES = 64 * 2**20
VALUES = {bytes([n]): bytes([n]) * 20_000 for n in range(20)}
GET = Read("get", lambda view, key: (view.get("inline", key), threading.get_ident()), (), plain)


@pytest.fixture
def index(tmp_path, monkeypatch):
    """An index of which the page cache has nothing."""
    monkeypatch.setattr(page_cache, "MISS_S_MIN", 0)
    monkeypatch.setattr(page_cache, "SLOW_MISS_S", 600)
    index = LmdbIndex(tmp_path, map_size_bytes=MAP_BYTES, writable=True, create=True)
    with index.batch() as batch:
        for key, value in VALUES.items():
            batch.put("inline", key, value)
    index.close()
    index = LmdbIndex(tmp_path, map_size_bytes=MAP_BYTES)
    with (tmp_path / "data.mdb").open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    yield index
    index.close()


@pytest.fixture
async def replica(index, tmp_path):
    """Its device, after one read that waited for the disk."""
    world = real_world()
    replica = LocalReplica(0, index, PayloadFolder(world.disk, tmp_path), None, world)
    before = world.disk.misses()
    await replica.read(GET, bytes([10]))
    if world.disk.misses() == before:
        pytest.skip("this file system keeps everything in memory")
    return replica


async def test_after_one_miss_threads_read_until_all_is_cached(replica):
    for key, value in VALUES.items():
        found, thread = await replica.read(GET, key)
        assert found == value
        assert thread != threading.get_ident()
    threads = [(await replica.read(GET, key))[1] for _ in range(4 * page_cache.HITS_UNTIL_WARM)]
    assert threading.get_ident() in threads


def test_a_read_that_does_not_wait_is_no_miss(index, tmp_path):
    disk = real_world().disk
    with closing(disk.open(tmp_path / "data.mdb")) as file:
        before = disk.misses()
        with suppress(BlockingIOError):
            file.read_into(bytearray(200_000), 0, wait=False)
        assert disk.misses() == before


async def test_reads_of_a_slow_disk_stay_in_threads(replica, monkeypatch):
    monkeypatch.setattr(page_cache, "SLOW_MISS_S", 0)
    monkeypatch.setattr(page_cache, "SLOW_FACTOR", 1e9)
    for key in [*VALUES, *[b"\0"] * 2 * page_cache.HITS_UNTIL_WARM]:
        assert (await replica.read(GET, key))[1] != threading.get_ident()
    assert replica.read_timer.totals()[0] > 1


@pytest.mark.parametrize(("miss_s", "slow_s"), [(0.06, 1.2), (1, 20), (20, 60)])
async def test_reads_stay_in_threads_in_proportion_to_a_slow_miss(miss_s, slow_s):
    world = simulated_world(0)
    disk = Mock(misses=Mock(return_value=0))
    reads = page_cache.CachedReads(replace(world, disk=disk), Mock())

    def miss():
        disk.misses.return_value += 1
        world.clock.skipped_s += miss_s

    async def is_cold_after(pause_s):
        world.clock.skipped_s += pause_s
        for _ in range(page_cache.HITS_UNTIL_WARM):
            await reads.apart(int)
        return reads.is_cold

    reads.here(miss)
    assert await is_cold_after(slow_s / 4)
    assert not await is_cold_after(slow_s)


async def test_cold_objects_do_not_send_reads_of_containers_to_threads(replica):
    assert not replica.is_prompt(GET)
    assert replica.is_prompt(CONTAINER)


async def test_a_cold_value_is_requested_from_the_disk_at_once(replica, tmp_path, monkeypatch):
    requests = []
    monkeypatch.setattr(os, "posix_fadvise", lambda _, *request: requests.append(request))
    assert (await replica.read(GET, b"\3"))[0] == VALUES[b"\3"]
    assert (await replica.read(GET, b"absent"))[0] is None
    [(offset, size_bytes, advice)] = requests
    assert advice == os.POSIX_FADV_WILLNEED
    assert (tmp_path / "data.mdb").read_bytes()[offset : offset + size_bytes] == VALUES[b"\3"]


def test_the_index_may_be_unmapped_while_a_value_is_located(index, monkeypatch):
    def from_buffer(key):
        address = ffi.from_buffer(key)
        index.close()  # as the event loop may at any time, while a thread reads
        return address

    monkeypatch.setattr(large_values, "ffi", Mock(wraps=ffi, from_buffer=from_buffer))
    with pytest.raises(IndexFailedError):
        index.snapshot(is_cold=True).get("inline", b"\3")


async def test_a_read_that_hangs_stops_no_other_and_outlives_its_index(replica, index, monkeypatch):
    go_on, ended = threading.Event(), threading.Event()

    def hang(view):
        go_on.wait()
        try:
            view.get("inline", b"\0")
        finally:
            ended.set()

    with monkeypatch.context() as patch:
        patch.setattr(page_cache, "DEADLINE_S", 0.5)
        with pytest.raises(ReplicaFailedError, match="hangs"):
            await replica.read(Read("hang", hang, (), plain))
    assert (await replica.read(GET, b"\1"))[0] == VALUES[b"\1"]
    index.close()
    go_on.set()
    assert await trio.to_thread.run_sync(ended.wait, 30)


async def test_after_a_miss_a_sequential_reader_stays_out_of_the_event_loop():
    tried_here, loop_thread = [], threading.get_ident()

    def fetch(first_block, count, wait=True):
        if threading.get_ident() == loop_thread:
            tried_here.append(first_block)
            if tried_here == [0, 4]:
                raise BlockingIOError

    timer = Mock(run=lambda function, *arguments: function(*arguments))
    payload = LocalPayload(0, Mock(fetch=fetch), real_world(), timer)
    for first_block in (0, 4, 8, 12) * 2:
        await payload.fetch(first_block, 4)
    assert tried_here == [0, 4, 0, 4, 8, 12]


async def test_blocks_that_were_read_ahead_do_not_count_as_reads_of_the_disk():
    def fetch(first_block, count, wait=True):
        if not wait and first_block % 8 == 0:
            raise BlockingIOError

    timer = Mock()
    payload = LocalPayload(0, Mock(fetch=fetch), real_world(), timer)
    for first_block in range(16):
        await payload.fetch(first_block, 1)
    assert timer.run.call_count == 2
