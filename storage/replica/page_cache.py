"""Keeps reads that miss the page cache out of the event loop, where they hold up all clients.

Nobody can ask beforehand whether a look into a mapped index, or the opening of a file, will wait
for the disk. And a thread costs several times what a cached read does. But misses come in crowds.
So after one miss all reads go to threads, until many in a row have needed no disk. While
the disk is slow, even one more miss would cost too much, so they stay there.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final, TypeVar

import trio

from atoll.world import World
from storage.device.timing import DiskTimer

HITS_UNTIL_WARM: Final = 64
MISS_S_MIN: Final = 0.0001
"""A quicker read stalled nobody, so the kernel is not asked about it."""
SLOW_MISS_S: Final = 0.05
SLOW_FACTOR: Final = 20.0
"""After a slow miss, reads stay in threads for this multiple of its duration.

So slow misses stall the event loop for about 5 % of the time at most, and a single one on a
healthy disk does not slow down reads for long.
"""
SLOW_FOR_S_MAX: Final = 60.0
THREADS_MAX: Final = 8
DEADLINE_S: Final = 30.0
T = TypeVar("T")


class CachedReads:
    """Runs reads of one kind, on one device. The timer gets those that miss the cache."""

    def __init__(self, world: World, timer: DiskTimer) -> None:
        self._timer = timer
        self._slow_until_s = -math.inf
        self._clock = world.clock
        self._disk = world.disk
        self._threads = world.threads.limited(THREADS_MAX)
        self._misses = world.disk.misses()
        self._hits_needed = 0

    @property
    def is_cold(self) -> bool:
        """Whether the next read should be made `apart`."""
        return self._hits_needed > 0

    def here(self, read: Callable[..., T], *arguments: object) -> T:
        """Read in the event loop, and notice if that was a mistake."""
        began_s = self.begin()
        answer = read(*arguments)
        self.end(began_s)
        return answer

    def begin(self) -> float:
        """Begin a read in the event loop; return what `end` needs."""
        return self._clock.monotonic_s()

    def end(self, began_s: float) -> None:
        """Notice if that read has waited for the disk."""
        if self._clock.monotonic_s() - began_s > MISS_S_MIN:
            misses = self._disk.misses()
            if misses != self._misses:
                self._misses, self._hits_needed = misses, HITS_UNTIL_WARM
                self._record_miss(began_s)

    async def apart(self, read: Callable[..., T], *arguments: object) -> T:
        """Read in a thread. On cancel: the thread is left behind.

        Raises:
            trio.TooSlowError: the disk hangs.
        """
        answer: T
        with trio.fail_after(DEADLINE_S):
            answer, has_missed = await self._threads.run_apart(self._watch, read, arguments)
        stays_cold = has_missed or self._clock.monotonic_s() < self._slow_until_s
        self._hits_needed = HITS_UNTIL_WARM if stays_cold else self._hits_needed - 1
        return answer

    def _watch(self, read: Callable[..., T], arguments: tuple[object, ...]) -> tuple[T, bool]:
        before, began_s = self._disk.misses(), self._clock.monotonic_s()
        answer = read(*arguments)
        has_missed = self._disk.misses() != before
        if has_missed:
            self._record_miss(began_s)
        return answer, has_missed

    def _record_miss(self, began_s: float) -> None:
        now_s = self._clock.monotonic_s()
        self._timer.record(began_s, now_s)
        if now_s - began_s > SLOW_MISS_S:
            slow_for_s = min(SLOW_FACTOR * (now_s - began_s), SLOW_FOR_S_MAX)
            self._slow_until_s = max(self._slow_until_s, now_s + slow_for_s)
            self._hits_needed = HITS_UNTIL_WARM
