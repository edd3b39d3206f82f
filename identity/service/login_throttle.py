"""Limits wrong passwords, per user and address, so that nobody can try many."""

from __future__ import annotations

from collections import OrderedDict

KNOWN_MAX = 100_000
"""Limit on remembered pairs. The pair that was unused the longest is dropped first."""
_WINDOW_S = 60.0


class LoginThrottle:
    """One leaky bucket per pair of user and address; it leaks the allowed guesses per minute.

    Args:
        per_minute_max: the allowed guesses per minute.
    """

    def __init__(self, per_minute_max: int) -> None:
        self._max = per_minute_max
        self._levels: OrderedDict[tuple[str, str], tuple[float, float]] = OrderedDict()

    def wait_s(self, user: str, address: str, now_s: float) -> float:
        """Return how long to wait before the next attempt, or 0. `now_s` is a monotonic time."""
        level = self._level((user, address), now_s)
        return max(0.0, (level - self._max + 1) * _WINDOW_S / self._max)

    def note(self, user: str, address: str, now_s: float) -> None:
        """Count a wrong password."""
        key = (user, address)
        self._levels[key] = (self._level(key, now_s) + 1, now_s)
        self._levels.move_to_end(key)
        if len(self._levels) > KNOWN_MAX:
            self._levels.popitem(last=False)

    def _level(self, key: tuple[str, str], now_s: float) -> float:
        level, then_s = self._levels.get(key, (0.0, now_s))
        return max(0.0, level - (now_s - then_s) * self._max / _WINDOW_S)
