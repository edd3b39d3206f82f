"""Refuses a write before it is sent, if full devices would keep it from a majority.

Otherwise the other devices would store it, and a later reader could complete a write whose client
got an error. Devices are asked with a *probe*: a mutation that changes nothing, and that a full
device refuses like the write itself.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from storage.model.errors import StoreFullError
from storage.model.mutation import AmendObject, Mutation, Status
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES, tombstone
from storage.model.timestamp import ZERO
from storage.proxy.agreement.quorum import Tally, majority
from storage.proxy.agreement.voters import Voters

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

    async def require(self, numbers: Sequence[int], probe: Mutation = NEW_DATA) -> None:
        """Probe all voters, for a rare write; raise StoreFullError if too few have space."""
        await self._probe(self._reachable(numbers), len(numbers), probe)

    async def recheck(self, numbers: Collection[int], voter_count: int) -> None:
        """Do the same for a frequent write to some voters, but only if too many were full."""
        reachable = self._reachable(numbers)
        if len(reachable - self.full) < majority(voter_count):
            await self._probe(reachable, voter_count, NEW_DATA)

    def _reachable(self, numbers: Collection[int]) -> set[int]:
        replicas = self._voters.replicas
        return {one for one in numbers if one in replicas and replicas[one].is_reachable}

    async def _probe(self, numbers: set[int], voter_count: int, probe: Mutation) -> None:
        if voter_count == 1 or len(numbers) < majority(voter_count):
            return  # the write itself finds the right error
        votes = await self._voters.write({one: [probe] for one in sorted(numbers)}, Tally(numbers))
        full = set(votes.refused_by(Status.FULL))
        self.full = (self.full - votes.answers.keys()) | full
        if full and len(numbers - full - votes.unsent) < majority(voter_count):
            raise StoreFullError("the devices are full")
