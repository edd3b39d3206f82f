"""The node's current view of the free space, which its open volumes share."""

from __future__ import annotations

import math
from contextlib import suppress
from dataclasses import replace
from typing import Final

from native.volume_log import BLOCK_BYTES
from storage.volume.accounting import Accounting
from storage.volume.catalog.reservations import Reservations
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
        unreserved: the pressure on volumes without a reservation.
        written: id → the bytes that a volume has written since the last `count_writers`.
        writing: signals the first of these writes.
    """

    def __init__(self, copies: Copies, liveness: Liveness, accounting: Accounting) -> None:
        self.pressure = self.unreserved = Pressure()
        self.accounting = accounting
        self._reservations = Reservations()
        self.written: dict[str, int] = {}
        self.writing = Signal()
        self._copies = copies
        self._liveness = liveness
        self._cleaned_bytes = self._cleaning_s = 0.0

    def pressure_on(self, volume_id: str) -> Pressure:
        """Return the measurement that paces a volume."""
        return self.pressure if self._reservations.covers(volume_id) else self.unreserved

    def refuses_new_data(self, volume_id: str) -> bool:
        """Return whether a volume may only overwrite. Reserved ones have a margin for errors."""
        if self._reservations.covers(volume_id):
            return self.pressure.is_exhausted
        return self.unreserved.is_full

    @property
    def refuses_shared_data(self) -> bool:
        """Whether a volume that may only overwrite must not have snapshots or clones either."""
        return self.pressure.is_exhausted or self._reservations.held_bytes > 0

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
        reservations = self._reservations = self.accounting.current or Reservations()
        families = self._liveness.families.items()
        dead = sum(state.garbage.blocks for id_, state in families if reservations.covers(id_))
        self.unreserved = self.pressure.without(reservations.held_bytes, dead * BLOCK_BYTES)
        return self.pressure
