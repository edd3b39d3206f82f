"""The progress of a duty, for `atoll status`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from atoll.world import Clock


class Progress:
    """Counts the steps of a duty; all steps should take about equally long.

    Args:
        clock: monotonic time.

    Attributes:
        parts: the progress of concurrent tasks. The slowest one stands for the whole.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.parts: list[Progress] = []
        self._begun_s = 0.0
        self._done = 0
        self._total = 0

    def begin(self, total: int) -> None:
        """Start counting a new round with this number of steps."""
        self._begun_s = self._clock.monotonic_s()
        self._done, self._total = 0, total

    @contextmanager
    def counting(self, total: int) -> Iterator[None]:
        """Report the progress of a block with this number of steps."""
        self.begin(total)
        try:
            yield
        finally:
            self.end()

    @contextmanager
    def part(self) -> Iterator[Progress]:
        """Yield the progress of one of several concurrent tasks."""
        part = Progress(self._clock)
        self.parts.append(part)
        try:
            yield part
        finally:
            self.parts.remove(part)

    def advance(self, steps: int = 1) -> None:
        """Count completed steps."""
        self._done = min(self._done + steps, self._total)

    def end(self) -> None:
        """Report no progress until the next `begin`."""
        self._done = self._total = 0

    def facts(self) -> dict[str, object]:
        """Return the percentage done, and the estimated number of seconds left."""
        if running := [part for part in self.parts if part._total]:
            return min(running, key=lambda part: part._done / part._total).facts()
        if not self._total:
            return {}
        spent_s = self._clock.monotonic_s() - self._begun_s
        left = self._total - self._done
        percent = min(round(100 * self._done / self._total), 99) if left else 100
        facts: dict[str, object] = {"percent": percent}
        if self._done:
            facts["remaining_s"] = round(spent_s * left / self._done)
        return facts
