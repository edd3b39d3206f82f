"""Estimates the latency of one kind of request to one device or peer. Pure."""

from __future__ import annotations

import math
from collections import deque
from typing import Final

DISK_TIMES: Final = "disk_times"
"""In a process's measures: rows of device, operation, count and total seconds."""
ROUND_TRIPS: Final = "round_trips"
"""In a process's measures: the shortest recent round trip in seconds, by the peer's address."""
PACKETS: Final = "packets"
"""In a process's measures: the packets recently sent and lost, by the peer's address."""
SAMPLES_MAX: Final = 128
SAMPLES_MIN: Final = 4
WINDOW_S: Final = 40.0
SLOW_S_MIN: Final = 0.02
"""Health reports no device or link that is faster."""
SLOW_LINK_FOR_S: Final = 25.0
LOSS_MIN: Final = 0.02
LOSS_RATIO: Final = 5.0
LOST_PACKETS_MIN: Final = 5
FRESH_S: Final = 10.0
"""Estimates expire, so that a device that was avoided gets another request."""
REFRESH_SAMPLES: Final = 32
PENALTY_S_MIN: Final = 0.05
STRIKES_MAX: Final = 5.0
SUSPECT_STRIKES: Final = 2.5
FORGIVENESS: Final = 1 / 32
"""Of a strike, for each timely answer. Strikes add up if more than this share is late."""
STRIKE_MEMORY_S: Final = 30.0
"""A strike that comes so long after the last one starts a new slowdown."""
RISE_RATIO: Final = 1.5
RISE_S: Final = 0.001
"""A latency that exceeds the usual one by this ratio and margin may only show a stall."""
HOLD_RATIO: Final = 0.5
HOLD_S_MIN: Final = 0.25


def _hold_s(slowdown_s: float) -> float:
    """Return how much longer a slowdown is assumed to last, given how long it has lasted.

    A device that is avoided gets no requests, so it cannot show that it has recovered.
    """
    return min(max(HOLD_RATIO * slowdown_s, HOLD_S_MIN), FRESH_S)


class Meter:
    """The recent latencies of one kind of request. All times come from one monotonic clock."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=SAMPLES_MAX)
        self._latest = [0.0] * SAMPLES_MIN
        self._count = 0
        self._typical_s = 0.0
        self._usual_s = 0.0  # the typical latency before it rose
        self._rise_began_s = math.inf
        self._rise_ends_s = -math.inf
        self._expires_s = -math.inf
        self._limit_s = 0.0
        self._refresh_count = 0
        self._strikes = 0.0
        self._struck_s = -math.inf
        self._late_since_s = -math.inf
        self._penalty_s = 0.0
        self._penalty_ends_s = -math.inf

    def record(self, began_s: float, now_s: float) -> None:
        """Record a request that was answered."""
        latest = self._latest
        latest[self._count % SAMPLES_MIN] = now_s - began_s
        self._samples.append((now_s, now_s - began_s))
        self._count += 1
        # The minimum ignores pauses of this process, and notices a recovery at once.
        self._typical_s = min(latest)
        has_risen = self._usual_s > 0 and self._typical_s > RISE_RATIO * self._usual_s + RISE_S
        if has_risen and now_s < self._rise_began_s + FRESH_S / HOLD_RATIO:
            self._rise_began_s = min(self._rise_began_s, began_s)
            self._rise_ends_s = now_s + _hold_s(now_s - self._rise_began_s)
        else:
            self._usual_s, self._rise_began_s = self._typical_s, math.inf
        if now_s >= self._expires_s:
            self._refresh_count = 0
        self._expires_s = now_s + FRESH_S
        if self._strikes > 0:
            self._strikes -= FORGIVENESS

    def record_late(self, began_s: float, now_s: float) -> None:
        """Record a request that was given up, or that took far longer than those of other devices.

        Its true latency may be unknown, so a penalty stands in for it. That grows, and lasts
        longer, with each strike. Requests that were in flight together count as one strike.
        One stall can cause several strikes, so `_hold_s` limits the penalty's duration.
        """
        strikes = self._strikes
        self.record(began_s, now_s)
        self._refresh_count, self._strikes = 0, strikes
        if began_s >= self._struck_s:
            if strikes <= 0 or began_s > self._struck_s + STRIKE_MEMORY_S:
                self._late_since_s = began_s
            self._struck_s = now_s
            self._strikes = strikes = min(strikes + 1, STRIKES_MAX)
        duration_s = max(PENALTY_S_MIN, 10 * (now_s - began_s)) * math.pow(4, strikes - 1)
        ends_s = now_s + min(duration_s, _hold_s(now_s - self._late_since_s))
        if ends_s > self._penalty_ends_s:
            self._penalty_s, self._penalty_ends_s = (now_s - began_s) * (1 + strikes), ends_s

    @property
    def is_suspect(self) -> bool:
        """Whether requests were late repeatedly."""
        return self._strikes >= SUSPECT_STRIKES

    def expected_s(self, now_s: float) -> float:
        """Return how long a request is expected to take; 0 if that is unknown."""
        if now_s < self._penalty_ends_s:
            return max(self._penalty_s, self._typical_s)
        if now_s < self._rise_ends_s:
            return self._typical_s
        return self._usual_s if now_s < self._expires_s else 0.0

    def limit_s(self, now_s: float) -> float | None:
        """Return a latency that about one request in a hundred exceeds; None if it is unknown."""
        if now_s >= self._expires_s or self._count < SAMPLES_MIN:
            return None
        if self._count >= self._refresh_count:
            recent = sorted(self.recent(now_s))
            margin = 1.5 if len(recent) >= REFRESH_SAMPLES else 3.0
            self._limit_s = margin * recent[-1 - len(recent) // 50]
            self._refresh_count = self._count + min(len(recent), REFRESH_SAMPLES)
        return self._limit_s

    def mean_s(self) -> float | None:
        """Return the mean of the last latencies, however old; None if there are none."""
        latencies_s = self.recent(-math.inf)
        return math.fsum(latencies_s) / len(latencies_s) if latencies_s else None

    def recent(self, now_s: float, window_s: float = WINDOW_S) -> list[float]:
        """Return the last latencies within a window. Other threads may record meanwhile."""
        return [latency_s for at_s, latency_s in self._samples.copy() if at_s > now_s - window_s]


class PacketLoss:
    """The recent packet loss on a link, from samples of a connection's counters."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, int, int]] = deque(maxlen=SAMPLES_MAX)

    def record(self, sent: int, lost: int, now_s: float) -> None:
        """Record the counters. Those of a new connection start again at zero."""
        if self._samples and sent < self._samples[-1][1]:
            self._samples.clear()
        self._samples.append((now_s, sent, lost))

    def recent(self, now_s: float) -> tuple[int, int]:
        """Return how many packets were sent and lost within `WINDOW_S`."""
        samples = [one for one in self._samples if one[0] > now_s - WINDOW_S]
        if not samples:
            return 0, 0
        return samples[-1][1] - samples[0][1], max(0, samples[-1][2] - samples[0][2])


def is_lossy(sent: int, lost: int, best_loss: float) -> bool:
    """Tell whether a link loses a far larger share of its packets than the best one."""
    return lost >= LOST_PACKETS_MIN and lost > sent * max(LOSS_RATIO * best_loss, LOSS_MIN)


def shortest_round_trip_s(link: Meter, now_s: float) -> float | None:
    """Return a link's shortest recent round trip; None if it is unknown.

    A few long ones prove nothing: a node that has just started or returned is busy.
    """
    latencies_s = link.recent(now_s)
    if not latencies_s:
        return None
    latest = len(link.recent(now_s, SLOW_LINK_FOR_S))
    has_lasted = len(latencies_s) > latest and len(latencies_s) >= SAMPLES_MIN
    shortest_s = min(latencies_s)
    return round(shortest_s, 6) if has_lasted or shortest_s <= SLOW_S_MIN else None
