"""Aligns the timers of a process, so that an idle process wakes rarely.

Waking costs more than most checks for changes, and an idle process does little else. A pause ends
early rather than late. Pauses are exact unless `share_ticks` was called. Tests and the simulation
do not call it, because otherwise all simulated processes would check at the same moments.

When no process of a node has called `note_activity` for a while, its supervisor declares the node
*idle*. Short pauses then last up to `IDLE_TICK_S`, and end with the next activity. So a pause must
never be what keeps a lease or meets a deadline, unless that work counts as activity.
"""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

import trio

from atoll.world import Random

TICK_S: Final = 0.25
IDLE_AFTER_S: Final = 15.0
IDLE_TICK_S: Final = 7.0
"""Other nodes, also of older releases, close a connection that is silent for 9 s."""
ALIGNED_S_MAX: Final = 60.0
"""Longer pauses of an idle process are rare enough to have their own wake-up."""


class _Ticks:
    """The ticks of a process, and the tasks that wait for each.

    The first task that waits for a tick sleeps, and then wakes the others. That costs them much
    less than a timer each.
    """

    def __init__(self, phase_s: float) -> None:
        self.activity = 0
        self.is_idle = False
        self.on_activity: Callable[[], None] = lambda: None
        self._idle_sleep = trio.CancelScope()
        self._idle_waiting: trio.lowlevel.ParkingLot | None = None
        self._phase_s = phase_s
        self._waiting: dict[int, trio.lowlevel.ParkingLot] = {}

    async def wait(self, interval_s: float) -> None:
        """Wait for the last tick within an interval, or for the next tick if there is none."""
        since_s = trio.current_time() - self._phase_s
        number = max(int((since_s + interval_s) / TICK_S), int(since_s / TICK_S) + 1)
        at = self._phase_s + number * TICK_S
        while trio.current_time() < at:
            if number in self._waiting:
                await self._waiting[number].park()
                continue  # the tick came, or the sleeping task was cancelled
            others = self._waiting[number] = trio.lowlevel.ParkingLot()
            try:
                await trio.sleep_until(at)
            finally:
                del self._waiting[number]
                others.unpark_all()

    async def wait_idle(self) -> None:
        """Wait for the next tick of an idle process, or for its next activity."""
        if self._idle_waiting is not None:
            await self._idle_waiting.park()
            return
        others = self._idle_waiting = trio.lowlevel.ParkingLot()
        try:
            with trio.CancelScope() as self._idle_sleep:
                await trio.sleep(IDLE_TICK_S)
        finally:
            self._idle_waiting = None
            others.unpark_all()

    async def wait_idle_within(self, interval_s: float) -> None:
        """Wait for the last idle tick within an interval, which activity does not shorten."""
        deadline = trio.current_time() + interval_s
        await self.wait_idle()
        while self.is_idle and deadline - trio.current_time() >= IDLE_TICK_S:
            await self.wait_idle()
        if not self.is_idle:
            await self.wait(deadline - trio.current_time())

    def wake(self) -> None:
        """End the idle state, and its pauses."""
        self.is_idle = False
        self._idle_sleep.cancel()


_ticks: ContextVar[_Ticks | None] = ContextVar("ticks", default=None)


def share_ticks(random: Random) -> None:
    """Have all pauses of this task and its child tasks end at common ticks.

    The ticks have a random phase, so that other processes do not wake at the same moments.
    """
    _ticks.set(_Ticks(random.random() * TICK_S))


async def rest(interval_s: float) -> None:
    """Sleep until the last tick within an interval. An interval shorter than a tick is exact."""
    ticks = _ticks.get()
    if ticks is None or interval_s < TICK_S:
        await trio.sleep(interval_s)
    elif ticks.is_idle and interval_s < IDLE_TICK_S:
        await ticks.wait_idle()
    elif ticks.is_idle and interval_s <= ALIGNED_S_MAX:
        await ticks.wait_idle_within(interval_s)
    else:
        await ticks.wait(interval_s)


def note_activity() -> None:
    """Keep this node from becoming idle, or wake it."""
    if ticks := _ticks.get():
        ticks.activity += 1
        if ticks.is_idle:
            ticks.wake()
            ticks.on_activity()


def activity_count() -> int | None:
    """Return how often this process has noted activity; None if it does not share ticks."""
    return ticks.activity if (ticks := _ticks.get()) else None


def is_idle() -> bool:
    """Return whether this process's node is idle."""
    return (ticks := _ticks.get()) is not None and ticks.is_idle


def set_idle(*, idle: bool, on_activity: Callable[[], None] = lambda: None) -> None:
    """Follow the supervisor's decision. `on_activity` is called when activity ends idleness."""
    if ticks := _ticks.get():
        ticks.is_idle, ticks.on_activity = idle, on_activity
        if not idle:
            ticks.wake()
