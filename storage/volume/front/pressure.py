"""What follows from the free space: how much to clean, and how fast clients may write. No I/O."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import Final

from native.volume_log import BLOCK_BYTES

LIVE_SHARE_MAX: Final = 0.5
"""With ample space, a segment is compacted when no more of it is live."""
LIVE_SHARE_MAX_IF_FULL: Final = 0.9
HORIZON_S: Final = 4.0
"""At the allowed rate, the free space lasts this long. So it shrinks, but does not run out."""
CATCH_UP_RATIO: Final = 0.75
"""However large the debt, clients may write this share of what compaction frees."""
LOG_SHARE: Final = 1 / 4
"""Of the free space, for writes that no root covers. What they replace cannot be freed yet."""
SEGMENTS_PER_S: Final = 32
"""The rate at which the limit for a log with too many open segments begins."""
DELAY_S_MAX: Final = 0.25
BURST_S: Final = 0.02


@dataclass(frozen=True, slots=True)
class Pressure:
    """A measurement. Sizes are those of one copy.

    Attributes:
        free_bytes: what overwrites can still use.
        headroom_bytes: the part of it that new data must leave.
        dead_bytes: what compaction can free.
        writers: how many volumes of this node are being written.
        cleaned_bytes_per_s: how fast compaction has recently freed space.
    """

    free_bytes: int = 2**62
    headroom_bytes: int = 0
    dead_bytes: int = 0
    writers: int = 1
    cleaned_bytes_per_s: float = math.inf

    def without(self, held_bytes: int, dead_bytes: int) -> Pressure:
        """Return what reservations leave to other volumes, which can still overwrite their data.

        Args:
            dead_bytes: those of reserved volumes.
        """
        unused_bytes = self.free_bytes - held_bytes + self.dead_bytes - dead_bytes
        free_bytes_min = min(self.free_bytes, self.headroom_bytes // 3)
        free_bytes = max(free_bytes_min, self.free_bytes - held_bytes)
        return replace(self, free_bytes=free_bytes, dead_bytes=max(0, unused_bytes - free_bytes))

    @property
    def is_behind(self) -> bool:
        """Whether compaction has to run, whatever it costs.

        Dead blocks get half of the unused space: with less, each costs more to free.
        """
        return self.dead_bytes > self.free_bytes

    @property
    def is_low(self) -> bool:
        """Whether new segments may need the headroom."""
        return self.free_bytes < 2 * self.headroom_bytes

    @property
    def is_full(self) -> bool:
        """Whether live data has reached the headroom, so that only overwrites are accepted."""
        return self.free_bytes + self.dead_bytes < self.headroom_bytes

    @property
    def is_exhausted(self) -> bool:
        """Whether the rest is kept for overwrites that are sure to free as much as they take."""
        return self.free_bytes + self.dead_bytes < self.headroom_bytes // 2

    @property
    def live_share_max(self) -> float:
        """Segments with at most this share of live blocks are compacted."""
        if self.is_behind:
            return 1
        return LIVE_SHARE_MAX_IF_FULL if self.free_bytes < self.headroom_bytes else LIVE_SHARE_MAX

    @property
    def log_blocks_max(self) -> int:
        """A volume stores a root after this many blocks."""
        return int(self.free_bytes * LOG_SHARE) // self.writers // BLOCK_BYTES

    @property
    def bytes_per_s(self) -> float:
        """The write rate of each volume."""
        rate = self.free_bytes / HORIZON_S
        if self.is_behind:
            ratio = self.free_bytes / (self.dead_bytes - self.free_bytes)
            rate = min(rate, self.cleaned_bytes_per_s * max(CATCH_UP_RATIO, ratio))
        return rate / self.writers


def backlog_segments_per_s(segments: int, segments_max: int) -> float:
    """Return the write rate of a log. It falls to 0 over the last quarter of its limit."""
    remaining = 4 * max(0, 1 - segments / (segments_max + 1))
    return math.inf if remaining >= 1 else SEGMENTS_PER_S * remaining**2


class Pacer:
    """Spreads the delay that a rate demands over all writes.

    Attributes:
        ready_at: when the next write may start.
    """

    def __init__(self) -> None:
        self.ready_at = -math.inf

    def charge(self, now_s: float, size_bytes: int, bytes_per_s: float) -> None:
        """Account for a write."""
        start_s = max(self.ready_at, now_s - BURST_S)
        self.ready_at = min(start_s + size_bytes / max(1, bytes_per_s), now_s + DELAY_S_MAX)
