"""The time on which a deletion may rest, although one node's clock may be wrong or may jump.

Code that destroys data asks `ClusterTime` instead of the wall clock. There are two questions:

- Has a date arrived that a user asked for? `confirmed_s` answers with the clocks of a majority.
- Has a writer had enough time to finish? `is_older` answers with the slowest clock that could have
  stamped the write, and measures the wait on the monotonic clock.

While all clocks agree, both answer as the wall clock does. A wrong clock can only delay them.

Clocks are compared by their *offset*: their time minus this machine's monotonic time. An offset
stays the same until that clock is set.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from atoll.world import Clock, wall_s

TOLERANCE_S: Final = 10.0
"""Clocks that differ by less count as equal. Every age that is waited for is much longer."""
FORMER_MAX: Final = 16


class ClockHistory(NamedTuple):
    """What a machine has seen of the slowest clock. It is valid until the machine reboots.

    Attributes:
        since_s: when the observation began, in monotonic time.
        offset_s: the offset of the slowest clock.
        former: earlier offsets, oldest first, each with the monotonic time at which it ended.
    """

    since_s: float
    offset_s: float
    former: tuple[tuple[float, float], ...] = ()

    def after(self, offset_s: float, now_s: float) -> ClockHistory:
        """Return the history after another reading of the slowest clock."""
        if abs(offset_s - self.offset_s) <= TOLERANCE_S:
            return self
        # An offset no longer matters once a lower one has ended after it.
        former = [entry for entry in self.former if entry[0] < self.offset_s]
        former.append((self.offset_s, now_s))
        if len(former) > FORMER_MAX:
            former[:2] = [(former[0][0], former[1][1])]
        return ClockHistory(self.since_s, offset_s, tuple(former))

    def lowest_s(self, since_s: float) -> float:
        """Return the lowest offset that any clock has had since a monotonic time."""
        return min([self.offset_s, *(offset for offset, end_s in self.former if end_s >= since_s)])


class ClusterTime:
    """The clocks of all nodes, as one process sees them.

    Args:
        clock: this machine's clocks.
        peers: returns the offset of each other node's clock; None for a node that is silent.
        history: what earlier processes have seen since this machine booted.
    """

    def __init__(
        self,
        clock: Clock,
        peers: Callable[[], Sequence[float | None]] = tuple,
        history: ClockHistory | None = None,
    ) -> None:
        self._clock = clock
        self._peers = peers
        now_s = clock.monotonic_s()
        self._history = history or ClockHistory(now_s, wall_s(clock) - now_s)

    def confirmed_s(self) -> float:
        """Return the latest time that a majority of the nodes that answer have reached.

        That takes at least two nodes, unless the cluster has only one. If no other node answers,
        the result is 0, so no date has arrived.
        """
        peers, now_s = self._peers(), self._clock.monotonic_s()
        times = [now_s + offset_s for offset_s in peers if offset_s is not None]
        if peers and not times:
            return 0.0
        times = sorted([wall_s(self._clock), *times], reverse=True)
        return times[len(times) // 2]

    def estimate_s(self) -> float:
        """Return the confirmed time, or else this node's. It is for decisions that cannot wait."""
        return self.confirmed_s() or wall_s(self._clock)

    def spread_s(self, limit_s: float) -> float:
        """Return how far the fastest clock is ahead of the slowest, but at most a limit.

        Silent nodes do not count, nor do clocks that differ from this one by more than the limit.
        """
        own_s = wall_s(self._clock) - self._clock.monotonic_s()
        offsets = [offset_s for offset_s in self._peers() if offset_s is not None]
        near = [own_s, *(offset_s for offset_s in offsets if abs(offset_s - own_s) <= limit_s)]
        return min(max(near) - min(near), limit_s)

    def is_older(self, stamp_s: float, age_s: float) -> bool:
        """Return whether any node that read this time from its clock did so at least an age ago.

        So after a clock was set forward, its former time counts for that age again.
        """
        history, now_s, peers = self.observe(), self._clock.monotonic_s(), self._peers()
        is_cut_off = bool(peers) and all(offset_s is None for offset_s in peers)
        if is_cut_off and now_s - history.since_s < age_s:
            return False  # a node whose clock was never seen may still be writing
        own_s, slowest_s = wall_s(self._clock), now_s + history.lowest_s(now_s - age_s)
        return stamp_s + age_s <= (slowest_s if own_s - slowest_s > TOLERANCE_S else own_s)

    def observe(self) -> ClockHistory:
        """Record the slowest clock, and return the history. A node calls this regularly."""
        now_s = self._clock.monotonic_s()
        offsets = [offset_s for offset_s in self._peers() if offset_s is not None]
        self._history = self._history.after(min([wall_s(self._clock) - now_s, *offsets]), now_s)
        return self._history
