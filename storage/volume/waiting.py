"""How the tasks of volumes wait for each other."""

from __future__ import annotations

from collections.abc import Callable

import trio

from atoll.concurrency import AT_ONCE, gather

__all__ = ["AT_ONCE", "Signal", "acquire", "gather"]


class Signal:
    """Wakes those who wait for a condition, so that they test it again."""

    def __init__(self) -> None:
        self._waiting = trio.lowlevel.ParkingLot()

    def notify(self) -> None:
        """Say that something has changed."""
        if self._waiting:
            self._waiting.unpark_all()

    async def until(self, condition: Callable[[], object]) -> None:
        """Return as soon as a condition holds; at once if it does."""
        while not condition():
            await self._waiting.park()


async def acquire(lock: trio.Lock | trio.Semaphore) -> None:
    """Take a lock. If it is free, that costs no turn of the event loop."""
    try:
        lock.acquire_nowait()
    except trio.WouldBlock:
        await lock.acquire()
