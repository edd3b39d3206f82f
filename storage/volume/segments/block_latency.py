"""Connects native block reads to the process's latencies.

Native code times the responses of a channel, and gives up reads that are late. This module feeds
those times to the meters, and tells native code how long to wait and which devices to avoid.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable
from statistics import median_high
from typing import Final

import trio

from native.blocks import BlockChannel
from storage.replica.latencies import BACKOFF, SLOW_RATIO, DeviceLatencies
from storage.volume.cluster import Site

PATIENCE_S_MIN: Final = 0.025
HEDGE_COST: Final = 20
"""A read that native code gives up is repeated in Python, at many times the cost."""
FALLBACK_S: Final = 0.005
"""About how long that takes. A device is avoided only if this would save time."""


class BlockLatency:
    """Compares each device with its *alternatives*: those that hold the same segments."""

    def __init__(self, latencies: DeviceLatencies) -> None:
        self._latencies = latencies
        self._alternatives: dict[int, set[int]] = {}
        self._nodes: dict[int, str] = {}

    def add_holders(self, sites: Iterable[Site]) -> None:
        """Note the devices that have the copies or fragments of one segment."""
        nodes = {site.device: site.node for site in sites}
        self._nodes.update(nodes)
        for number in nodes:
            self._alternatives.setdefault(number, set()).update(nodes.keys() - {number})

    def is_slow(self, number: int) -> bool:
        """Tell whether a device is much slower than most of its alternatives."""
        expected_s = self._latencies.meter(number).expected_s(trio.current_time())
        others = self._alternatives.get(number, ())
        return expected_s > self._limit_s(others) or self._is_far(number, others)

    def update(self, number: int, channel: BlockChannel, responses: int) -> None:
        """Record the latest so many responses of a channel, and set its limits."""
        latencies, now_s = self._latencies, trio.current_time()
        meter, delay_s = latencies.meter(number), math.inf
        spare = self._spare(self._alternatives.get(number, ()))
        if spare is not None:
            delay_s = max(latencies.delay_s(number, spare, now_s), PATIENCE_S_MIN)
        latencies.count_requests(responses / HEDGE_COST)
        hedges, stall_s = channel.take_hedges()
        for wait_s in channel.waits_s(responses):
            record = meter.record_late if wait_s > BACKOFF * delay_s else meter.record
            record(now_s - wait_s, now_s)
        if hedges:
            latencies.count_hedges(hedges)
            meter.record_late(now_s - stall_s, now_s)
        if spare is not None:
            patience_s = latencies.patience_s(number, spare, delay_s)
            channel.set_limits(patience_s, is_avoided=self.is_slow(number))

    def _is_far(self, number: int, others: Iterable[int]) -> bool:
        """Tell whether a device's link is much slower than the alternatives on other nodes."""
        round_trip_s = self._latencies.round_trip_s(number, trio.current_time())
        if round_trip_s <= FALLBACK_S or not self._latencies.is_distant(number):
            return False
        elsewhere = [one for one in others if self._nodes[one] != self._nodes[number]]
        return self._link_s(elsewhere) > 0 and round_trip_s > self._limit_s(elsewhere)

    def _limit_s(self, others: Collection[int]) -> float:
        """Return the latency above which a device is slow beside some others."""
        spare = self._spare(others)
        if spare is None:
            return math.inf
        # A link's probes run in Python, and avoiding a device makes them slower still. So they
        # are compared with other probes, not just with the native reads of a local device.
        spare_s = self._latencies.expected_s(spare, trio.current_time())
        return SLOW_RATIO * max(spare_s, self._link_s(others)) + FALLBACK_S

    def _link_s(self, numbers: Iterable[int]) -> float:
        """Return the median round trip to the remote ones of some devices; 0 if there are none."""
        now_s = trio.current_time()
        probes_s = (self._latencies.round_trip_s(one, now_s) for one in numbers)
        return median_high(list(filter(None, probes_s)) or [0.0])

    def _spare(self, numbers: Iterable[int]) -> int | None:
        """Return the median of some devices. Unused ones count only if all are unused."""
        latencies, now_s, others = self._latencies, trio.current_time(), sorted(numbers)
        used = [one for one in others if latencies.meter(one).expected_s(now_s)]
        ranked = sorted(used or others, key=lambda one: latencies.expected_s(one, now_s))
        return ranked[len(ranked) // 2] if ranked else None
