"""Compares this node's clock with those of the other nodes, to tell whether it can be trusted.

A node whose clock a majority of all nodes finds off counts as failed until its clock agrees again.
Until then it draws no timestamps, so it neither writes nor expires anything, and it refuses
clients.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

import trio

from atoll.cluster_time import ClusterTime
from atoll.log import get_logger
from atoll.ticking import note_activity, rest
from atoll.world import Clock, wall_ms
from storage.model.timestamp import HybridClock
from storage.node.peers import LOOK_INTERVAL_S, Known
from storage.proxy.agreement.quorum import majority

SILENCE_S_MAX = 5 * LOOK_INTERVAL_S
log = get_logger()


def find_drift(ahead_ms: Collection[float], nodes: int, drift_ms_max: int) -> int:
    """Return how far this node's clock is ahead: negative if behind, 0 if it is within the limit.

    Args:
        ahead_ms: how far the clock of each other node is ahead of this node's.
        nodes: how many nodes there are, including this one.
        drift_ms_max: how far two clocks may differ.
    """
    off = sorted(-one for one in ahead_ms if abs(one) > drift_ms_max)
    return int(off[len(off) // 2]) if len(off) >= majority(nodes) else 0


class ClockWatch:
    """Compares a process's clock with those of the other nodes.

    Args:
        clock: the node's physical clock.
        hybrid: the clock from which the process draws timestamps.
        others: the other nodes, by address.
        drift_ms_max: how far two clocks may differ.
    """

    def __init__(
        self, clock: Clock, hybrid: HybridClock, others: Mapping[str, Known], drift_ms_max: int
    ) -> None:
        self._clock = clock
        self._hybrid = hybrid
        self._others = others
        self._drift_ms_max = drift_ms_max

    async def run(self, time: ClusterTime, interval_s: float) -> None:
        """Compare the clocks and record them in `time` once per interval, until cancelled.

        Each time it also draws a timestamp. That one is later than all that this node wrote before
        physical time jumped back, so the node keeps accepting its own timestamps.
        """
        while True:
            self.compare()
            time.observe()
            if not self._hybrid.drift_ms:
                self._hybrid.now()
            await rest(interval_s)

    def compare(self) -> None:
        """Mark the clock as trusted or not.

        Once the clock is right again, the timestamps that it drew while ahead are dropped: the
        other nodes have refused them.
        """
        if any(abs(one.clock_ahead_s) * 1000 > self._drift_ms_max for one in self._others.values()):
            note_activity()  # the reports of an idle node are too old to count
        since = trio.current_time() - SILENCE_S_MAX
        heard = [one for one in self._others.values() if one.heard_at > since]
        nodes = len(self._others) + 1
        ahead_ms = [one.clock_ahead_s * 1000 for one in heard]
        drift_ms = find_drift(ahead_ms, nodes, self._drift_ms_max)
        if drift_ms and not self._hybrid.drift_ms:
            log.error("clock skew is too large; this node refuses requests", ahead_ms=drift_ms)
        elif self._hybrid.drift_ms and not drift_ms:
            log.info("clock skew is within the limit again")
        self._hybrid.drift_ms = drift_ms
        if drift_ms or not heard or len(heard) + 1 < majority(nodes):
            return
        # The wall clock may have been set back since the others reported.
        theirs_s = self._clock.monotonic_s() + max(one.latest_offset_s for one in heard)
        latest_ms = max(wall_ms(self._clock), int(theirs_s * 1000))
        if self._hybrid.latest_ms > latest_ms + self._drift_ms_max:
            self._hybrid.fall_back(latest_ms)
