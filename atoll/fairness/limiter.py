"""A semaphore that tenants share fairly, and the tenant for which the current task works."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

import trio

from atoll.fairness.shares import NO_TENANT, URGENT, Shares

_tenant: Final = ContextVar("tenant", default=NO_TENANT)
_urgent_task: Final[ContextVar[object]] = ContextVar("urgent_task", default=None)
"""Not a boolean, which a saga would inherit from the report that starts it."""
_leased: Final[ContextVar[Turn | None]] = ContextVar("leased_turn", default=None)


def current_tenant() -> str:
    """Return whose share the current task uses."""
    return URGENT if _urgent_task.get() is trio.lowlevel.current_task() else _tenant.get()


@contextmanager
def working_for(tenant: str) -> Iterator[None]:
    """Charge a block, and the tasks that it starts, to a tenant."""
    token = _tenant.set(tenant)
    try:
        yield
    finally:
        _tenant.reset(token)


@contextmanager
def urgently() -> Iterator[None]:
    """Let a block go before all tenants. The tasks that it starts do not."""
    token = _urgent_task.set(trio.lowlevel.current_task())
    try:
        yield
    finally:
        _urgent_task.reset(token)


def is_in_turn() -> bool:
    """Return whether the current task is part of work that a limiter with a lease has admitted."""
    turn = _leased.get()
    return turn is not None and not turn.is_over


@contextmanager
def keeping_turn() -> Iterator[None]:
    """Stop the current lease's clock while a block uses the resource that the turn protects.

    Otherwise an overloaded process would take its own slowness for a reason to admit more.
    """
    turn, started_at = _leased.get(), trio.current_time()
    if turn is not None:
        turn.pauses += 1
    try:
        yield
    finally:
        if turn is not None:
            turn.pauses -= 1
            turn.expires_at += 0 if turn.pauses else trio.current_time() - started_at


class Turn:
    """A slot of a `FairLimiter`. As a context manager, it is released on exit."""

    def __init__(self, limiter: FairLimiter) -> None:
        self.tenant = current_tenant()
        self.waiting = trio.CancelScope()
        self.expires_at = math.inf
        self.pauses = 0
        self.is_over = False
        self._limiter = limiter

    def __enter__(self) -> None:
        self._token = _leased.set(self) if self.expires_at < math.inf else None

    def __exit__(self, *_: object) -> None:
        self.is_over = True
        self._limiter.release(self)
        if self._token is not None:
            _leased.reset(self._token)


class FairLimiter:
    """Limits concurrent work: ``with await limiter.acquire(): ...``.

    Args:
        tenant_max: the most slots for one tenant; by default, all.
        lease_s: work that takes longer, outside of `keeping_turn`, is waiting for a client or a
            host. It continues without its slot if others need that.
    """

    def __init__(self, slots: int, *, tenant_max: int = 0, lease_s: float = math.inf) -> None:
        self._shares: Shares[Turn] = Shares(slots, tenant_max)
        self._lease_s = lease_s
        self._holders: dict[Turn, None] = {}
        self._timekeeper = trio.Lock()

    def backlog(self) -> int:
        """Return how many tasks of the current tenant are waiting."""
        return len(self._shares.queues.get(current_tenant(), ()))

    async def acquire(self) -> Turn:
        """Wait for a slot; the caller sets the deadline. On cancel: none was taken."""
        await trio.lowlevel.checkpoint_if_cancelled()
        turn = Turn(self)
        if self._shares.is_open_to(turn.tenant):
            self._grant(turn)
            return turn
        self._shares.push(turn.tenant, turn)
        try:
            with turn.waiting:
                await (self._expire_leases() if self._lease_s < math.inf else trio.sleep_forever())
        except BaseException:
            self._shares.discard(turn.tenant, turn)
            self.release(turn)
            raise
        return turn

    def release(self, turn: Turn) -> None:
        """Pass a slot on; idempotent."""
        if turn in self._holders:
            del self._holders[turn]
            self._shares.release(turn.tenant)
            while (waiter := self._shares.pop()) is not None:
                self._grant(waiter)
                waiter.waiting.cancel()

    def _grant(self, turn: Turn) -> None:
        self._shares.take(turn.tenant)
        self._holders[turn] = None
        turn.expires_at = trio.current_time() + self._lease_s

    async def _expire_leases(self) -> None:
        """Run until cancelled. One waiter does this for all, so no timer runs without a queue."""
        async with self._timekeeper:
            while True:
                for turn in list(self._holders):
                    if not turn.pauses and turn.expires_at <= trio.current_time():
                        self.release(turn)
                await trio.sleep(self._lease_s / 4)
