"""Times the work of a disk where it blocks, so that work which its caller gave up still counts."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from atoll.waits import record_wait
from atoll.world import Clock, DiskError
from storage.model.activity import Activity, count_request
from storage.model.latency import Meter

T = TypeVar("T")


class DiskTimer:
    """The durations of one kind of operation on one disk. Any thread may use it."""

    def __init__(self, clock: Clock, name: str = "disk") -> None:
        self._name = name
        self._activity = Activity(clock.monotonic_s())
        self._clock = clock
        self._running: dict[object, float] = {}
        self.meter = Meter()

    def run(self, work: Callable[..., T], *arguments: object) -> T:
        """Do blocking work, and record its duration."""
        key, began_s = object(), self._clock.monotonic_s()
        self._running[key], has_failed = began_s, False
        try:
            return work(*arguments)
        except DiskError:
            has_failed = True
            raise
        finally:
            self.record(began_s, self._clock.monotonic_s(), has_failed)
            del self._running[key]

    def watch(self, call: Callable[..., T], *arguments: object) -> T:
        """Like `run`, for work whose duration matters only while it hangs."""
        key = object()
        self._running[key] = self._clock.monotonic_s()
        try:
            return call(*arguments)
        finally:
            del self._running[key]

    def record(self, began_s: float, now_s: float, has_failed: bool = False) -> None:
        """Record an operation that has ended."""
        self.meter.record(began_s, now_s)
        record_wait(self._name, began_s, now_s)
        count_request(self._activity.row(""), 500 if has_failed else 200, 0, 0, now_s - began_s)

    def rates(self) -> list[tuple[int, float]]:
        """Return the recent rates; see `storage.model.activity`."""
        return self._activity.rates(self._clock.monotonic_s()).get("", [])

    def running_s(self) -> list[float]:
        """Return the ages of the operations in progress."""
        now_s = self._clock.monotonic_s()
        return [now_s - began_s for began_s in self._running.copy().values()]

    def totals(self) -> tuple[int, float]:
        """Return the number and the total seconds of the recent and running operations."""
        durations_s = self.meter.recent(self._clock.monotonic_s()) + self.running_s()
        return len(durations_s), round(sum(durations_s, 0.0), 6)
