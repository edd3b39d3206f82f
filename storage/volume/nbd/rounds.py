"""Schedules the native serving of connections: busy ones in parallel, and quiet ones at once.

A *round* serves several volumes on as many cores. The event loop waits for it, so native code still
shares maps and logs with Python without a lock. A round ends as soon as the loop has other work.
"""

from __future__ import annotations

import math
import os
import select
import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Final

import trio

from atoll.event_loop import EventLoop
from atoll.ticking import note_activity
from atoll.world.write_steps import WRITE_STEPS
from native.connection import NativeStream
from native.volume_round import run_round
from native.volume_serve import Front, Outcome
from storage.volume.export import Export
from storage.volume.waiting import Signal

BUDGET_US: Final = 1000
SCAN_BUDGET_US: Final = 20_000
SCAN_BYTES_MIN: Final = 256 * 1024
"""The only connection gets that budget after so large a cache miss, while the loop is idle."""
SHORT_BUDGET_US: Final = 50
SHORT_S: Final = 0.002
"""Rounds are short for this long after Python took over a quiet connection's request, because that
needs several iterations of the event loop."""
BUSY_BYTES_MIN: Final = 32 * 1024
"""In one turn. For less, a thread costs more than it saves."""
SLICE_BLOCKS: Final = 16
SLICED_BUDGET_US: Final = 250
"""Beside a quiet connection, whose finished disk reads may have to wait for a whole round."""
SLICED_S: Final = 1.0
"""For this long after a quiet connection's request, other volumes write in slices, and bulk
data reaches the disks in steps."""
THREADS_MAX: Final = 16
GROUP_COMMIT_CONNECTIONS: Final = 6
"""When so many take turns at flushing, a shared sync in Python beats a native sync for each."""


@dataclass(slots=True, eq=False)
class Member:
    """A connection that takes turns. `outcome` is None while it waits for one."""

    front: Front
    export: Export
    is_busy: bool = False
    outcome: Outcome | None = None
    served: Signal = field(default_factory=Signal)
    is_scanning: bool = False

    @property
    def volume(self) -> int:
        """Equal for the connections of one volume."""
        return id(self.export.counters)


class Rounds:
    """The scheduler of a node's connections. `run` must be running while there are several.

    Args:
        share_bytes: returns how much memory a connection may use for each of its buffers.
    """

    def __init__(self, share_bytes: Callable[[], int] = lambda: sys.maxsize) -> None:
        self.share_bytes = share_bytes
        self.threads = min(THREADS_MAX, len(os.sched_getaffinity(0)))
        self._count = 0
        self._running = trio.Lock()
        self._queue: dict[Member, None] = {}
        self._queued = Signal()
        self._short_until_s = -math.inf
        self._quiet_volume, self._sliced_until_s = 0, -math.inf
        self._interrupt: select.epoll | None = None
        self._flushers = deque[int](maxlen=2 * GROUP_COMMIT_CONNECTIONS)

    @contextmanager
    def joined(self) -> Iterator[None]:
        """Count a connection while it is open."""
        self._count += 1
        try:
            yield
        finally:
            self._count -= 1

    async def wait_readable(self, member: Member, stream: NativeStream) -> None:
        """Wait for a request. That of a quiet connection interrupts rounds until its task runs.

        The event loop's descriptor does not: it is reset before the loop's next batch of tasks.
        """
        interrupt = self._interrupt
        if interrupt is None or member.is_busy or self._count == 1:
            await stream.readable()
            return
        with suppress(OSError, ValueError):  # it is closed, which waiting reports
            interrupt.register(stream.descriptor(), select.EPOLLIN)
        try:
            await stream.readable()
        finally:
            with suppress(OSError, ValueError):
                interrupt.unregister(stream.descriptor())

    async def serve(self, member: Member) -> Outcome:
        """Give a connection one turn. On cancel: it may have had it."""
        note_activity()
        member.outcome = None
        member.front.limit_memory(self.share_bytes())
        if member.is_busy and self._count > 1:
            self._queue[member] = None
            self._queued.notify()
            try:
                await member.served.until(lambda: member.outcome is not None)
            finally:
                self._queue.pop(member, None)
        else:
            self._serve([member], self._budget_us(member))
            if not member.is_busy and (member.outcome != Outcome.IDLE or member.front.has_flushes):
                self._short_until_s = trio.current_time() + SHORT_S
        return Outcome.OTHER if member.outcome is None else member.outcome

    async def run(self) -> None:
        """Serve the busy connections in order of arrival, until cancelled.

        Each listener calls it, and one of these calls does the work.
        """
        async with self._running:
            await self._run()

    async def _run(self) -> None:
        with select.epoll() as interrupt:
            interrupt.register(EventLoop().descriptor, select.EPOLLIN)
            self._interrupt = interrupt
            try:
                while True:
                    await self._queued.until(lambda: self._queue)
                    self._serve(self._next_round(), self._round_budget_us())
                    await trio.lowlevel.checkpoint()
            finally:
                self._interrupt = None

    def _round_budget_us(self) -> int:
        now_s = trio.current_time()
        if now_s < self._short_until_s:
            return SHORT_BUDGET_US
        return SLICED_BUDGET_US if now_s < self._sliced_until_s else BUDGET_US

    def _budget_us(self, member: Member) -> int:
        if self._count > 1 or not member.is_scanning:
            return BUDGET_US
        loop = trio.lowlevel.current_statistics()
        idle_us = 0 if loop.tasks_runnable else loop.seconds_to_next_deadline * 1e6
        return int(max(BUDGET_US, min(SCAN_BUDGET_US, idle_us)))

    def _next_round(self) -> list[Member]:
        by_volume: dict[int, Member] = {}
        for member in self._queue:
            by_volume.setdefault(member.volume, member)
            if len(by_volume) == self.threads:
                break
        for member in by_volume.values():
            del self._queue[member]
        return list(by_volume.values())

    def _serve(self, members: Sequence[Member], budget_us: int) -> None:
        begun: dict[Member, Callable[[], Outcome]] = {}
        now_s = trio.current_time()
        for member in members:
            member.outcome = Outcome.OTHER
            member.served.notify()
            if finish := member.export.begin(member.front):
                begun[member] = finish
                is_sliced = now_s < self._sliced_until_s and self._quiet_volume != member.volume
                member.front.slice_writes(SLICE_BLOCKS if is_sliced else 0)
                if is_sliced and member.is_busy:
                    WRITE_STEPS.request(SLICED_S)
                if len(set(self._flushers)) >= GROUP_COMMIT_CONNECTIONS:
                    member.front.defer_flushes()
        yields = self._count > 1 or budget_us > BUDGET_US
        interrupt = self._interrupt.fileno() if self._interrupt and yields else -1
        served = run_round([member.front for member in begun], self.threads, budget_us, interrupt)
        for (member, finish), size_bytes in zip(begun.items(), served, strict=True):
            if member.front.has_flushes or member.front.has_synced:
                self._flushers.append(id(member))
            member.is_scanning = member.front.missed_bytes >= SCAN_BYTES_MIN
            member.outcome = finish()
            if size_bytes:  # or it has only received a part of a write
                if size_bytes < BUSY_BYTES_MIN and not member.is_busy:
                    self._quiet_volume, self._sliced_until_s = member.volume, now_s + SLICED_S
                member.is_busy = size_bytes >= BUSY_BYTES_MIN
