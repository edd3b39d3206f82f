"""Keeps long scans of an index out of the event loop, where they delay all clients.

Repair and the ledger read thousands of entries at once, which takes many times as long as a request
even if all are cached. The scans of a nearly empty index are not worth a thread.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import nullcontext
from typing import Final, TypeVar

import trio

from atoll.gil import yielding
from atoll.world import Clock
from storage.replica.page_cache import DEADLINE_S, CachedReads

LONG_S: Final = 0.002
LONG_FOR_S: Final = 60.0
"""After a scan of `LONG_S`, scans run in threads for so long."""
T = TypeVar("T")


class Scans:
    """Runs the scans of one device."""

    def __init__(self, clock: Clock, reads: CachedReads) -> None:
        self._clock = clock
        self._reads = reads
        self._long_at_s = -math.inf
        self._turn = trio.Lock()  # each further thread would compete for the GIL
        self.are_long = False

    async def run(self, scan: Callable[..., T], *arguments: object) -> T:
        """Run a scan; it waits only if scans `are_long` or the cache is cold.

        On cancel: a thread is left behind.

        Raises:
            trio.TooSlowError: the disk hangs.
        """
        reads = self._reads
        if self.are_long or reads.is_cold:
            with trio.fail_after(DEADLINE_S), yielding():
                async with nullcontext() if reads.is_cold else self._turn:
                    answer: T = await reads.apart(self._timed, scan, arguments)
        else:
            answer = reads.here(self._timed, scan, arguments)
        self.are_long = self._clock.monotonic_s() - self._long_at_s < LONG_FOR_S
        return answer

    def _timed(self, scan: Callable[..., T], arguments: tuple[object, ...]) -> T:
        began_s = self._clock.monotonic_s()
        answer = scan(*arguments)
        if self._clock.monotonic_s() - began_s > LONG_S:
            self._long_at_s = began_s
        return answer
