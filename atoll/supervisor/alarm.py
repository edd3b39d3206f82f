"""Decides when a sleeping instance is started although no client has connected to it.

Its background work concerns what clients did in the store: it indexes their audit records and
samples their traffic. So it runs beside a busy store, follows occasional requests with a delay,
and is never started for a store that nobody uses.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

from atoll.ticking import IDLE_AFTER_S

BUSY_S: Final = 60.0
"""A store is busy once it has served clients for this long without becoming idle."""
DELAY_S: Final = 600.0
"""A start takes seconds of CPU time, so occasional requests share one."""


@dataclass(frozen=True, slots=True)
class Alarm:
    """The use of the store that an instance has not processed yet.

    Attributes:
        due_s: when the instance must start.
        busy_since_s: when the latest series of requests began.
        used_s: when the store was last used.
    """

    due_s: float = math.inf
    busy_since_s: float = -math.inf
    used_s: float = -math.inf

    def used(self, now_s: float) -> Alarm:
        """Return the alarm after the store has served a client."""
        since_s = self.busy_since_s if now_s - self.used_s <= IDLE_AFTER_S else now_s
        due_s = now_s if now_s - since_s >= BUSY_S else now_s + DELAY_S
        return Alarm(min(self.due_s, due_s), since_s, now_s)

    def fell_asleep(self, now_s: float) -> Alarm:
        """Return the alarm after the instance has exited; it may have missed the latest use."""
        return Alarm().used(self.used_s) if now_s - self.used_s <= IDLE_AFTER_S else Alarm()
