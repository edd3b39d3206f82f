"""Sends one read to the fastest replicas, and to all the others once one of those is late.

A late request is cancelled, and repeated beside the others. Keeping it in flight would take a task
for each request, which every read would pay for although few are late.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, Generic, TypeVar

import trio

from atoll.branch import Branch
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.latencies import DeviceLatencies

T = TypeVar("T")
_HEDGED: Final = Branch("read: a replica was late, and the others were asked")


class HedgedRead(Generic[T]):
    """One read of several replicas.

    Args:
        ask: sends the request to one replica; it may be cancelled and repeated.
        answers: those that are known already, by device; further ones are added.
    """

    def __init__(
        self,
        replicas: Mapping[int, Replica],
        latencies: DeviceLatencies,
        ask: Callable[[Replica], Awaitable[T]],
        answers: dict[int, T],
    ) -> None:
        self._replicas = replicas
        self._latencies = latencies
        self._ask = ask
        self._answers = answers
        self._failed: list[int] = []

    def unanswered(self, numbers: Sequence[int]) -> list[int]:
        """Return the devices that have neither answered nor failed."""
        return [one for one in numbers if one not in self._answers and one not in self._failed]

    async def ask_fastest(self, numbers: Sequence[int], needed: int) -> None:
        """Ask devices until there are enough answers, or all the others have failed."""
        rest = self._latencies.fastest_first(numbers)
        while rest and len(self._answers) < needed:
            missing = needed - len(self._answers)
            some, rest = rest[:missing], rest[missing:]
            spare = rest[0] if rest else None
            if len(some) == 1:  # avoids the cost of a nursery
                await self._ask_one(some[0], spare)
            else:
                await self.ask_all(some, spare)
            if len(self._answers) < needed and (late := self.unanswered(some)):
                _HEDGED.reached()
                await self._race(rest + late, needed)
                return

    async def ask_all(self, numbers: Sequence[int], spare: int | None = None) -> None:
        """Ask devices at once. Without a spare, wait until each has answered or failed."""
        if numbers:
            async with trio.open_nursery() as nursery:
                for number in numbers[1:]:
                    nursery.start_soon(self._ask_one, number, spare)
                await self._ask_one(numbers[0], spare)  # avoids the cost of one more task

    async def ask_within(self, numbers: Sequence[int], limit_s: float) -> None:
        """Ask devices at once. Those that miss the limit count as late for later reads."""
        began_s = trio.current_time()
        with trio.move_on_after(limit_s):
            await self.ask_all(numbers)
        for number in self.unanswered(numbers):
            self._latencies.meter(number).record_late(began_s, trio.current_time())

    async def _race(self, numbers: list[int], needed: int) -> None:
        async with trio.open_nursery() as nursery:
            for number in numbers:
                nursery.start_soon(self._compete, number, needed, nursery.cancel_scope)

    async def _compete(self, number: int, needed: int, race: trio.CancelScope) -> None:
        await self._ask_one(number, None)
        if len(self._answers) >= needed:
            race.cancel()

    async def _ask_one(self, number: int, spare: int | None) -> None:
        replica = self._replicas.get(number)
        if replica is None:  # it left the cluster
            self._failed.append(number)
            return
        try:
            with self._latencies.timed(number, spare):
                self._answers[number] = await self._ask(replica)
        except ReplicaFailedError:
            self._failed.append(number)
