"""A process's lease on one quota: its entry in the slice table, and what it spent of that.

The table's amount for a lease is never less than what was taken from the lease and does not show
in the usage yet. So whoever wants a slice reads first the table, then the usage: every write is in
at least one of the two. For the same reason, a slice shrinks only by writes that were acknowledged
before the table was read: the usage, which is read later, includes them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

import trio

from atoll.branch import Branch
from atoll.world import World, wall_ms
from storage.model.errors import QuotaExceededError, UnavailableError
from storage.model.quotas import NOTHING, Amount, Scope, grant
from storage.proxy.quotas.slice_table import Slice, SliceTable, SliceTables
from storage.proxy.quotas.usage import Usages

IDLE_S: Final = 0.5
"""After this time without a write, a process gives back what it did not spend."""
PATIENCE_S: Final = 2.0
"""How long a write waits for other processes to give back what they did not spend."""
_POLL_INTERVAL_S: Final = 0.1
_ATTEMPTS_MAX: Final = 64
_PAUSE_S_MAX: Final = 0.02
_RESERVED: Final = "the rest of the quota is reserved for writes that may still be running"
_WAITED = Branch("quota: a write waited for slices that others held")
_EXPIRED = Branch("quota: the slice of a process that is gone was taken back")


class _Answer(Enum):
    """The result of an attempt to get a slice."""

    TAKEN = auto()
    RACED = auto()
    """Another process changed the table."""
    NO_ROOM = auto()
    """The usage and the slices together leave too little."""


class QuotaLease:
    """One process's share of a quota.

    Args:
        world: clock and random.
        deadline_s: the longest that a request may take.

    Attributes:
        users: how many writes use the lease now.
    """

    def __init__(
        self, world: World, tables: SliceTables, usages: Usages, scope: Scope, deadline_s: float
    ) -> None:
        self.scope = scope
        self.users = 0
        self._world = world
        self._tables = tables
        self._usages = usages
        self._deadline_ms = int(1000 * deadline_s)
        self._holder = world.random.randbytes(8).hex()
        self._lock = trio.Lock()
        self._limit: Amount | None = None
        self._room = NOTHING  # beside what was stored at the last attempt to get a slice
        self._free = NOTHING
        self._taken = NOTHING
        self._spent = NOTHING
        self._unknown: deque[tuple[int, Amount]] = deque()
        self._valid_until_ms = 0
        self._used_s = 0.0

    @property
    def is_empty(self) -> bool:
        """Whether the lease can be dropped without losing anything."""
        return not self.users and self._all() == NOTHING and not self._valid_until_ms

    @property
    def is_idle(self) -> bool:
        """Whether there is something to give back, and nobody needed the lease lately."""
        if not self._valid_until_ms or self._world.clock.monotonic_s() - self._used_s < IDLE_S:
            return False
        has_aged = bool(self._unknown) and self._unknown[0][0] <= self._now_ms()
        return has_aged or self._taken == NOTHING or self._free + self._spent != NOTHING

    @property
    def is_ageing(self) -> bool:
        """Whether the lease expires in less than 1.5 times the longest request."""
        return self._taken != NOTHING and not self._lasts(self._deadline_ms * 3 // 2)

    def _all(self) -> Amount:
        return self._free + self._taken + self._spent

    def _now_ms(self) -> int:
        return wall_ms(self._world.clock)

    # what a write does

    async def take(self, need: Amount, limit: Amount, whole: Amount) -> None:
        """Take an amount for a write that is about to begin.

        Args:
            need: how much.
            limit: the quota as the writer knows it.
            whole: what the write needs in all, including what it has taken already.

        On cancel: nothing is taken.

        Raises:
            QuotaExceededError: the write does not fit beside what is stored.
            UnavailableError: other writes have reserved the room, or too few replicas answer.
        """
        impatient_s = trio.current_time() + PATIENCE_S
        while True:
            self._used_s = self._world.clock.monotonic_s()
            if self._has(need, limit):
                break
            async with self._lock:
                if self._has(need, limit):
                    break
                answer = await self._get(need)
            if answer is _Answer.TAKEN:
                return
            is_last = trio.current_time() >= impatient_s
            await self._refuse_if_full(whole)
            if is_last:
                raise UnavailableError(f"{self.scope.path}: {_RESERVED}")
            _WAITED.reached()
            await trio.sleep(_POLL_INTERVAL_S)
        self._free -= need
        self._taken += need

    async def _refuse_if_full(self, whole: Amount) -> None:
        """Raise QuotaExceededError only for what is stored, because clients do not retry it."""
        available = self._room
        if whole.size_bytes > available.size_bytes:
            available = (await self._usages.find(self.scope, with_refunds=True)).available
        if whole.fits(available):
            return
        # The usage includes running and interrupted writes, which may never take effect. Their
        # slices are still in the table, so counting again helps only if those make the difference.
        reserved = _sum((await self._tables.read(self.scope)).slices)
        if whole.fits(available + reserved):
            available = (await self._usages.find(self.scope, confirmed_only=True)).available
        if not whole.fits(available):
            raise QuotaExceededError(self.scope.path, self.scope.policy)

    def _has(self, need: Amount, limit: Amount) -> bool:
        is_valid = self._lasts(self._deadline_ms) and limit == self._limit
        return is_valid and need.fits(self._free)

    async def assure(self, whole: Amount) -> None:
        """Ensure that taken amounts stay valid for the time of the longest request; see `renew`."""
        if not self._lasts(self._deadline_ms):
            await self.renew(whole)

    def _lasts(self, time_ms: int) -> bool:
        return self._valid_until_ms - self._now_ms() > time_ms

    async def renew(self, whole: Amount = NOTHING) -> None:
        """Extend the lease, for a write of some size.

        Raises:
            QuotaExceededError: the lease expired, and others have filled the quota.
            UnavailableError: others have reserved its amount, or too few replicas answer.
        """
        async with self._lock:
            if await self._get(NOTHING, is_renewal=True) is not _Answer.TAKEN:
                await self._refuse_if_full(whole)
                raise UnavailableError(f"{self.scope.path}: {_RESERVED}")

    def return_unspent(self, amount: Amount) -> None:
        """Return what a write took but certainly did not store."""
        self._taken -= amount
        self._free += amount

    def book_spent(self, amount: Amount) -> None:
        """Book the amount of an acknowledged write, which the usage includes from now on."""
        self._taken -= amount
        self._spent += amount

    def book_unknown(self, amount: Amount) -> None:
        """Book the amount of a write of unknown outcome: the usage may include it, now or later."""
        self._unknown.append((self._now_ms() + 2 * self._deadline_ms, amount))

    # the slice table

    async def _get(self, need: Amount, *, is_renewal: bool = False) -> _Answer:
        """Get a slice. Try again if another process changed the table.

        Raises:
            UnavailableError: too few replicas answer, or too many processes compete.
        """
        for attempt in range(_ATTEMPTS_MAX):
            answer = await self._try_get(need, is_renewal)
            if answer is not _Answer.RACED:
                return answer
            await self._step_back(attempt)
        raise UnavailableError(f"{self.scope.path}: too many writers at once")

    async def _step_back(self, attempt: int) -> None:
        await trio.sleep(self._world.random.random() * min(0.001 * 2**attempt, _PAUSE_S_MAX))

    async def _try_get(self, need: Amount, is_renewal: bool) -> _Answer:
        settled = self._spent
        aged = await self._aged()
        table = await self._tables.read(self.scope)
        others = await self._of_others(table)
        usage = await self._usages.find(self.scope)  # last, to include the writes of dropped slices
        if usage.limit != self._limit:
            self._limit = usage.limit
            self._free = NOTHING  # it was granted under another limit
        kept = self._all() - settled - aged
        at_hand = need.at_most(self._free)
        missing = need - at_hand
        self._room = usage.available
        room = self._room - _sum(others) - kept
        granted = grant(room, missing, self._free - at_hand)
        if is_renewal and granted is None and self._holder in table.slices:
            granted = NOTHING
        if granted is None:
            return _Answer.NO_ROOM
        self._free -= at_hand
        self._taken += at_hand
        is_taken = False
        try:
            is_taken = await self._write(table, others, kept + granted)
        finally:
            if not is_taken:
                self.return_unspent(at_hand)
        if not is_taken:
            return _Answer.RACED
        self._taken += missing
        self._free += granted - missing
        self._forget(settled, aged)
        return _Answer.TAKEN

    async def _of_others(self, table: SliceTable) -> dict[str, Slice]:
        """Return the slices of other processes that still count.

        An expired slice counts until all replicas agree on the usage: its holder's last writes may
        be on a few of them only.
        """
        now_ms = self._now_ms()
        others = {who: one for who, one in table.slices.items() if who != self._holder}
        living = {who: one for who, one in others.items() if one.expires_ms > now_ms}
        if len(living) < len(others) and await self._usages.is_settled(self.scope):
            _EXPIRED.reached()
            return living
        return others

    async def _aged(self) -> Amount:
        """Return the amount of writes of unknown outcome that must have ended by now."""
        now_ms = self._now_ms()
        aged = NOTHING
        for until_ms, amount in self._unknown:
            if until_ms <= now_ms:
                aged += amount
        if aged != NOTHING and not await self._usages.is_settled(self.scope):
            return NOTHING
        return aged

    async def _write(self, table: SliceTable, others: Mapping[str, Slice], mine: Amount) -> bool:
        expires_ms = self._now_ms() + 2 * self._deadline_ms
        slices = dict(others)
        if mine != NOTHING:
            slices[self._holder] = Slice(mine, expires_ms)
        if not await self._tables.write(self.scope, table.version, slices):
            return False
        self._valid_until_ms = expires_ms if mine != NOTHING else 0
        return True

    def _forget(self, settled: Amount, aged: Amount) -> None:
        """Remove the amounts that the table does not include any more."""
        self._spent -= settled
        self._taken -= aged
        while aged != NOTHING:
            aged -= self._unknown.popleft()[1]

    async def give_back(self) -> None:
        """Give back what is not spent, and what the usage includes already.

        On cancel: it may have been given back.

        Raises:
            UnavailableError: too few replicas answer, or too many processes compete.
        """
        async with self._lock:
            self._free = NOTHING  # for good: even if this fails, the table may have dropped it
            self._used_s = self._world.clock.monotonic_s()
            for attempt in range(_ATTEMPTS_MAX):
                settled = self._spent
                aged = await self._aged()
                table = await self._tables.read(self.scope)
                kept = self._all() - settled - aged
                others = {who: one for who, one in table.slices.items() if who != self._holder}
                if await self._write(table, others, kept):
                    self._forget(settled, aged)
                    return
                await self._step_back(attempt)
        raise UnavailableError(f"{self.scope.path}: too many writers at once")


def _sum(slices: Mapping[str, Slice]) -> Amount:
    total = NOTHING
    for one in slices.values():
        total += one.amount
    return total
