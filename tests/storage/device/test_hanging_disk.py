"""A disk that answers nobody takes no threads from others, and lets go whoever stops waiting."""

import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest
import trio
import trio.testing

from atoll.world import World, real_world
from atoll.world.simulated import MemoryDisk, simulated_world
from storage.device.memory_index import MemoryIndex
from storage.device.payload import PayloadFolder
from storage.device.timing import DiskTimer
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.replica.local import THREADS_MAX, LocalPayload, LocalReplica
from storage.writer.client import DiskClient

STUCK = Path("/stuck")
PATIENCE_S = 10.0


class HalfStuckDisk(MemoryDisk):
    """A disk whose one folder makes whoever writes there, or reads from it, wait."""

    def __init__(self) -> None:
        super().__init__()
        self.answers = threading.Event()

    def create(self, folder: Path) -> Any:
        if folder.is_relative_to(STUCK):
            self.answers.wait()
        return super().create(folder)


@pytest.fixture
def world() -> Iterator[World]:
    """A world in memory but for threads and clock; its disk answers once the test has ended."""
    disk, real = HalfStuckDisk(), real_world()
    yield replace(simulated_world(0), disk=disk, threads=real.threads, clock=real.clock)
    disk.answers.set()


def device(world: World, root: Path) -> LocalReplica:
    payloads = PayloadFolder(world.disk, root)
    return LocalReplica(0, MemoryIndex(), payloads, cast(DiskClient, None), world)


async def upload(replica: LocalReplica, name: int) -> None:
    """Write a payload as an upload does."""
    writing = await replica.create_payload(name.to_bytes(12))
    try:
        await writing.write(b"data")
        await writing.publish({})
    finally:
        writing.abandon()


async def test_uploads_to_it_stop_nobody_else(world: World) -> None:
    stuck, good = device(world, STUCK), device(world, Path("/good"))
    async with trio.open_nursery() as nursery:
        for name in range(3 * THREADS_MAX):
            nursery.start_soon(upload, stuck, name)
        await trio.testing.wait_all_tasks_blocked()
        with trio.fail_after(PATIENCE_S):
            await upload(good, 1)
            assert await world.threads.run(lambda: "done") == "done"
        nursery.cancel_scope.cancel()


async def test_a_reader_may_stop_waiting(world: World) -> None:
    began, answers = threading.Event(), threading.Event()

    class StuckReader:
        def fetch(self, first_block: int, count: int, wait: bool = True) -> memoryview:
            if not wait:
                raise BlockingIOError
            began.set()
            answers.wait()
            return memoryview(bytes(BLOCK_SIZE_BYTES))

    payload = LocalPayload(0, cast(Any, StuckReader()), world, DiskTimer(world.clock))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(payload.read_blocks, 0, 1)
        assert await trio.to_thread.run_sync(began.wait, PATIENCE_S)
        nursery.cancel_scope.cancel()
    answers.set()
    assert nursery.cancel_scope.cancelled_caught
