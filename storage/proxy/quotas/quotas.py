"""Hard quotas: what is stored never exceeds a limit, however many processes write at once.

Three voters that each see room for one more write could together exceed a limit, so the usage alone
cannot decide. Instead, a writer holds a slice of the quota. The slices are in a table that is
changed by compare-and-swap. A slice is granted only if the limit has room for it beside the usage
and all other slices (`lease`). A process takes more than a write needs, and spends it on later
writes without asking again. After a moment it gives back what it did not spend.

A slice expires after twice the time of the longest request. Then the amounts of dead processes, and
of writes with unknown outcome, are free again. A write that only slices keep out gets an error that
clients retry.

If nothing is limited, a write only looks up the account's record.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from types import TracebackType
from typing import Final, TypeVar

import trio

from atoll.concurrency import both
from atoll.log import get_logger
from atoll.ticking import rest
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError, OutcomeUnknownError, StoreError
from storage.model.event import occasion_now
from storage.model.object import ObjectRecord
from storage.model.quotas import (
    ACCOUNT_QUOTAS,
    CONTAINER_BYTES,
    CONTAINER_OBJECTS,
    NOTHING,
    UNLIMITED,
    Amount,
    Scope,
    account_limit,
    container_limit,
)
from storage.model.reserved import bucket_of_payloads, is_reserved
from storage.model.sites import is_following
from storage.model.timestamp import ClockDriftError
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.request_scope import advance_request_time
from storage.proxy.engine import Body
from storage.proxy.payloads.hashing import Hashes
from storage.proxy.quotas.lease import QuotaLease
from storage.proxy.quotas.slice_table import SliceTables
from storage.proxy.quotas.usage import Usages
from storage.proxy.registers.recorder import Judge

LOOK_AGAIN_S: Final = 0.1
"""If a body takes longer than this, quotas that were set meanwhile apply to it too."""
_ROUND_INTERVAL_S: Final = 0.25
_STOP_DEADLINE_S: Final = 2.0
T = TypeVar("T")

log = get_logger()


class _Limited:
    """A quota that applies to a write.

    Attributes:
        limit: as the writer read it.
        counts_objects: whether the number of objects counts too, not only the bytes.
        taken: what the write took from the lease.
    """

    __slots__ = ("counts_objects", "lease", "limit", "scope", "taken")

    def __init__(
        self, scope: Scope, limit: Amount, counts_objects: bool, lease: QuotaLease
    ) -> None:
        self.scope = scope
        self.limit = limit
        self.counts_objects = counts_objects
        self.lease = lease
        self.taken = NOTHING
        lease.users += 1

    async def cover(self, size_bytes: int) -> None:
        """Take what is missing to cover an object of this size."""
        whole = Amount(size_bytes, int(self.counts_objects))
        need = whole.at_least(self.taken) - self.taken
        if need != NOTHING:
            await self.lease.take(need, self.limit, whole)
            self.taken += need

    def trim(self, size_bytes: int) -> None:
        """Return what an object of this size does not need."""
        rest = Amount(max(self.taken.size_bytes - size_bytes, 0), 0)
        self.lease.return_unspent(rest)
        self.taken -= rest


class Charge:
    """What a write takes from its quotas. Enter its context as soon as you have it."""

    __slots__ = ("_began_s", "_container", "_is_sent", "_is_transition", "_limited", "_quotas")

    def __init__(
        self, quotas: Quotas, container: ContainerRecord, began_s: float, is_transition: bool
    ) -> None:
        self._is_transition = is_transition
        self._quotas = quotas
        self._container = container
        self._began_s = began_s
        self._limited: list[_Limited] = []
        self._is_sent = False

    async def begin(self, limited: list[_Limited], size_bytes: int) -> None:
        """Take what is known to be needed from the quotas that apply; see `Quotas.charge`."""
        self._limited = limited
        try:
            await self._cover(size_bytes)
        except BaseException:
            self._end(QuotaLease.return_unspent)
            raise

    async def _cover(self, size_bytes: int) -> None:
        for one in self._limited:
            await one.cover(size_bytes)

    def meter(self, body: Body) -> Body:
        """Return the body, wrapped so that quotas cover each byte before it is passed on."""
        return _MeteredBody(body, self._cover) if self._limited else body

    def guard(self, judge: Judge | None) -> Judge | None:
        """Wrap the judge of a condition, to note that nothing was stored if it refuses."""
        if judge is None or not self._limited:
            return judge

        def guarded(current: ObjectRecord | None) -> None:
            self._is_sent = False
            judge(current)
            self._is_sent = True  # an earlier refusal may have been of an outdated state

        return guarded

    async def confirm_after(self, step: Callable[[], Awaitable[T]], size_bytes: int) -> T:
        """Run a step that follows the body's end, and `confirm`. Its lookups overlap the step."""
        if self._quotas.now_s() - self._began_s > LOOK_AGAIN_S:
            result, _ = await both(step, self._look_again)
        else:
            result = await step()
        await self._cover_exactly(size_bytes)
        return result

    async def confirm(self, size_bytes: int) -> None:
        """Charge the object's final size. From now on it may be stored.

        Raises:
            QuotaExceededError: the object does not fit.
            UnavailableError: too few replicas answer.
        """
        if self._quotas.now_s() - self._began_s > LOOK_AGAIN_S:
            await self._look_again()
        if self._limited:
            await self._cover_exactly(size_bytes)

    async def _cover_exactly(self, size_bytes: int) -> None:
        for one in self._limited:
            one.trim(size_bytes)
            await one.cover(size_bytes)
            await one.lease.assure(one.taken)
        self._is_sent = True

    async def _look_again(self) -> None:
        """Apply quotas that were set since the write began."""
        container = await self._quotas.current(self._container)
        held = {one.scope for one in self._limited}
        for one in await self._quotas.find(container, self._is_transition):
            if one.scope in held:
                one.lease.users -= 1
            else:
                self._limited.append(one)

    def __enter__(self) -> Charge:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if not self._limited:
            return
        is_known = isinstance(error, StoreError) and not isinstance(error, OutcomeUnknownError)
        if error is None:
            self._end(QuotaLease.book_spent)
        elif is_known or not self._is_sent:
            self._end(QuotaLease.return_unspent)
        else:
            self._end(QuotaLease.book_unknown)

    def _end(self, book: Callable[[QuotaLease, Amount], None]) -> None:
        for one in self._limited:
            if one.taken != NOTHING:
                book(one.lease, one.taken)
            one.lease.users -= 1


class Quotas:
    """The quotas of a store, as one process holds them."""

    def __init__(self, context: EngineContext, tables: SliceTables, usages: Usages) -> None:
        self._world = context.world
        self._tables = tables
        self._usages = usages
        self._deadline_s = context.settings.request_deadline_s
        self._leases: dict[Scope, QuotaLease] = {}
        self._idle = trio.lowlevel.ParkingLot()

    async def charge(
        self, container: ContainerRecord, size_bytes: int | None, *, is_transition: bool = False
    ) -> Charge:
        """Begin a write and return its charge. Enter the charge's context immediately.

        Args:
            size_bytes: the size of the object, if known.
            is_transition: whether the bytes only move between policies, so that only the quota of
                the new policy applies. A full bucket can still move its objects.

        Raises:
            QuotaExceededError: too little is left.
            UnavailableError: too few replicas answer.
        """
        charge = Charge(self, container, self.now_s(), is_transition)
        if limited := await self.find(container, is_transition):
            await charge.begin(limited, size_bytes or 0)
        return charge

    def now_s(self) -> float:
        """Return monotonic time in seconds."""
        return self._world.clock.monotonic_s()

    async def current(self, container: ContainerRecord) -> ContainerRecord:
        """Renew the leases that `find` uses, and return the container's record to pass to it."""
        if is_reserved(container.account):
            return container
        advance_request_time()
        account, bucket = container.account, bucket_of_payloads(container.name)
        found, _ = await both(
            partial(self._usages.container, account, bucket or container.name),
            partial(self._usages.account, account),
        )
        return container if bucket or found is None else found

    async def find(self, container: ContainerRecord, is_transition: bool = False) -> list[_Limited]:
        """Return the quotas that apply to a write to a container.

        What the system itself stores in an account counts towards the account's bytes. Parts of
        multipart objects and tier objects also count towards their bucket. Account quotas do not
        apply to resellers.

        Raises:
            ContainerMissingError: its account is deleted, so the reaper would take the object.
        """
        if is_reserved(container.account) or is_following.get():  # the primary has checked
            return []
        found: list[_Limited] = []
        counts_objects = not is_reserved(container.name)
        account = await self._usages.account(container.account)
        if account is None and counts_objects and await self._usages.is_deleted(container.account):
            raise ContainerMissingError(container.name)
        bucket: ContainerRecord | None = container
        if not counts_objects:
            name = bucket_of_payloads(container.name)
            bucket = await self._usages.container(container.account, name) if name else None
        if (
            bucket is not None
            and not is_transition
            and not _OF_CONTAINER.isdisjoint(bucket.metadata)
        ):
            scope = Scope(bucket.account, bucket.name)
            self._add(found, scope, container_limit(bucket.values), counts_objects)
        if account is None or not account.metadata or occasion_now().is_reseller:
            return found
        if any(name.startswith(ACCOUNT_QUOTAS) for name in account.metadata):
            for policy in (container.policy,) if is_transition else (None, container.policy):
                scope = Scope(container.account, policy=policy)
                limit = account_limit(account.values, policy)
                self._add(found, scope, limit, counts_objects)
        return found

    def _add(
        self, found: list[_Limited], scope: Scope, limit: Amount, counts_objects: bool
    ) -> None:
        if limit == UNLIMITED:
            return
        lease = self._leases.get(scope)
        if lease is None:
            lease = QuotaLease(self._world, self._tables, self._usages, scope, self._deadline_s)
            self._leases[scope] = lease
            self._idle.unpark_all()
        found.append(_Limited(scope, limit, counts_objects, lease))

    # giving back

    async def run(self) -> None:
        """Give back unused amounts, for ever. When cancelled, give back all that is possible."""
        try:
            while True:
                if not self._leases:
                    await self._idle.park()
                await rest(_ROUND_INTERVAL_S)
                await self.tidy()
        finally:
            with trio.move_on_after(_STOP_DEADLINE_S, shield=True):
                await self._try_each(QuotaLease.give_back, list(self._leases.values()))

    async def tidy(self) -> None:
        """Give back amounts that nobody needs, and renew leases before they expire."""
        leases = list(self._leases.values())
        await self._try_each(QuotaLease.renew, [one for one in leases if one.is_ageing])
        await self._try_each(QuotaLease.give_back, [one for one in leases if one.is_idle])
        for one in leases:
            if one.is_empty:
                del self._leases[one.scope]

    async def _try_each(
        self, work: Callable[[QuotaLease], Awaitable[None]], leases: list[QuotaLease]
    ) -> None:
        for one in leases:
            try:
                await work(one)
            except (StoreError, ClockDriftError) as error:
                log.warning(
                    "cannot update a quota reservation; will retry",
                    quota=one.scope.path,
                    reason=str(error),
                )


class _MeteredBody:
    """A body whose bytes are covered by quotas before they are passed on.

    Args:
        body: the bytes.
        cover: takes what is needed for a size from the quotas.
    """

    def __init__(self, body: Body, cover: Callable[[int], Awaitable[None]]) -> None:
        self._body = body
        self._cover = cover
        self._size_bytes = 0

    def hand_over(self, hashes: Hashes) -> None:
        """Leave the hashing to the engine; see `Hashes.take_over`."""
        hashes.take_over(self._body)

    async def receive(self) -> bytes:
        """Return the next bytes, none at the end.

        Raises:
            QuotaExceededError: the quota has no room for them.
        """
        data = await self._body.receive()
        self._size_bytes += len(data)
        await self._cover(self._size_bytes)
        return data


_OF_CONTAINER: Final = frozenset((CONTAINER_BYTES, CONTAINER_OBJECTS))
