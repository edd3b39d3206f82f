"""When the disk process commits in its event loop, and when in a thread."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.model.mutation import ACCEPTED, ClearDue, WriteEarly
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

    async def run_apart(timed, function, batch):
        in_threads.append(batch)
        return timed(function, batch)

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


async def test_all_clients_resume_after_the_queue_was_full(nursery, autojump_clock, monkeypatch):
    async def run_apart(_timed, _apply, batch):
        await trio.sleep(1)
        return [[ACCEPTED]] * len(batch)

    monkeypatch.setattr("storage.writer.service.WAITING_GROUPS_MAX", 1)
    world = replace(simulated_world(1), threads=SimpleNamespace(run_apart=run_apart))
    service = DiskService(SimpleNamespace(apply=None), world, 0)
    nursery.start_soon(service.serve, await world.network.listen(ADDRESS), trio.Event())
    clients = [DiskClient(world, ADDRESS) for _ in range(3)]
    async with trio.open_nursery() as writers:
        for client in clients:
            nursery.start_soon(client.run)
            writers.start_soon(client.commit, [ClearDue(b"key")], 5.0)
            await trio.sleep(0.1)
    for client in clients:
        assert list(await client.commit([ClearDue(b"key")], 5.0)) == [ACCEPTED]


async def test_an_ignored_hint_does_not_make_a_slow_disk_look_fast(nursery, autojump_clock):
    async def run_apart(timed, function, batch):
        in_threads.extend(batch)
        await trio.sleep(0 if batch == [hint] else 1)
        return timed(function, batch)

    def apply(_):
        assert service.timer.running_s()  # a hang would be noticed
        return [[ACCEPTED]]

    hint, commit, in_threads = [WriteEarly(b"name", b"payload")], [ClearDue(b"key")], []
    world = replace(simulated_world(1), threads=SimpleNamespace(run_apart=run_apart))
    service = DiskService(SimpleNamespace(apply=apply), world, QUICK_COMMIT_S)
    nursery.start_soon(service.serve, await world.network.listen(ADDRESS), trio.Event())
    client = DiskClient(world, ADDRESS)
    nursery.start_soon(client.run)
    for group in (commit, hint, commit):
        await client.commit(group, 5.0)
    assert in_threads == [commit, hint, commit]
    assert service.timer.totals()[0] == 2
