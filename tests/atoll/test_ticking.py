"""Pauses that end together."""

import random

import trio
import trio.testing
from trio.testing import MockClock

from atoll.ticking import IDLE_TICK_S, TICK_S, note_activity, rest, set_idle, share_ticks


async def _wake(interval_s: float, woken: set[float], count: int) -> None:
    for _ in range(count):
        before = trio.current_time()
        await rest(interval_s)
        slept_s = round(trio.current_time() - before, 6)
        assert interval_s - TICK_S <= slept_s <= interval_s
        woken.add(round(trio.current_time(), 6))


async def test_a_process_wakes_once_for_all_that_is_due(autojump_clock: MockClock) -> None:
    share_ticks(random.Random(7))
    woken: set[float] = set()
    async with trio.open_nursery() as nursery:
        for late_s, interval_s in ((0.0, 0.5), (0.03, 1.0), (0.11, 0.25), (0.2, 0.3)):
            await trio.sleep(late_s)
            nursery.start_soon(_wake, interval_s, woken, 20)
    assert len(woken) <= 20 / TICK_S + 1
    assert len({round(at % TICK_S, 6) for at in woken}) == 1


async def test_a_pause_keeps_its_pace(autojump_clock: MockClock) -> None:
    share_ticks(random.Random(7))
    await rest(1.0)
    begin = trio.current_time()
    for _ in range(10):
        await trio.sleep(0.01)  # what it does between two pauses
        await rest(1.0)
    assert round(trio.current_time() - begin, 6) == 10.0


async def test_pauses_are_exact_where_nothing_is_shared_and_where_they_are_short(
    autojump_clock: MockClock,
) -> None:
    await rest(0.6)
    assert round(trio.current_time(), 6) == 0.6
    share_ticks(random.Random(7))
    await rest(0.1)
    assert round(trio.current_time(), 6) == 0.7


async def test_who_is_cancelled_takes_nobody_along(autojump_clock: MockClock) -> None:
    share_ticks(random.Random(7))
    await rest(1.0)
    begin = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rest, 1.0)
        await trio.testing.wait_all_tasks_blocked()
        with trio.move_on_after(0.4):
            await rest(1.0)  # another one sleeps for it
        assert round(trio.current_time() - begin, 6) == 0.4
    assert round(trio.current_time() - begin, 6) == 1.0
    async with trio.open_nursery() as nursery:
        with trio.CancelScope(deadline=trio.current_time() + 0.4):
            nursery.start_soon(_after, 0.1, 0.9)
            await rest(1.0)
    assert round(trio.current_time() - begin, 6) == 2.0


async def _after(pause_s: float, interval_s: float) -> None:
    await trio.sleep(pause_s)
    await rest(interval_s)


async def test_an_idle_process_pauses_longer_until_its_next_activity(autojump_clock):
    async def poll(interval_s):
        while True:
            await rest(interval_s)
            woken.append(trio.current_time())

    share_ticks(random.Random(7))
    woken, reports = [], []
    set_idle(idle=True, on_activity=lambda: reports.append("active"))
    async with trio.open_nursery() as nursery:
        for interval_s in (0.25, 5, 60):
            nursery.start_soon(poll, interval_s)
        await trio.sleep(IDLE_TICK_S + 1)
        note_activity()
        note_activity()
        assert reports == ["active"]
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert woken[:4] == [IDLE_TICK_S] * 2 + [IDLE_TICK_S + 1] * 2
    assert len(woken[4:]) == 4


async def test_an_idle_process_wakes_once_a_tick_and_no_long_pause_is_late(autojump_clock):
    async def poll(delay_s, interval_s):
        await trio.sleep(delay_s)
        while True:
            before = trio.current_time()
            await rest(interval_s)
            woken.add(trio.current_time())
            if interval_s >= IDLE_TICK_S:
                assert interval_s - IDLE_TICK_S <= trio.current_time() - before <= interval_s

    share_ticks(random.Random(7))
    set_idle(idle=True)
    woken = set()
    async with trio.open_nursery() as nursery:
        for delay_s, interval_s in enumerate((0.5, 10, 10, 30, 60)):
            nursery.start_soon(poll, delay_s, interval_s)
        await trio.sleep(40 * IDLE_TICK_S + 1)
        assert len(woken) == 40
        note_activity()
        await trio.sleep(61)
        nursery.cancel_scope.cancel()
