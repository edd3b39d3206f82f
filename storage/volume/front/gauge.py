"""The node's current view of the free space, which its open volumes share."""

from __future__ import annotations

import math
from contextlib import suppress
from dataclasses import replace
from typing import Final

from storage.volume.errors import UnreachableError
from storage.volume.front.pressure import Pressure
from storage.volume.segments.copies import Copies
from storage.volume.segments.liveness import Liveness
from storage.volume.waiting import Signal

SMOOTHING: Final = 0.75
"""The weight of earlier compactions in the estimate of their rate."""


class SpaceGauge:
    """Keeps the latest `Pressure`.

    Attributes:
        written: id → the bytes that a volume has written since the last `count_writers`.
        writing: signals the first of these writes.
    """

    def __init__(self, copies: Copies, liveness: Liveness) -> None:
        self.pressure = Pressure()
        self.written: dict[str, int] = {}
        self.writing = Signal()
        self._copies = copies
        self._liveness = liveness
        self._cleaned_bytes = self._cleaning_s = 0.0

    def record_write(self, volume_id: str, size_bytes: int) -> None:
        """Count a volume as a writer."""
        self.written[volume_id] = self.written.get(volume_id, 0) + size_bytes
        self.writing.notify()

    def record_compaction(self, cleaned_bytes: int, duration_s: float) -> None:
        """Update the estimate of how fast space is freed."""
        self._cleaned_bytes = self._cleaned_bytes * SMOOTHING + cleaned_bytes
        self._cleaning_s = self._cleaning_s * SMOOTHING + duration_s
        rate = self._cleaned_bytes / self._cleaning_s if self._cleaning_s else math.inf
        self.pressure = replace(self.pressure, cleaned_bytes_per_s=rate)

    def count_writers(self) -> None:
        """Count each relative to the busiest, so that quiet volumes do not reserve a share."""
        sizes, self.written = self.written.values(), {}
        writers = round(sum(sizes) / max(sizes)) if any(sizes) else 1
        self.pressure = replace(self.pressure, writers=writers)

    async def measure(self) -> Pressure:
        """Ask the devices. If none answers, the last measurement stays."""
        with suppress(UnreachableError):
            free_bytes, headroom_bytes = await self._copies.working_space()
            self.pressure = replace(
                self.pressure,
                free_bytes=free_bytes,
                headroom_bytes=headroom_bytes,
                dead_bytes=self._liveness.dead_bytes,
            )
        return self.pressure
