"""Reads the ledger regularly, in a bounded share of the time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

import trio

from atoll.ticking import is_idle, rest
from storage.ledger.copy_count import CopyCounts
from storage.replica.interface import Replica

INTERVAL_S_MIN = 2.0
PAUSES, PAUSES_URGENT = 30, 5
"""How long to pause after a read, as a multiple of its duration. The second value applies while
copies are missing, and once a device has failed or returned, because alerts depend on the result.
"""
IDLE_PAUSE_S = 60.0
"""The shortest pause while the node is idle and nothing is urgent."""


async def poll_ledger(
    read: Callable[[], Awaitable[CopyCounts]],
    replicas: Mapping[int, Replica],
    epoch: Callable[[], int],
) -> None:
    """Call `read` until cancelled. New rings end the pause, because they need other copies."""

    def reachable() -> set[int]:
        return {number for number, replica in replicas.items() if replica.is_reachable}

    cost_s = 0.0
    while True:
        start_s, read_epoch, devices = trio.current_time(), epoch(), reachable()
        counts = await read()
        end_s, is_urgent = trio.current_time(), bool(counts.short)
        # The estimate only doubles, so that a stalled read does not delay repairs for long.
        cost_s = min(end_s - start_s, max(2 * cost_s, INTERVAL_S_MIN))
        while True:
            await rest(INTERVAL_S_MIN)
            is_urgent |= reachable() != devices  # a device that is back may be empty
            if is_urgent:
                pause_s = PAUSES_URGENT * cost_s
            else:
                pause_s = max(PAUSES * cost_s, IDLE_PAUSE_S if is_idle() else 0)
            if epoch() != read_epoch or trio.current_time() >= end_s + pause_s:
                break
