"""What a process has measured of all devices and links: whom to ask first, and when to hedge.

Measurements only choose among devices that are equally correct to ask. No quorum depends on them.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from types import TracebackType
from typing import Final

import trio

from storage.model.latency import Meter
from storage.model.stragglers import Stragglers
from storage.replica.interface import Replica

NO_DEVICE: Final = -1
"""As a spare: the caller would have to search for one."""
TIE_RATIO: Final = 1.5
TIE_S: Final = 0.001
"""Devices within this ratio and margin of each other count as equally fast."""
SLOW_RATIO: Final = 3.0
DISTANT_S: Final = 0.005
UNMEASURED_DELAY_S: Final = 0.25
OWN_LIMIT_S_MAX: Final = 0.02
"""A device that is only compared with itself may have been slow all along."""
SPARE_LIMIT_S_MAX: Final = 0.5
"""A spare that was slower may have recovered."""
UNREACHABLE_DELAY_S: Final = 1.0
HEDGE_RATIO: Final = 0.015
"""Hedges per request. Each costs up to three more requests."""
HEDGES_MAX: Final = 5.0
HEDGES_OWED_MAX: Final = 100.0
BACKOFF: Final = 4.0
OUTLIER_S_MIN: Final = 0.02
"""An answer that is less late may only have waited for the CPU."""


class DeviceLatencies:
    """The latencies of one kind of request, by device.

    Args:
        links: the round trips to each remote device's node.
        delay_s_min: no request is hedged sooner.

    Attributes:
        hedges: how many requests were given up for another device.
    """

    def __init__(
        self, replicas: Mapping[int, Replica], links: Mapping[int, Meter], delay_s_min: float
    ) -> None:
        self._replicas = replicas
        self._links = links
        self._delay_s_min = delay_s_min
        self._budget = HEDGES_MAX
        self.meters: dict[int, Meter] = {}
        self.hedges = 0

    def meter(self, number: int) -> Meter:
        """Return the meter of a device, which uses trio's clock."""
        meter = self.meters.get(number)
        if meter is None:
            meter = self.meters[number] = Meter()
        return meter

    def expected_s(self, number: int, now_s: float) -> float:
        """Return how long a device is expected to take: at least a round trip to its node."""
        return max(self.meter(number).expected_s(now_s), self.round_trip_s(number, now_s))

    def round_trip_s(self, number: int, now_s: float) -> float:
        """Return the round-trip time to a device's node; 0 if it is local or unknown."""
        link = self._links.get(number)
        return 0.0 if link is None else link.expected_s(now_s)

    def is_distant(self, number: int) -> bool:
        """Tell whether a device's node is far away. A few slow probes may only show load."""
        link = self._links.get(number)
        round_trips_s = [] if link is None else link.recent(trio.current_time())
        return min(round_trips_s or [0.0]) >= DISTANT_S

    def longest_round_trip_s(self, numbers: Iterable[int]) -> float:
        """Return the round-trip time to the farthest of some devices."""
        now_s = trio.current_time()
        return max([self.round_trip_s(number, now_s) for number in numbers])

    def fastest_first(self, numbers: Iterable[int]) -> list[int]:
        """Sort devices by their expected latency, unreachable ones last.

        Among equals, local ones come first, then those with a message to be sent anyway: one more
        request in a message costs little. Otherwise the given order is kept.
        """
        return [one[3] for one in self.ranked(numbers)]

    def ranked(self, numbers: Iterable[int]) -> list[tuple[float, int, int, int]]:
        """Do `fastest_first`; return each device's latency class, cost, position and number."""
        now_s = trio.current_time()
        timed = [(self.expected_s(one, now_s), at, one) for at, one in enumerate(numbers)]
        timed.sort()
        ranked: list[tuple[float, int, int, int]] = []
        tier_s = -1.0
        for expected_s, position, number in timed:
            replica = self._replicas.get(number)
            if replica is None or not replica.is_reachable:
                ranked.append((math.inf, 0, position, number))
                continue
            if expected_s > tier_s:
                tier_s = TIE_RATIO * expected_s + TIE_S
            cost = 0 if replica.is_local else 1 if replica.has_mail else 2
            ranked.append((tier_s, cost, position, number))
        ranked.sort()
        return ranked

    def is_slower(self, number: int, other: int) -> bool:
        """Tell whether a device is expected to take several times as long as another."""
        now_s = trio.current_time()
        limit_s = SLOW_RATIO * self.expected_s(other, now_s) + self._delay_s_min
        return self.expected_s(number, now_s) > limit_s

    def without_slow(self, numbers: Iterable[int], needed: int) -> list[int]:
        """Return the `needed` fastest devices, and all that are not `is_slower` than those."""
        ranked = self.fastest_first(numbers)
        rest = [one for one in ranked[needed:] if not self.is_slower(one, ranked[needed - 1])]
        return ranked[:needed] + rest

    def delay_s(self, number: int, spare: int, now_s: float) -> float:
        """Return when a device's answer is late: when a spare would almost surely have answered."""
        limit_s = self.meter(spare).limit_s(now_s)
        if limit_s is None:
            own_s = self.meter(number).limit_s(now_s)
            limit_s = UNMEASURED_DELAY_S if own_s is None else min(own_s, OWN_LIMIT_S_MAX)
        spare_s = min(max(limit_s, 2 * self.expected_s(spare, now_s)), SPARE_LIMIT_S_MAX)
        return max(spare_s, max(2 * self.expected_s(number, now_s), self._delay_s_min))

    def timed(self, number: int, spare: int | None = None, hedges: int = 0) -> TimedRequest:
        """Return a context that measures a request, and cancels it when it is time to hedge.

        Args:
            spare: the device that would be asked instead. Without one, there is no time limit.
            hedges: how often the caller has hedged this read; each time multiplies the delay.
        """
        now_s, meter = trio.current_time(), self.meter(number)
        self.count_requests(1.0)
        if spare is None:
            return TimedRequest(self, meter, now_s, math.inf, math.inf)
        delay_s = self.delay_s(number, spare, now_s) * math.pow(BACKOFF, min(hedges, 16))
        return TimedRequest(self, meter, now_s, delay_s, self.patience_s(number, spare, delay_s))

    def patience_s(self, number: int, spare: int, delay_s: float) -> float:
        """Return a delay, or a much longer one if the spare is down or the budget is spent."""
        replica = self._replicas.get(spare)
        if spare == NO_DEVICE or (replica is not None and not replica.is_reachable):
            return max(BACKOFF * delay_s, UNREACHABLE_DELAY_S)
        if self._budget > 0 or (self.meter(number).is_suspect and not self.meter(spare).is_suspect):
            return delay_s
        return max(BACKOFF * delay_s, UNMEASURED_DELAY_S)

    def count_requests(self, count: float) -> None:
        """Add the share of some requests to the budget for hedges."""
        self._budget = min(self._budget + count * HEDGE_RATIO, HEDGES_MAX)

    def count_hedges(self, count: int) -> None:
        """Charge the budget. Requests that are late together may overdraw it."""
        self.hedges += count
        self._budget = max(self._budget - count, -HEDGES_OWED_MAX)


class TimedRequest:
    """See `DeviceLatencies.timed`. Like `trio.move_on_after`, it absorbs its own cancellation."""

    def __init__(
        self, table: DeviceLatencies, meter: Meter, now_s: float, delay_s: float, patience_s: float
    ) -> None:
        self._table = table
        self._meter = meter
        self._began_s = now_s
        self._delay_s = delay_s
        self._scope = None if patience_s == math.inf else trio.move_on_at(now_s + patience_s)

    def __enter__(self) -> None:
        if self._scope is not None:
            self._scope.__enter__()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> bool:
        scope = self._scope
        is_hedged = False
        if scope is not None and scope.__exit__(kind, error, traceback):
            is_hedged = scope.cancelled_caught
        now_s = trio.current_time()
        if is_hedged:
            self._table.count_hedges(1)
        if is_hedged or now_s - self._began_s > max(BACKOFF * self._delay_s, OUTLIER_S_MIN):
            self._meter.record_late(self._began_s, now_s)
        elif error is None:
            self._meter.record(self._began_s, now_s)
        return is_hedged


class Latencies:
    """All that a process has measured as a client of devices.

    Attributes:
        links: the round trips to each remote device's node; `storage.node.peers` measures them.
        index: reads of records and counters.
        listings: reads of a listing's page.
        payloads: opening a payload or fragment, and reading a piece of it.
        blocks: block reads of volumes.
        commits: how far devices lag behind the quorum for groups of mutations.
        uploads: the same for the steps of writing a payload or fragment.
        syncs: the same for the copies of volumes' open segments.
    """

    def __init__(self, replicas: Mapping[int, Replica], links: Mapping[int, Meter]) -> None:
        self.links = links
        self.index = DeviceLatencies(replicas, self.links, 0.002)
        self.listings = DeviceLatencies(replicas, self.links, 0.005)
        self.payloads = DeviceLatencies(replicas, self.links, 0.005)
        self.blocks = DeviceLatencies(replicas, self.links, 0.002)
        self.commits = Stragglers(0.5)
        self.uploads = Stragglers(2.0)
        self.syncs = Stragglers(2.0)

    @property
    def hedged_reads(self) -> int:
        """How many reads of the object store were given up for another device."""
        return self.index.hedges + self.listings.hedges + self.payloads.hedges
