"""The keeper has the normal CPU priority while the rings change, or repair is behind."""

import os
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from atoll.world import real_world
from storage.duties.duty import free_duty
from storage.placement.epochs import Epochs
from storage.placement.rings_file import Stage
from storage.processes import keeper_priority
from storage.replicator.duty import ReplicationDuty
from storage.settings import StorageSettings


@pytest.mark.parametrize("is_allowed", [True, False])
async def test_the_priority_follows_the_stage(monkeypatch, is_allowed):
    requested, normal = [], os.nice(0)

    def set_nice(nice):
        requested.append(nice - normal)
        if nice == normal and not is_allowed:
            raise PermissionError

    monkeypatch.setattr(keeper_priority, "set_nice", set_nice)
    monkeypatch.setattr(keeper_priority, "schedule_as_batch", lambda: None)
    file = SimpleNamespace(stage=Stage.REST)
    follower = SimpleNamespace(rings=SimpleNamespace(file=file), changed=trio.Event())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keeper_priority.KeeperPriority(10).follow, follower, Epochs())
        for file.stage in (Stage.REST, Stage.FILLING, Stage.EMPTYING, Stage.REST):
            changed, follower.changed = follower.changed, trio.Event()
            changed.set()
            await wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert requested == [10, 0, 10]


async def test_work_that_a_fence_waits_for_has_the_normal_priority(monkeypatch, autojump_clock):
    values, normal, epochs = [], os.nice(0), Epochs()
    monkeypatch.setattr(keeper_priority, "set_nice", lambda nice: values.append(nice - normal))
    monkeypatch.setattr(keeper_priority, "schedule_as_batch", lambda: None)
    rings = SimpleNamespace(file=SimpleNamespace(stage=Stage.REST))
    follower = SimpleNamespace(rings=rings, changed=(changed := trio.Event()))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keeper_priority.KeeperPriority(10).follow, follower, epochs)
        with epochs.request():
            await trio.sleep(5)
            epochs.enter(1, 0)
            follower.changed = trio.Event()
            changed.set()
            await trio.sleep(5)
            assert values == [10, 0]
        await trio.sleep(5)
        nursery.cancel_scope.cancel()
    assert values == [10, 0, 10]


async def test_a_backlog_has_the_normal_priority_until_it_ends(monkeypatch):
    values, seen, normal = [10], [], os.nice(0)
    monkeypatch.setattr(keeper_priority, "set_nice", lambda nice: values.append(nice - normal))
    monkeypatch.setattr(keeper_priority, "schedule_as_batch", lambda: None)
    duty, priority = free_duty(real_world().clock), keeper_priority.KeeperPriority(10)
    duty.raise_priority = priority.raised

    async def run_page():
        seen.append(values[-1])
        return len(seen) % 3 != 0

    for _ in range(2):  # the process starts at the normal priority
        await duty.catch_up(run_page)
    assert (seen[3:], values[-1]) == ([10, 0, 0], 10)


async def test_a_replaced_disk_is_filled_at_the_normal_priority(monkeypatch, autojump_clock):
    values, seen, normal = [10], {}, os.nice(0)
    monkeypatch.setattr(keeper_priority, "set_nice", lambda nice: values.append(nice - normal))
    monkeypatch.setattr(keeper_priority, "schedule_as_batch", lambda: None)
    duty, priority = free_duty(real_world().clock), keeper_priority.KeeperPriority(10)
    duty.raise_priority = priority.raised
    node = MagicMock(devices={})
    node.store.clock.margin_ms = 10_000
    node.follower.changed = trio.Event()
    replication = ReplicationDuty(real_world(), node, StorageSettings(), print, duty)
    for number, is_filled in enumerate((False, True)):
        node.devices[number] = MagicMock(replica=SimpleNamespace(failed=None, is_filled=is_filled))

    async def replicate(number, _device):
        seen[number] = values[-1]

    monkeypatch.setattr(replication, "_replicate", replicate)
    with trio.move_on_after(60):
        await replication._replicate_devices()
    assert seen == {0: 0, 1: 10}
