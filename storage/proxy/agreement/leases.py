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
"""Releases up to 0.4.0 wait only this long after changing a container, so it must not grow."""
GRANT_S: Final = 0.2
"""How long a grant for native reads may rely on a key and a bucket. It is longer than a lease,
because no request waits for its renewal, which a busy worker can delay by more than 0.1 s."""
LEASES_MAX: Final = 1024
K = TypeVar("K")
T = TypeVar("T")


class Leases(Generic[K, T]):
    """The leases of one process.

    Args:
        ask: returns the newest record that a majority knows; None is not cached.
        begin: is called before each read, and returns whether its result may be leased.
        count_max: how many records are kept, including those whose leases have expired.
    """

    def __init__(
        self,
        ask: Callable[[K], Awaitable[T | None]],
        begin: Callable[[], bool] | None = None,
        count_max: int = LEASES_MAX,
    ) -> None:
        self._ask = ask
        self._begin = begin
        self._count_max = count_max
        self._held: dict[K, tuple[T, float]] = {}
        self._renewals: dict[K, tuple[trio.Event, float]] = {}

    async def record(self, key: K, at: float | None = None) -> T | None:
        """Return a record with all changes that were acknowledged by a time, by default by now."""
        since = trio.current_time() if at is None else at
        record = self.valid(key, since)
        if record is not None:
            return record
        renewal = self._renewals.get(key)
        if renewal is not None and since < renewal[1]:
            await renewal[0].wait()
            record = self.valid(key, since)
        return await self._renew(key) if record is None else record

    async def _renew(self, key: K) -> T | None:
        now, done = trio.current_time(), trio.Event()
        if self._begin is not None and not self._begin():
            return await self._ask(key)
        self._renewals[key] = (done, now + LEASE_S)
        try:
            record = await self._ask(key)
            if record is None:
                self.drop(key)
            else:
                self.grant(key, record, now)
            return record
        finally:
            done.set()
            if key in self._renewals and self._renewals[key][0] is done:
                del self._renewals[key]

    def valid(self, key: K, at: float) -> T | None:
        """Return a record if its lease had not expired at a time."""
        held = self._held.get(key)
        return held[0] if held is not None and at < held[1] else None

    def expired(self, key: K, at: float) -> T | None:
        """Return a record if its lease had expired at a time. It only predicts the current one."""
        held = self._held.get(key)
        return held[0] if held is not None and at >= held[1] else None

    def grant(self, key: K, record: T, read_at: float) -> None:
        """Start a lease on a record whose read from a majority started at a time of trio's."""
        if len(self._held) >= self._count_max and key not in self._held:
            self._held.clear()
        self._held[key] = (record, read_at + LEASE_S)

    def drop(self, key: K) -> None:
        """End a lease on a record that may be outdated."""
        self._held.pop(key, None)


async def run_out(term_s: float = LEASE_S) -> None:
    """Wait until all leases on records that were replaced before now have expired.

    Args:
        term_s: `GRANT_S` if a grant may rest on such a record.
    """
    await trio.sleep(term_s)
