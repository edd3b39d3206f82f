"""Lets a request use the leases that were valid when it arrived.

A request must see only the changes that were acknowledged before it arrived. So it need not look a
container up again when a lease expires between two of its steps, as it does on slow links.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

import trio

from atoll.cohort import is_leader
from storage.model.versions import Sight
from storage.proxy.agreement.leases import LEASE_S

AGE_S_MAX: Final = 2.0
"""Older requests need current leases, so a client cannot evade a change by sending slowly."""
RENEWAL_MARGIN_S: Final = LEASE_S / 2
"""The leader of a cohort needs leases that last this much longer, so it renews them early. If one
expired on a busy server, every request in progress would pay for prefetching."""


class RequestScope:
    """What the lookups of one request share.

    Attributes:
        arrived: by trio's clock.
        lease_time: when its leases must be valid; never before it arrived.
        has_read_records: whether it needed a record that no lease covers, such as an object's.
        has_read_key: whether it had to read its access key, because no lease covered that.
        sight: the prefetched versions of the name that it will write, and that name's prefix.
    """

    __slots__ = ("arrived", "has_read_key", "has_read_records", "lease_time", "sight")

    def __init__(self) -> None:
        self.arrived = trio.current_time()
        self.lease_time = self.arrived + RENEWAL_MARGIN_S if is_leader() else self.arrived
        self.has_read_records = False
        self.has_read_key = False
        self.sight: tuple[Sight, bytes] | None = None


request_scope: Final[ContextVar[RequestScope | None]] = ContextVar("request_scope", default=None)


def request_time() -> float:
    """Return the time at which a lease must be valid for the current request."""
    scope, now = request_scope.get(), trio.current_time()
    return scope.lease_time if scope is not None and now - scope.arrived < AGE_S_MAX else now


def advance_request_time() -> None:
    """Make the current request see all changes that have been acknowledged by now."""
    scope = request_scope.get()
    if scope is not None:
        scope.arrived = scope.lease_time = trio.current_time()
        scope.sight = None


def take_sight(prefix: bytes) -> Sight | None:
    """Return the versions of a name if the current request has prefetched them, but only once."""
    scope = request_scope.get()
    if scope is None or scope.sight is None or scope.sight[1] != prefix:
        return None
    sight = scope.sight[0]
    scope.sight = None
    return sight if trio.current_time() - scope.arrived < AGE_S_MAX else None


def note_record_read() -> None:
    """Set `has_read_records` of the current request."""
    scope = request_scope.get()
    if scope is not None:
        scope.has_read_records = True


def note_key_read() -> None:
    """Set `has_read_key` of the current request."""
    scope = request_scope.get()
    if scope is not None:
        scope.has_read_key = True
