"""A slow read of the ledger is followed by a long pause, but not if the result is outdated."""

from random import Random
from types import SimpleNamespace

import pytest
import trio

from atoll.ticking import set_idle, share_ticks
from storage.ledger.copy_count import CopyCounts
from storage.ledger.polling import poll_ledger


@pytest.mark.parametrize(
    ("change", "at_s", "next_read_s"),
    [
        ({}, 15, 62),
        ({"epoch": 2}, 3, 4),
        ({"is_reachable": False}, 15, 16),
        ({"is_reachable": False}, 1, 12),
    ],
    ids=["nothing", "new-rings", "failure", "failure-during-the-read"],
)
async def test_a_change_shortens_the_pause(autojump_clock, change, at_s, next_read_s):
    state, starts_s = SimpleNamespace(is_reachable=True, epoch=1), []

    async def read():
        starts_s.append(trio.current_time())
        await trio.sleep(2)
        return CopyCounts()

    with trio.move_on_after(63):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poll_ledger, read, {0: state}, lambda: state.epoch)
            await trio.sleep(at_s)
            vars(state).update(change)
    assert starts_s == [0, next_read_s]


async def test_an_idle_node_reads_once_a_minute_until_a_device_fails(autojump_clock):
    device, starts_s = SimpleNamespace(is_reachable=True), []

    async def read():
        starts_s.append(trio.current_time())
        return CopyCounts()

    share_ticks(Random(7))
    set_idle(idle=True)
    with trio.move_on_after(75):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poll_ledger, read, {0: device}, lambda: 1)
            await trio.sleep(65)
            device.is_reachable = False
    assert starts_s == [0, 63, 70]


@pytest.mark.parametrize(
    ("durations_s", "expected_s"),
    [([2, 2], [0, 12]), ([100, 1], [0, 160]), ([1, 100, 100, 1], [0, 7, 167, 387])],
)
async def test_neither_a_brief_failure_nor_one_stalled_read_delays_the_count(
    autojump_clock, durations_s, expected_s
):
    device, starts_s = SimpleNamespace(is_reachable=True), []

    async def read():
        starts_s.append(trio.current_time())
        if len(starts_s) == len(durations_s):
            nursery.cancel_scope.cancel()
        await trio.sleep(durations_s[len(starts_s) - 1])
        return CopyCounts()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poll_ledger, read, {0: device}, lambda: 1)
        for device.is_reachable in (True, False, True):  # it may have returned empty
            await trio.sleep(2.75)
    assert starts_s == expected_s
