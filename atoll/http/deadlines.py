"""Cheap deadlines for very many connections: one task checks all of them twice a second.

A cancel scope with a deadline costs more than the rest of a small request. Here a connection only
notes that it waits for its client. Time is counted in sweeps. So if the process was stopped or
busy, no client is blamed for the delay.
"""

from __future__ import annotations

from typing import Final, Protocol

import trio

SWEEP_INTERVAL_S: Final = 0.5


class Watched(Protocol):
    """Something that may wait for its client for too long."""

    def tick(self, interval_s: float) -> None:
        """Count the time that has passed; end the wait if it is overdue."""


class Sweeper:
    """Calls `tick` on everything that it watches."""

    def __init__(self) -> None:
        self._watched: set[Watched] = set()
        self._unused = trio.lowlevel.ParkingLot()

    @property
    def watched_count(self) -> int:
        """How many objects it watches."""
        return len(self._watched)

    def add(self, watched: Watched) -> None:
        """Begin to watch an object."""
        self._watched.add(watched)
        if self._unused:
            self._unused.unpark_all()

    def discard(self, watched: Watched) -> None:
        """Stop watching an object."""
        self._watched.discard(watched)

    async def run(self) -> None:
        """Sweep for ever. On cancel: nothing is watched any more."""
        while True:
            if not self._watched:
                await self._unused.park()
            await trio.sleep(SWEEP_INTERVAL_S)
            for watched in list(self._watched):
                watched.tick(SWEEP_INTERVAL_S)


class Patience:
    """How long a client may still delay a transfer: a leaky bucket that holds seconds.

    Waiting drains it, and transferred bytes refill it. So a transfer above the minimum rate may go
    on for ever, and one that stalls or trickles is ended.
    """

    __slots__ = ("_bytes_per_s_min", "_left_s", "_most_s")

    def __init__(self, most_s: float, bytes_per_s_min: float) -> None:
        self._most_s = most_s
        self._bytes_per_s_min = bytes_per_s_min
        self._left_s = most_s

    def renew(self) -> None:
        """Fill the bucket."""
        self._left_s = self._most_s

    def wait(self, waited_s: float, moved_bytes: int) -> bool:
        """Count a wait and the bytes transferred meanwhile; return whether any patience is left."""
        earned_s = moved_bytes / self._bytes_per_s_min
        self._left_s = min(self._most_s, self._left_s - waited_s + earned_s)
        return self._left_s > 0
