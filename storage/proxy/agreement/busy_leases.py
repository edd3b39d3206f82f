"""Leases on records with a single voter, for as long as many requests use them.

Reading such a record is cheap, and a lease makes its next change wait. So only a busy record is
worth a lease.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, Generic, TypeVar

import trio

from storage.proxy.agreement.lease_notice import Leased
from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.proxy.agreement.leases import LEASE_S, LEASES_MAX

READS_MIN = 32
"""A record is busy after this many reads without a pause."""
PAUSE_S_MAX: Final = 2 * LEASE_S
"""Longer than a lease, during which the record is not read."""
K = TypeVar("K")
T = TypeVar("T")


class BusyLeases(Generic[K, T]):
    """The leases of one process on one kind of record.

    Args:
        is_leasable: tells whether changes of a record wait for `terms`.
    """

    def __init__(self, terms: LeaseTerms, kind: Leased, is_leasable: Callable[[T], bool]) -> None:
        self._terms = terms
        self._kind = kind
        self._is_leasable = is_leasable
        self._known: dict[K, tuple[T | None, float, int]] = {}
        """The record if it was leased, when its last read began, and the reads without a pause."""

    def valid(self, key: K, at: float) -> T | None:
        """Return a record if it had a lease at a time."""
        known = self._known.get(key)
        return known[0] if known is not None and at < known[1] + LEASE_S else None

    async def read(self, key: K, find: Callable[[], Awaitable[T | None]]) -> T | None:
        """Read a record, and lease it if it is busy."""
        now, known = trio.current_time(), self._known.get(key)
        reads = known[2] + 1 if known is not None and now - known[1] < PAUSE_S_MAX else 1
        is_announced = reads >= READS_MIN and self._terms.begin(self._kind)
        record = await find()
        if record is None or not self._is_leasable(record):
            self._known.pop(key, None)
            return record
        if known is None and len(self._known) >= LEASES_MAX:
            self._known.clear()
        self._known[key] = (record if is_announced else None, now, reads)
        return record
