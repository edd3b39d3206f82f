"""Admission control: limits the requests that a server works on, and sheds what it cannot serve.

A request needs a slot before the application sees it, and waits in its tenant's queue if none is
free. As in CoDel (Nichols and Jacobson, "Controlling Queue Delay"), the sign of overload is not the
length of a queue but a delay that persists. Without a queue, no tenant is identified, no clock is
read and no timer runs.

A tenant with few requests is *quiet*. It uses a reserve of further slots, so it does not wait here,
and has priority in later queues. No ordinary slot is ever left free for its sake.

Turning a request away costs a good part of what serving a small one does, and far less in a batch,
whose code stays in the processor's caches. So a process that is short of CPU time refuses slowly
and in batches, and under a *flood* also accepts connections in batches.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Final, Protocol

import trio

from atoll.cohort import join
from atoll.fairness.priority import Priority, request_priority, start_priority
from atoll.fairness.shares import NO_TENANT, Shares
from atoll.http.asgi import Scope

SHED: Final = "atoll.shed"
"""A key in the scope: the application must refuse the request without reading its body."""
RETRY_AFTER: Final = (b"Retry-After", b"1")

SLOTS: Final = 128
"""Enough to fill the batches of disks and connections; more would only make each request slower."""
RESERVE_RATIO: Final = 0.25
"""The size of the reserve for quiet tenants, relative to the ordinary slots."""
QUIET_SLOTS_MAX: Final = 8
"""How much of the reserve one tenant may hold."""
LARGE_BODY_BYTES: Final = 256 * 1024
LARGE_BODY_SLOTS: Final = 4
DELAY_S_MAX: Final = 0.5
"""Shorter than the second after which clients send a body without `100 Continue`."""
BURST_S_MAX: Final = 2.0
"""How long a longer delay is tolerated before requests are shed."""
TICK_S: Final = 0.05
LATE_S: Final = 0.003
"""A tick that is delayed by this much is late."""
BUSY_TICKS: Final = 5
"""The process is short of CPU time while about this many more ticks were late than on time."""
FLOOD_BACKLOG_MIN: Final = 128
"""With this many refusals pending, a process that is short of CPU time is flooded."""
BATCH_S: Final = 0.25
"""The time between two batches of refusals, or of new connections."""
REFUSALS_PER_TICK: Final = 20
LATE_REFUSALS_PER_TICK: Final = 10
"""The least for a process that is short of CPU time, where only one tick in `BATCH_S` refuses."""
REFUSAL_DELAY_S_MAX: Final = 30.0
"""The longest wait for a refusal; half of the usual timeout of clients."""
QUIET_BACKLOG_MAX: Final = 3072
"""With more refusals pending, freeing connections matters more than the cost."""
LARGE_BODY_REFUSALS: Final = 2
"""How many refusals that of a large body counts as, because it also costs the connection."""
STOP_REFUSALS_PER_TICK: Final = 512
"""At the usual pace, a full backlog would outlast the deadline of a stop."""
STALLS_MAX: Final = 3
"""A fast client is found stalled now and then, for example just after `100 Continue`."""
LEASE_TICKS: Final = 100
LEASE_BYTES: Final = 4 * 1024 * 1024

# Released names that no longer have an effect.
QUIET_REFUSALS_PER_TICK: Final = 4
QUIET_S: Final = 5.0


class Client(Protocol):
    """The connection of a request."""

    def moved_bytes(self) -> int:
        """Return how many bytes were moved in both directions together."""

    def is_stalled(self) -> bool:
        """Tell whether a transfer waits for the client, and not for the server."""


class Ticket:
    """A connection's claim to slots; its requests use it one after the other.

    Attributes:
        slots: how many its current request needs.
        tenant: whose share they count against.
        priority: set while they come from the reserve.
        ticks: for how many ticks it has held them while others waited.
        stalls: at how many of these it waited for its client.
        moved_bytes: what its client had moved at the first of these ticks.
        queued_at: when it joined the queue, by trio's clock.
        turn: set when it is admitted or shed.
    """

    def __init__(self, admission: Admission, client: Client) -> None:
        self.admission = admission
        self.client = client
        self.slots = 1
        self.tenant = NO_TENANT
        self.priority: Priority | None = None
        self.ticks = 0
        self.stalls = 0
        self.moved_bytes = 0
        self.queued_at = 0.0
        self.turn: trio.Event | None = None


_ticket: Final[ContextVar[Ticket | None]] = ContextVar("ticket", default=None)


def release_slot() -> None:
    """Give up the current request's slot, if it has one; call this before a deliberate wait."""
    ticket = _ticket.get()
    if ticket is not None:
        ticket.admission.leave(ticket)


class Admission:
    """The slots of one server, and the queues for them.

    Args:
        is_exempt: tells whether a request never waits and is never shed.
        identify: returns the tenant of a request.

    Attributes:
        shed_count: how many requests were shed.
        is_stopping: set by the server, which then waits for the pending refusals.
    """

    def __init__(
        self,
        is_exempt: Callable[[Scope], bool],
        slots: int = SLOTS,
        identify: Callable[[Scope], Awaitable[str]] | None = None,
    ) -> None:
        self.shed_count = 0
        self.is_stopping = False
        self._is_exempt = is_exempt
        self._identify = identify
        self._shares: Shares[Ticket] = Shares(slots)
        self._reserve: Shares[Ticket] = Shares(int(slots * RESERVE_RATIO), QUIET_SLOTS_MAX)
        self._holders: set[Ticket] = set()
        self._refused: Shares[Ticket] = Shares(1)
        self._is_overloaded = False
        self._late_ticks = 0
        self._is_flooded = False
        self._refused_at = 0.0
        self._has_queue = trio.Event()
        self._prompt_at = 0.0
        self._shedding_until = 0.0

    def open(self, client: Client) -> Ticket:
        """Return the ticket for a connection; call this in the connection's task."""
        ticket = Ticket(self, client)
        _ticket.set(ticket)
        return ticket

    def tenant_count(self) -> int:
        """Return how many tenants hold slots. Requests that did not have to wait count as one."""
        return self._shares.holder_count() + self._reserve.holder_count()

    def accept_pause_s(self) -> float:
        """Return how long the server should let new connections gather, once none is waiting."""
        return BATCH_S if self._is_flooded else 0.0

    def try_enter(self, ticket: Ticket, body_bytes: int | None) -> bool:
        """Take the slots for a request if that needs no wait; `leave` returns them.

        Args:
            body_bytes: the length of its body; None if that is not declared.
        """
        is_large = body_bytes is None or body_bytes > LARGE_BODY_BYTES
        ticket.slots = LARGE_BODY_SLOTS if is_large else 1
        if ticket.tenant != NO_TENANT:  # the connection's previous request may have had priority
            request_priority.set(None)
            ticket.tenant = NO_TENANT
        if self._shares.free <= 0 or self._is_overloaded:
            return False
        self._grant(ticket)
        return True

    async def wait(self, ticket: Ticket, scope: Scope) -> None:
        """Wait until a request has its slots, or set `SHED` in its scope.

        On cancel: it leaves the queue, but may have its slots; call `leave` in any case.
        """
        if self._is_exempt(scope):
            return
        if self._identify is not None:
            ticket.tenant = await self._identify(scope)
        shares, tenant = self._shares, ticket.tenant
        ticket.queued_at = trio.current_time()
        if self._is_quiet(tenant):
            ticket.priority = start_priority()
            join(1)  # each step with a cohort would cost it a long turn of the event loop
        if ticket.priority is not None or shares.is_open_to(tenant):
            self._grant(ticket)
            return
        turn = ticket.turn = trio.Event()
        shares.push(tenant, ticket)
        self._has_queue.set()
        try:
            await turn.wait()
        finally:
            if not turn.is_set():
                shares.discard(tenant, ticket)
                self._refused.discard(tenant, ticket)
        if ticket not in self._holders:
            self.shed_count += 1
            scope[SHED] = True

    def _is_quiet(self, tenant: str) -> bool:
        return (
            tenant != NO_TENANT  # anybody can send anonymous requests
            and self._shares.demand(tenant) < QUIET_SLOTS_MAX
            and tenant not in self._refused.queues
            and self._reserve.is_open_to(tenant)
        )

    def leave(self, ticket: Ticket) -> None:
        """Pass the slots of a request on to those that wait; idempotent."""
        if ticket not in self._holders:
            return
        self._holders.remove(ticket)
        if ticket.priority is not None:
            ticket.priority.is_active = False
            ticket.priority = None
            self._reserve.release(ticket.tenant, ticket.slots)
            return
        self._shares.release(ticket.tenant, ticket.slots)
        if self._shares.queues:
            self._admit_waiters()

    def _admit_waiters(self) -> None:
        while (waiter := self._shares.pop()) is not None:
            self._grant(waiter)
            _wake(waiter)

    def _grant(self, ticket: Ticket) -> None:
        shares = self._shares if ticket.priority is None else self._reserve
        shares.take(ticket.tenant, ticket.slots)
        ticket.ticks = ticket.stalls = 0
        self._holders.add(ticket)

    async def run(self) -> None:
        """Tend the queue whenever there is one, for ever. On cancel: nothing is shed any more."""
        while True:
            await self._has_queue.wait()
            self._prompt_at = trio.current_time()
            self._is_overloaded = True
            while self._shares.queues or self._refused.queues:
                due_at = trio.current_time() + TICK_S
                await trio.sleep_until(due_at)
                now = trio.current_time()
                step = 1 if now - due_at >= LATE_S else -1
                self._late_ticks = min(max(self._late_ticks + step, 0), 2 * BUSY_TICKS)
                self._reclaim()
                self._shed(now)
                self._refuse(now)
            self._is_overloaded = self._is_flooded = False
            self._late_ticks = 0
            self._has_queue = trio.Event()

    def _reclaim(self) -> None:
        """Take the slots of slow clients, long transfers and long operations, which go on without.

        Leases are counted in ticks, which stretch when the process is short of CPU time. So an
        overloaded process does not take its own slowness for a reason to admit more.
        """
        for ticket in list(self._holders):
            client = ticket.client
            ticket.ticks += 1
            if client.is_stalled():
                ticket.stalls += 1
            if ticket.ticks == 1:
                ticket.moved_bytes = client.moved_bytes()
            elif (
                ticket.ticks > LEASE_TICKS
                or client.moved_bytes() - ticket.moved_bytes > LEASE_BYTES
                or ticket.stalls > STALLS_MAX
            ):
                self.leave(ticket)

    def _shed(self, now: float) -> None:
        """Shed the requests that have waited for too long, unless this is only a burst."""
        overdue_at = now - DELAY_S_MAX
        if not any(queue[0].queued_at <= overdue_at for queue in self._shares.queues.values()):
            self._prompt_at = now
        elif now - self._prompt_at >= BURST_S_MAX or now < self._shedding_until:
            self._shedding_until = now + BURST_S_MAX
            for ticket in _remove_overdue(self._shares, overdue_at):
                self._refused.push(ticket.tenant, ticket)

    def _refuse(self, now: float) -> None:
        """Let the application refuse some of the requests that were shed."""
        backlog = sum(len(queue) for queue in self._refused.queues.values())
        is_busy = self._late_ticks >= BUSY_TICKS
        self._is_flooded = is_busy and backlog >= FLOOD_BACKLOG_MIN
        elapsed_s = now - self._refused_at
        if self.is_stopping:
            budget = STOP_REFUSALS_PER_TICK
        elif not is_busy or backlog > QUIET_BACKLOG_MAX:
            budget = REFUSALS_PER_TICK
        elif elapsed_s >= BATCH_S:
            budget = LATE_REFUSALS_PER_TICK
        else:
            return
        self._refused_at = now
        # At this pace, requests that were shed together do not all reach their deadline at once.
        due = int(backlog * min(elapsed_s, 1.0) / REFUSAL_DELAY_S_MAX)
        while (budget > 0 or due > 0) and (ticket := self._refused.pop()) is not None:
            budget -= LARGE_BODY_REFUSALS if ticket.slots > 1 else 1
            due -= 1
            _wake(ticket)
        for ticket in _remove_overdue(self._refused, now - REFUSAL_DELAY_S_MAX):
            _wake(ticket)


def _remove_overdue(shares: Shares[Ticket], overdue_at: float) -> list[Ticket]:
    """Remove and return the tickets that were queued no later than the given time."""
    overdue: list[Ticket] = []
    for tenant, queue in list(shares.queues.items()):
        while queue and queue[0].queued_at <= overdue_at:
            overdue.append(queue[0])
            shares.discard(tenant, queue[0])
    return overdue


def _wake(ticket: Ticket) -> None:
    if ticket.turn is not None:
        ticket.turn.set()
