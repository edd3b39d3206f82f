"""Duties share a budget, and rest when an operator says so."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from atoll.errors import RefusedError
from atoll.world.simulated import simulated_world
from storage.duties.budget import Budget
from storage.duties.duty import DUTIES, WATCH_INTERVAL_S, Duties, read_paused, write_paused

PATH = Path("/data/paused.json")


async def test_all_duties_share_one_budget(autojump_clock: MockClock) -> None:
    world = simulated_world(0)
    duties = Duties(world, PATH, Budget(world.clock, 1000.0, 10.0), audit_bytes_per_s_max=100)
    moved = dict.fromkeys(("auditor", "replicator", "reconstructor"), 0)

    async def work(name: str) -> None:
        while True:
            await duties[name].spend(10, 0)
            moved[name] += 10

    with trio.move_on_after(60):
        async with trio.open_nursery() as nursery:
            for name in moved:
                nursery.start_soon(work, name)
    assert sum(moved.values()) == pytest.approx(60_000, rel=0.05)
    assert moved["auditor"] <= 6200
    begin_s = trio.current_time()
    for _ in range(100):
        await duties["replicator"].spend(0, 1)
        await duties["updater"].spend(0, 1)
    assert trio.current_time() - begin_s == pytest.approx(20, rel=0.1)


async def test_a_paused_duty_is_broken_off_and_begins_anew(autojump_clock: MockClock) -> None:
    world = simulated_world(0)
    world.disk.make_folder(PATH.parent)
    duties = Duties(world, PATH, Budget(world.clock, 1e9), audit_bytes_per_s_max=10**9)
    begun, ended = [], []

    async def work() -> None:
        begun.append(trio.current_time())
        duties["auditor"].progress.begin(2)
        try:
            await trio.sleep_forever()
        finally:
            ended.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(duties.watch)
        nursery.start_soon(duties["auditor"].run, work)
        await trio.sleep(1)
        assert (len(begun), len(ended)) == (1, 0)
        assert duties.facts() == {"auditor": {"paused": False, "percent": 0}}
        write_paused(world.disk, PATH, {"auditor"})
        await trio.sleep(WATCH_INTERVAL_S + 0.01)
        assert (len(begun), len(ended)) == (1, 1)
        assert duties.facts() == {"auditor": {"paused": True}}
        again = Duties(world, PATH, Budget(world.clock, 1e9), audit_bytes_per_s_max=10**9)
        assert again["auditor"].is_paused  # from its start on
        write_paused(world.disk, PATH, ())
        await trio.sleep(WATCH_INTERVAL_S + 0.01)
        assert (len(begun), len(ended)) == (2, 1)
        nursery.cancel_scope.cancel()


def test_the_file_of_what_is_paused() -> None:
    disk = simulated_world(0).disk
    disk.make_folder(PATH.parent)
    assert read_paused(disk, PATH) == set()
    write_paused(disk, PATH, DUTIES.keys())
    assert read_paused(disk, PATH) == DUTIES.keys()
    disk.replace(PATH, b'{"paused": ["auditor", "of a later version"]}')
    assert read_paused(disk, PATH) == {"auditor"}
    for damaged in (b"", b"[]", b'{"paused": 5}'):
        disk.replace(PATH, damaged)
        with pytest.raises(RefusedError, match="damaged"):
            read_paused(disk, PATH)
