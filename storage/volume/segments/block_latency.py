"""Connects native block reads to the process's latencies.

Native code times the responses of a channel, and gives up reads that are late. This module feeds
those times to the meters, and tells native code how long to wait and which devices to avoid.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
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

    def add_holders(self, sites: Iterable[Site]) -> None:
        """Note the devices that have the copies or fragments of one segment."""
        numbers = {site.device for site in sites}
        for number in numbers:
            self._alternatives.setdefault(number, set()).update(numbers - {number})

    def is_slow(self, number: int) -> bool:
        """Tell whether a device is much slower than most of its alternatives."""
        latencies, now_s, spare = self._latencies, trio.current_time(), self._spare(number)
        if spare is None:
            return False
        # A link's probes run in Python, and avoiding a device makes them slower still. So they
        # are compared with other probes, not just with the native reads of a local device.
        probes_s = (latencies.round_trip_s(other, now_s) for other in self._alternatives[number])
        link_s = median_high(list(filter(None, probes_s)) or [0.0])
        limit_s = SLOW_RATIO * max(latencies.expected_s(spare, now_s), link_s) + FALLBACK_S
        is_far = link_s > 0 and latencies.round_trip_s(number, now_s) > limit_s
        if is_far and latencies.is_distant(number):
            return True
        return latencies.meter(number).expected_s(now_s) > limit_s

    def update(self, number: int, channel: BlockChannel, responses: int) -> None:
        """Record the latest so many responses of a channel, and set its limits."""
        latencies, now_s = self._latencies, trio.current_time()
        meter, spare, delay_s = latencies.meter(number), self._spare(number), math.inf
        if spare is not None:
            delay_s = max(latencies.delay_s(number, spare, now_s), PATIENCE_S_MIN)
        latencies.count_requests(responses / HEDGE_COST)
        for wait_s in channel.waits_s(responses):
            record = meter.record_late if wait_s > BACKOFF * delay_s else meter.record
            record(now_s - wait_s, now_s)
        hedges, stall_s = channel.take_hedges()
        if hedges:
            latencies.count_hedges(hedges)
            meter.record_late(now_s - stall_s, now_s)
        if spare is not None:
            patience_s = latencies.patience_s(number, spare, delay_s)
            channel.set_limits(patience_s, is_avoided=self.is_slow(number))

    def _spare(self, number: int) -> int | None:
        """Return the median alternative. Unused ones count only if all are unused."""
        latencies, now_s = self._latencies, trio.current_time()
        others = sorted(self._alternatives.get(number, ()))
        used = [one for one in others if latencies.meter(one).expected_s(now_s)]
        ranked = sorted(used or others, key=lambda one: latencies.expected_s(one, now_s))
        return ranked[len(ranked) // 2] if ranked else None
