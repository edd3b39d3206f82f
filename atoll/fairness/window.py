"""Finds the fewest slots for a flooding tenant at which the server keeps most of its rate.

Going first in the queue is not enough for a quiet tenant: once admitted, its request waits behind
all running ones, at the CPU and at the disks. How few may run depends on the hardware. Hard disks
and distant nodes need many, so the number is found by trial.
"""

from __future__ import annotations

from typing import Final

RATE_SHARE_MIN: Final = 0.8
"""The part of the peak rate that must remain, with a margin over the promised 70 %."""
STEP: Final = 1.2
SLOTS_SHARE_MIN: Final = 3 / 16
"""The search starts here, and goes no lower: the peak is underestimated while a flood connects."""
TRIAL_S_MIN: Final = 0.25
TRIAL_SLOTS_MIN: Final = 32
"""A trial lasts until this many slots were released, or its rate would be mostly noise."""
PEAK_TRIALS: Final = 8
"""The peak rate is the mean of so many trials without a restriction."""
PEAK_AGE_S_MAX: Final = 120.0
"""The search then starts over, because the kind of requests may have changed."""


class Window:
    """The search during one period of overload.

    Attributes:
        released: the caller adds the slots that requests release.
    """

    def __init__(self, slots: int, now_s: float) -> None:
        self.released = 0
        self._slots = float(slots)
        self._size = float(slots)
        self._rates: list[float] = []
        self._unrestricted_at = now_s
        self._trial_at = now_s

    def update(self, now_s: float, *, has_quiet_tenant: bool) -> int:
        """Return how many slots a flooding tenant may hold from now on."""
        elapsed_s = now_s - self._trial_at
        if elapsed_s >= TRIAL_S_MIN and self.released >= TRIAL_SLOTS_MIN:
            self._end_trial(self.released / elapsed_s)
            self.released, self._trial_at = 0, now_s
        if not has_quiet_tenant or now_s - self._unrestricted_at > PEAK_AGE_S_MAX:
            self._size, self._rates = self._slots, []
            self._unrestricted_at = now_s
        return round(self._size)

    def _end_trial(self, rate: float) -> None:
        size_min = max(SLOTS_SHARE_MIN * self._slots, 1.0)
        if len(self._rates) < PEAK_TRIALS:
            self._rates.append(rate)
            if len(self._rates) == PEAK_TRIALS:
                self._size = size_min
        elif rate >= RATE_SHARE_MIN * sum(self._rates) / PEAK_TRIALS:
            self._size = max(self._size / STEP, size_min)
        elif self._size < self._slots:
            self._size = min(self._size * STEP, self._slots)
        else:  # the capacity itself has fallen, so measure it again
            self._rates = []
