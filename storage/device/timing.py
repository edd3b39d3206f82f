"""Times the work of a disk where it blocks, so that work which its caller gave up still counts."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from atoll.world import Clock
from storage.model.latency import Meter

T = TypeVar("T")


class DiskTimer:
    """The durations of one kind of operation on one disk. Any thread may use it."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._running: dict[object, float] = {}
        self.meter = Meter()

    def run(self, work: Callable[..., T], *arguments: object) -> T:
        """Do blocking work, and record its duration."""
        key, began_s = object(), self._clock.monotonic_s()
        self._running[key] = began_s
        try:
            return work(*arguments)
        finally:
            self.meter.record(began_s, self._clock.monotonic_s())
            del self._running[key]

    def running_s(self) -> list[float]:
        """Return the ages of the operations in progress."""
        now_s = self._clock.monotonic_s()
        return [now_s - began_s for began_s in self._running.copy().values()]

    def totals(self) -> tuple[int, float]:
        """Return the number and the total seconds of the recent and running operations."""
        durations_s = self.meter.recent(self._clock.monotonic_s()) + self.running_s()
        return len(durations_s), round(sum(durations_s, 0.0), 6)
