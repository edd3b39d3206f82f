"""Finds the fewest slots for a flooding tenant at which the server keeps a part of its rate.

Going first in the queue is not enough for a quiet tenant: once admitted, its request waits behind
all running ones, at the CPU and at the disks. How few may run depends on the hardware. Hard disks
and distant nodes need many, so the number is found by trial.
"""

from __future__ import annotations

from typing import Final

RATE_SHARE_MIN: Final = 0.2
"""The part of the peak rate that must remain. It is low because most of the peak comes from
batching, and so from the queues that delay a quiet tenant."""
STEP: Final = 1.3
FIRST_STEP: Final = 16
"""The search first divides the slots by this, because trials with many are slow and noisy."""
TRIAL_S_MIN: Final = 0.25
TRIAL_SLOTS_MIN: Final = 32
"""A trial lasts until this many slots were released, or its rate would be mostly noise."""
PEAK_TRIALS: Final = 6
"""The peak rate is the best mean of so many trials in a row."""
PEAK_AGE_S_MAX: Final = 60.0
"""The search then starts over, because the requests or the capacity may have changed, and
because the restriction itself may be all that keeps a tenant overloaded."""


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
        self._peak = 0.0
        self._unrestricted_at = now_s
        self._trial_at = now_s

    def update(self, now_s: float, *, has_quiet_tenant: bool) -> int:
        """Return how many slots a flooding tenant may hold from now on."""
        elapsed_s = now_s - self._trial_at
        if elapsed_s >= TRIAL_S_MIN and self.released >= TRIAL_SLOTS_MIN:
            self._end_trial(self.released / elapsed_s)
            self.released, self._trial_at = 0, now_s
        if not has_quiet_tenant or now_s - self._unrestricted_at > PEAK_AGE_S_MAX:
            self._size, self._rates, self._peak = self._slots, [], 0.0
            self._unrestricted_at = now_s
        return round(self._size)

    def _end_trial(self, rate: float) -> None:
        self._rates = [*self._rates, rate][-PEAK_TRIALS:]
        if len(self._rates) < PEAK_TRIALS:
            return
        is_first = not self._peak
        self._peak = max(self._peak, sum(self._rates) / PEAK_TRIALS)
        if is_first:
            self._size = max(self._slots / FIRST_STEP, 1.0)
        elif rate >= RATE_SHARE_MIN * self._peak:
            self._size = max(self._size / STEP, 1.0)
        elif self._size < self._slots:
            self._size = min(self._size * STEP, self._slots)
        else:  # the capacity itself has fallen, so measure it again
            self._rates, self._peak = [], 0.0
