"""Decides whether a search for garbage is worth repeating, so that an idle device is not read."""

from __future__ import annotations

import math

from atoll.world import Clock, wall_s
from storage.model.index import Index


class ScanGate:
    """Allows scans of a device while its last write may have left garbage that none has seen.

    The start of the process counts as a write, because a crash may have preceded it.

    Args:
        age_s_min: the age at which a scan recognizes garbage.
        interval_s: the time after which an idle device is scanned anyway.
    """

    def __init__(
        self, index: Index, clock: Clock, age_s_min: float, interval_s: float = math.inf
    ) -> None:
        self._index = index
        self._clock = clock
        self._age_s_min = age_s_min
        self._interval_s = interval_s
        self._commits: int | None = None
        self._written_s = self._scanned_s = -math.inf

    def try_start(self) -> bool:
        """Return whether a scan is due, and if so, record that it starts now."""
        now_s, commits = wall_s(self._clock), self._index.commits()
        if commits != self._commits:
            self._commits, self._written_s = commits, now_s
        has_seen_all = self._scanned_s > self._written_s + self._age_s_min
        if has_seen_all and 0 <= now_s - self._scanned_s < self._interval_s:
            return False
        self._scanned_s = now_s
        return True

    def repeat(self) -> None:
        """Allow another scan, because the last one was incomplete."""
        self._scanned_s = -math.inf
