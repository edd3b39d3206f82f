"""When the disk process commits in its event loop, and when in a thread."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.model.mutation import ACCEPTED, ClearDue
from storage.writer.client import DiskClient
from storage.writer.process import QUICK_COMMIT_S
from storage.writer.service import DiskService

ADDRESS = "/run/disk-0.sock"


@pytest.mark.parametrize(
    ("groups", "commit_s", "needs_thread"),
    [(1, 0.01, False), (1, 0.03, True), (1000, 0.2, False), (1000, 2.0, True)],
)
async def test_a_commit_after_a_slow_one_does_not_block_the_loop(
    groups, commit_s, needs_thread, nursery, autojump_clock
):
    world, batches, in_threads = simulated_world(1), [], []

    def apply(batch):
        batches.append(batch)
        return [[ACCEPTED]] * len(batch)

    async def run_apart(function, batch):
        in_threads.append(batch)
        return function(batch)

    clock = SimpleNamespace(monotonic_s=lambda: commit_s * len(batches))
    slow = replace(world, clock=clock, threads=SimpleNamespace(run_apart=run_apart))
    service = DiskService(SimpleNamespace(apply=apply), slow, QUICK_COMMIT_S)
    nursery.start_soon(service.serve, await world.network.listen(ADDRESS), trio.Event())
    client = DiskClient(world, ADDRESS)
    nursery.start_soon(client.run)
    await client.commit_each([[ClearDue(b"key")]] * groups, 5.0)
    await client.commit([ClearDue(b"key")], 5.0)
    assert [len(batch) for batch in batches] == [groups, 1]
    assert (in_threads == batches) == needs_thread
