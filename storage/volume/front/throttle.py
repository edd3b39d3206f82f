"""The quality of service of a volume: its limits as token buckets. No I/O."""

from __future__ import annotations

from dataclasses import fields
from typing import Final

import trio

from native.volume_limits import Buckets
from storage.volume.model import Limits, Rate

PACE_BURST_S: Final = 0.1
_PACE: Final = len(fields(Limits))
"""The bucket after those of the limits."""


class Throttle(Buckets):
    """Computes how long requests have to wait."""

    def __init__(self) -> None:
        super().__init__()
        self._known = Limits()
        self._has_limits = self._is_paced = False
        self.configure(_PACE, 1, PACE_BURST_S, reads=False, writes=True, counts_bytes=True)
        self.set_rate(_PACE, 0, 0)

    @property
    def is_idle(self) -> bool:
        """Whether nothing is limited."""
        return not (self._has_limits or self._is_paced)

    def set_limits(self, limits: Limits) -> None:
        """Apply the volume's limits. If they have changed, their buckets start full."""
        if limits is not self._known and limits != self._known:
            self._has_limits = False
            for index, field in enumerate(fields(limits)):
                rate: Rate = getattr(limits, field.name)
                direction, unit = field.name.split("_")
                self.configure(
                    index,
                    rate.per_s,
                    rate.burst or rate.per_s,
                    reads=direction != "write",
                    writes=direction != "read",
                    counts_bytes=unit == "bytes",
                )
                self._has_limits |= rate.per_s > 0
        self._known = limits

    def pace(self, bytes_per_s: float) -> None:
        """Slow the clients' writes to a rate, in addition to the limits; 0 ends that."""
        self.set_rate(_PACE, bytes_per_s, trio.current_time())
        self._is_paced = bytes_per_s > 0
