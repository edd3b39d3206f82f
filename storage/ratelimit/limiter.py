"""Rate limits that all processes of a node share.

Each budget has a name. A table in shared memory stores one number for it: the time at which the
next request is due. Each request moves that time on by its own share (1 / rate), and waits for its
turn. So a rate holds exactly for all processes together. OpenStack Swift
(`swift.common.middleware.ratelimit`) keeps the same number in memcached.

A process that is killed leaves at most one request that was counted but not served.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from hashlib import blake2b
from typing import Protocol

from atoll.world import Clock

BUCKETS = 4096
SLOTS = 8
_SLOT = struct.Struct("<8sd")  # tag of the name, time at which its next request is due
_BUCKET_BYTES = SLOTS * _SLOT.size
REGION_BYTES = BUCKETS * _BUCKET_BYTES
_WAIT_MARGIN_S = 0.01


class Region(Protocol):
    """`REGION_BYTES` of shared memory, initially zero."""

    def exclusive(self) -> AbstractContextManager[memoryview]:
        """Return a context in which no other process reads or writes the memory."""


class OwnRegion:
    """A region for a single process."""

    def __init__(self) -> None:
        self._view = memoryview(bytearray(REGION_BYTES))

    @contextmanager
    def exclusive(self) -> Iterator[memoryview]:
        """Return a context in which nobody else reads or writes the memory."""
        yield self._view


class RateExceededError(Exception):
    """A request would have to wait for too long; the client sends too many.

    Attributes:
        wait_s: how long it would have to wait.
    """

    def __init__(self, name: str, wait_s: float) -> None:
        self.name = name
        self.wait_s = wait_s
        super().__init__(f"{name}: a turn in {wait_s:.2f} s")


class RateLimiter:
    """Budgets of requests per second.

    The table has a fixed size. If more than `SLOTS` names fall into one bucket, the name whose next
    request is due first is forgotten. Normally its budget is full again by then anyway. Only if
    requests are waiting for more names than there are slots does a name get more than its budget.

    Args:
        region: shared by the processes that share the budgets.
        clock: monotonic time, which is the same for all processes of a machine.
        key: a secret, so that nobody can choose names that fall into the same bucket.
        wait_s_max: the longest time that a request may wait.
        idle_s_max: a budget that was not used saves at most this much time for a later burst.
    """

    def __init__(
        self,
        region: Region,
        clock: Clock,
        key: bytes,
        *,
        wait_s_max: float = 60.0,
        idle_s_max: float = 5.0,
    ) -> None:
        self._region = region
        self._clock = clock
        self._key = key
        self._wait_s_max = wait_s_max
        self._idle_s_max = idle_s_max

    def take(self, name: str, per_s: float) -> float:
        """Take the next turn of a budget.

        Args:
            per_s: its rate in requests per second, more than 0.

        Returns:
            How many seconds the request has to wait for its turn.

        Raises:
            RateExceededError: the wait would be too long; no turn was taken.
        """
        digest = blake2b(name.encode(), digest_size=16, key=self._key).digest()
        tag = digest[:8]
        start = int.from_bytes(digest[8:]) % BUCKETS * _BUCKET_BYTES
        worth_s = 1 / per_s
        with self._region.exclusive() as table:
            now = self._clock.monotonic_s()
            offset, due = _find(table[start : start + _BUCKET_BYTES], tag)
            if not now - self._idle_s_max <= due <= now + self._wait_s_max + worth_s:
                due = now  # it was idle for long, or the machine was restarted
            wait_s = max(due - now, 0.0)
            if wait_s > max(self._wait_s_max - _WAIT_MARGIN_S, 0.0):
                raise RateExceededError(name, wait_s)
            _SLOT.pack_into(table, start + offset, tag, due + worth_s)
        return wait_s


def _find(bucket: memoryview, tag: bytes) -> tuple[int, float]:
    """Return the offset and due time of a name's slot, or the offset of a slot that it may use."""
    oldest, free = float("inf"), 0
    for number, (held, due) in enumerate(_SLOT.iter_unpack(bucket)):
        if held == tag:
            return number * _SLOT.size, due
        if due < oldest or due != due:  # NaN, which we never write
            oldest, free = due, number * _SLOT.size
    return free, 0.0
