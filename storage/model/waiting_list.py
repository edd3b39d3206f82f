"""Holds what looks like garbage between its two proofs; see docs/design/deletion.md.

The list is only in memory. What a restart loses, or a full list refuses, is not deleted, and a
later sweep finds it again.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, Generic, TypeVar

from atoll.world import Clock

SIZE_MAX: Final = 32_768
WAITS_PER_AGE: Final = 12
"""The usual wait is this many times shorter than an orphan's age: 10 minutes by default."""
T = TypeVar("T")


class WaitingList(Generic[T]):
    """A bounded queue whose items become due after a fixed time on the monotonic clock."""

    def __init__(self, clock: Clock, wait_s: float) -> None:
        self._clock = clock
        self._wait_s = wait_s
        self._entries: OrderedDict[str, tuple[float, int, T]] = OrderedDict()
        self._size = 0

    def add(self, key: str, item: T, size: int = 1) -> None:
        """Start an item's wait, unless its key is waiting already, or the list is full."""
        if key not in self._entries and self._size < SIZE_MAX:
            self._entries[key] = self._clock.monotonic_s() + self._wait_s, size, item
            self._size += size

    def take_due(self, count_max: int) -> dict[str, T]:
        """Remove and return the items whose wait has ended, oldest first."""
        due: dict[str, T] = {}
        while self._entries and len(due) < count_max:
            key, (due_s, size, item) = next(iter(self._entries.items()))
            if self._clock.monotonic_s() < due_s:
                break
            del self._entries[key]
            self._size -= size
            due[key] = item
        return due
