"""Finds the ranges whose sums prove that all fragments are in place, without reading entries."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress

import trio

from storage.device.comparison import leading_bytes
from storage.device.ledger import RangeState, States
from storage.model.object import POLICY_SIZE_BYTES, fragment_digest
from storage.model.sums import DIGEST_SIZE_BYTES, range_numbers, ring_key
from storage.placement.voters import Placement
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError


class Balance:
    """The sums of one policy during one sweep; each device is asked at most once.

    Attributes:
        ranges: all ranges of the policy's ring; its subranges if it was split.
    """

    def __init__(self, placement: Placement, replicas: Mapping[int, Replica], policy: int) -> None:
        self._placement = placement
        self._replicas = replicas
        self._policy = policy
        size = placement.sizes()[ring_key(policy)]
        self.ranges = range_numbers(1 << size.power)
        self._request = reads.SUBRANGE_STATES if size.is_split else reads.RANGE_STATES
        self._states: dict[int, dict[int, RangeState]] = {}
        self._locks: dict[int, trio.Lock] = defaultdict(trio.Lock)

    def range_of(self, key: bytes) -> int:
        """Return the range of a record's key."""
        return self.ranges[int.from_bytes(key[POLICY_SIZE_BYTES:][:2]) * len(self.ranges) >> 16]

    def first_key(self, number: int) -> bytes:
        """Return where a range starts; empty for the end of the last one."""
        return ring_key(self._policy) + leading_bytes(number) if number in self.ranges else b""

    def gaps(self, ranges: Collection[int]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the spans of keys outside of some ranges."""
        start = self.ranges.start
        for stop in (*sorted(ranges), self.ranges.stop):
            if start < stop:
                yield self.first_key(start), self.first_key(stop)
            start = stop + 1

    async def read_states(self, replica: Replica) -> States:
        """Return a device's current sums; raises ReplicaFailedError."""
        return await replica.read(self._request, ring_key(self._policy), b"")

    async def is_balanced(self, device: int, state: RangeState) -> bool:
        """Tell whether a device's range lacks no fragment anywhere, and has no stray one."""
        name_hash = leading_bytes(state.number)
        owners = self._placement.fragments(self._policy, name_hash)
        voter = self._placement.object(self._policy, name_hash)[0]
        coded = (await self._state(voter, state.number)).coded
        if not coded or state.coded not in (b"", coded) or device not in owners:
            return False
        digest, entries = int.from_bytes(coded[:DIGEST_SIZE_BYTES]), coded[DIGEST_SIZE_BYTES:]
        for number, owner in enumerate(owners):
            expected = fragment_digest(digest, number).to_bytes(DIGEST_SIZE_BYTES) + entries
            if (await self._state(owner, state.number)).held != expected:
                return False
        return True

    async def _state(self, device: int, number: int) -> RangeState:
        if device not in self._states:
            async with self._locks[device]:
                if device not in self._states:
                    self._states[device] = await self._read(device)
        return self._states[device].get(number) or RangeState(number)

    async def _read(self, device: int) -> dict[int, RangeState]:
        """Return the states of a device's ranges; none if it does not answer."""
        if (replica := self._replicas.get(device)) is not None:
            with suppress(ReplicaFailedError):
                answer = await self.read_states(replica)
                return {state.number: state for state in answer.states}
        return {}
