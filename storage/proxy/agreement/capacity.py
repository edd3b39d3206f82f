"""Refuses a write before it is sent, if full devices would keep it from a majority.

Otherwise the other devices would store it, and a later reader could complete a write whose client
got an error. Devices are asked with a *probe*: a mutation that changes nothing, and that a full
device refuses like the write itself.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from typing import Final, TypeVar

import trio

from atoll.together import together
from storage.model.errors import StoreFullError
from storage.model.mutation import AmendObject, Mutation, Status
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES, tombstone
from storage.model.timestamp import ZERO
from storage.proxy.agreement.commits import GRACE_S_MAX
from storage.proxy.agreement.quorum import majority
from storage.proxy.agreement.voters import Voters

T = TypeVar("T")
NEW_DATA: Final = AmendObject(
    0, bytes(PREFIX_SIZE_BYTES - POLICY_SIZE_BYTES), tombstone("", "", "", b"", ZERO), ZERO
)
"""The probe for anything new: a change of an object that does not exist."""


class Capacity:
    """Checks that voters have space.

    Attributes:
        full: the devices that were full when this object last heard of them.
    """

    def __init__(self, voters: Voters) -> None:
        self._voters = voters
        self.full: set[int] = set()

    async def require(self, numbers: Sequence[int]) -> None:
        """Probe all voters, for a rare write; raise StoreFullError if too few have space."""
        await self._probe(self._reachable(numbers), len(numbers), NEW_DATA)

    async def probe_during(self, numbers: Sequence[int], step: Callable[[], Awaitable[T]]) -> T:
        """Return the result of a step, and update `full` in the same round trip."""
        if len(numbers) == 1:
            return await step()
        async with together() as nursery:
            nursery.start_soon(self._refresh, numbers)
            return await step()

    async def _refresh(self, numbers: Sequence[int]) -> None:
        with suppress(StoreFullError):  # the write may be one that full devices accept
            await self.require(numbers)

    async def recheck(
        self, numbers: Collection[int], voter_count: int, probe: Mutation = NEW_DATA
    ) -> None:
        """Do `require` for a write to some voters, but only if too many were full."""
        if not self.has_majority(numbers, voter_count):
            await self._probe(self._reachable(numbers), voter_count, probe)

    def has_majority(self, numbers: Collection[int], voter_count: int) -> bool:
        """Return whether enough of some voters are reachable and not known to be full."""
        return len(self._reachable(numbers) - self.full) >= majority(voter_count)

    def _reachable(self, numbers: Collection[int]) -> set[int]:
        replicas = self._voters.replicas
        return {one for one in numbers if one in replicas and replicas[one].is_reachable}

    async def _probe(self, numbers: set[int], voter_count: int, probe: Mutation) -> None:
        if voter_count == 1 or len(numbers) < majority(voter_count):
            return  # the write itself finds the right error
        needed, free, full, unsent = majority(voter_count), set[int](), set[int](), set[int]()

        async def probe_one(number: int, scope: trio.CancelScope) -> None:
            votes = await self._voters.write({number: [probe]}, [number])
            (full if votes.refusal is Status.FULL else free).update(votes.answers)
            unsent.update(votes.unsent)
            if len(free) >= needed:
                scope.cancel()
            elif len(free | full) >= needed:
                scope.deadline = min(scope.deadline, trio.current_time() + GRACE_S_MAX)

        # One write to all would count each answer as a refusal, and so wait for a slow voter.
        async with together() as nursery:
            for number in sorted(numbers):
                nursery.start_soon(probe_one, number, nursery.cancel_scope)
        self.full = (self.full - free) | full
        if full and len(numbers - full - unsent) < needed:
            raise StoreFullError("the devices are full")
