"""Leases: records that many requests use and few change are cached for a moment.

A reader may use a cached record until its lease expires. Whoever changes the record waits until all
older leases have expired, and only then acknowledges the change. So nobody uses an old record after
a client was told that it is replaced. This needs only clocks that run at the same rate (Gray and
Cheriton, "Leases", 1989).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, Generic, TypeVar

import trio

LEASE_S: Final = 0.1
LEASES_MAX: Final = 1024
K = TypeVar("K")
T = TypeVar("T")


class Leases(Generic[K, T]):
    """The leases of one process.

    Args:
        ask: returns the newest record that a majority knows; None is not cached.
    """

    def __init__(self, ask: Callable[[K], Awaitable[T | None]]) -> None:
        self._ask = ask
        self._held: dict[K, tuple[T, float]] = {}

    async def record(self, key: K) -> T | None:
        """Return a record that was the newest at most `LEASE_S` ago."""
        now = trio.current_time()
        held = self._held.get(key)
        if held is not None and now < held[1]:
            return held[0]
        record = await self._ask(key)
        if record is not None:
            self.grant(key, record, now)
        return record

    def grant(self, key: K, record: T, read_at: float) -> None:
        """Start a lease on a record whose read from a majority started at a time of trio's."""
        if len(self._held) >= LEASES_MAX:
            self._held.clear()
        self._held[key] = (record, read_at + LEASE_S)

    def drop(self, key: K) -> None:
        """End a lease on a record that may be outdated."""
        self._held.pop(key, None)


async def run_out() -> None:
    """Wait until all leases on records that were replaced before now have expired."""
    await trio.sleep(LEASE_S)
