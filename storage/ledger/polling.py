"""Reads the ledger regularly, in a bounded share of the time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

import trio

from atoll.ticking import rest
from storage.ledger.copy_count import Stock
from storage.replica.interface import Replica

INTERVAL_S_MIN = 2.0
PAUSES, PAUSES_URGENT = 30, 5
"""How long to pause after a read, as a multiple of its duration. The second value applies while
copies are missing, and once a device has failed or returned, because alerts depend on the result.
"""


async def poll_ledger(
    read: Callable[[], Awaitable[Stock]], replicas: Mapping[int, Replica], epoch: Callable[[], int]
) -> None:
    """Call `read` until cancelled. New rings end the pause, because they need other copies."""

    def reachable() -> set[int]:
        return {number for number, replica in replicas.items() if replica.is_reachable}

    while True:
        start_s, read_epoch, devices = trio.current_time(), epoch(), reachable()
        stock = await read()
        end_s = trio.current_time()
        while True:
            await rest(INTERVAL_S_MIN)
            pauses = PAUSES_URGENT if stock.short or reachable() != devices else PAUSES
            if epoch() != read_epoch or trio.current_time() >= end_s + pauses * (end_s - start_s):
                break
