"""Keeps bulk operations from flooding the event loop.

trio runs every ready task once before it looks at sockets again. If thousands are ready, a turn of
the loop takes seconds on a busy machine. The process then answers no heartbeat, and other nodes
take it for dead.
"""

from __future__ import annotations

from typing import Final

import trio

TURN_S_MAX: Final = 0.25
ITEMS_MIN: Final = 16
ITEMS_MAX: Final = 512


class Pacer:
    """An async context manager that limits how many items of bulk operations run at once.

    The limit is halved while turns of the event loop average more than about `TURN_S_MAX`, and
    doubled while they are short and items wait. Items enter in the order of their arrival.
    """

    def __init__(self) -> None:
        self._limit = 4 * ITEMS_MIN
        self._running = 0
        self._waiting = trio.lowlevel.ParkingLot()
        self._is_probing = False

    async def __aenter__(self) -> None:
        """Wait until another item may run. On cancel: it is not counted."""
        if self._running < self._limit and not self._waiting:
            self._running += 1
        else:
            await self._waiting.park()  # `_wake` counts it

    async def __aexit__(self, *_: object) -> None:
        """Let the next item run."""
        self._running -= 1
        self._wake()
        if not self._is_probing:
            await self._probe()

    async def _probe(self) -> None:
        """Time two turns of the event loop, and adapt the limit."""
        self._is_probing = True
        started = trio.current_time()
        for _ in range(2):  # this task may run last in one turn, and first in the next
            await trio.lowlevel.cancel_shielded_checkpoint()
        self._is_probing = False
        if trio.current_time() - started > 2 * TURN_S_MAX:
            self._limit = max(self._limit // 2, ITEMS_MIN)
        elif self._waiting:
            self._limit = min(self._limit * 2, ITEMS_MAX)
            self._wake()

    def _wake(self) -> None:
        if self._waiting and self._running < self._limit:
            self._running += len(self._waiting.unpark(count=self._limit - self._running))
