"""Records where the current request waits, for the log entry that it gets if it is slow."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

from trio import current_time

WAIT_S_MIN: Final = 0.001
PLACES_MAX: Final = 64
REPORTED_MAX: Final = 5

Waits = dict[str, tuple[float, float]]
"""For each place, the total time and the end of the last wait."""

current_waits: Final[ContextVar[Waits | None]] = ContextVar("current_waits", default=None)


def record_wait(place: str, start_s: float, end_s: float) -> None:
    """Record a wait that has just ended. Time in which several tasks wait there counts once."""
    if end_s - start_s < WAIT_S_MIN:
        return
    waits = current_waits.get()
    if waits is not None and (place in waits or len(waits) < PLACES_MAX):
        total_s, last_end_s = waits.get(place, (0.0, start_s))
        total_s += max(0.0, end_s - max(start_s, last_end_s))
        waits[place] = max(total_s, end_s - start_s), end_s


def longest_waits_ms() -> dict[str, int]:
    """Return the places where the current request has waited longest, in that order."""
    waits = current_waits.get() or {}
    places = sorted(waits, key=waits.__getitem__, reverse=True)[:REPORTED_MAX]
    return {place: round(waits[place][0] * 1000) for place in places}


class Waiting:
    """A context manager that records its duration as a wait. `place` may change meanwhile."""

    __slots__ = ("_start_s", "place")

    def __init__(self, place: str) -> None:
        self.place = place
        self._start_s = current_time()

    def __enter__(self) -> Waiting:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        record_wait(self.place, self._start_s, current_time())
