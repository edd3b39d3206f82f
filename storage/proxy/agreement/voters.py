"""Asks the replicas of a name: reads from a majority, writes to all, returns at quorum."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final, TypeVar

from storage.model.errors import UnavailableError
from storage.model.latency import Meter
from storage.model.mutation import Mutation
from storage.proxy.agreement.commits import Commits, Votes
from storage.proxy.agreement.hedging import HedgedRead
from storage.proxy.agreement.quorum import Tally, majority
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.latencies import Latencies
from storage.replica.local import LocalReplica
from storage.replica.reads import Read

OPTIONAL_S_MAX: Final = 0.25
"""How long a read that skips slow replicas waits for answers that it does not need."""
T = TypeVar("T")


def _differ(answers: Mapping[int, T], are_alike: Callable[[Sequence[T]], bool] | None) -> bool:
    found = list(answers.values())
    return any(one != found[0] for one in found) if are_alike is None else not are_alike(found)


def _is_immediate(replica: Replica) -> bool:
    """Tell whether a replica answers without waiting for a disk or the network."""
    return not replica.is_cold if isinstance(replica, LocalReplica) else replica.is_local


class Voters:
    """The devices of a cluster, by their numbers in the rings.

    Args:
        replicas: all there are.
        deadline_s: for a device's answer to a write.
        links: see `Latencies`.
    """

    def __init__(
        self,
        replicas: Mapping[int, Replica],
        deadline_s: float,
        links: Mapping[int, Meter] | None = None,
    ) -> None:
        self.replicas = replicas
        self.latencies = Latencies(replicas, {} if links is None else links)
        self._commits = Commits(replicas, deadline_s, self.latencies.commits)

    async def look_up(self, number: int, what: Read[T, bytes], key: bytes) -> T:
        """Do what `read_only_one` does for a read by key; every request makes some of these."""
        replica = self.replicas[number]
        try:
            if isinstance(replica, LocalReplica) and replica.is_prompt(what):
                return replica.look_up(what, key)
            return await replica.read(what, key)
        except ReplicaFailedError as error:
            raise UnavailableError(str(error)) from error

    def first_local(self, numbers: Sequence[int]) -> Replica | None:
        """Return the first of these devices that is on this node and not slow, if any."""
        for number in numbers:
            replica = self.replicas[number]
            if replica.is_local and not self.is_slow(number, numbers):
                return replica
        return None

    def is_slow(self, number: int, numbers: Sequence[int]) -> bool:
        """Tell whether a voter answers reads much later than a majority does."""
        if _is_immediate(self.replicas[number]):
            return False
        return number not in self.latencies.index.without_slow(numbers, majority(len(numbers)))

    def has_slow(self, numbers: Sequence[int]) -> bool:
        """Tell whether any of these voters `is_slow`."""
        return any(self.is_slow(number, numbers) for number in numbers)

    def prompt_listers(self, numbers: Sequence[int], needed: int) -> list[Replica]:
        """Return at least `needed` of these replicas, without those whose listings are slow."""
        prompt = self.latencies.listings.without_slow(numbers, needed)
        replicas = [self.replicas[number] for number in numbers]
        return [one for one in replicas if one.number in prompt or _is_immediate(one)]

    def worth_repairing(self, lagging: list[int], numbers: Sequence[int]) -> list[int]:
        """Return the lagging voters for whose repair a reader may wait; the keeper has the rest."""
        if not lagging:
            return lagging
        prompt = self.latencies.index.without_slow(numbers, majority(len(numbers)))
        commits = self.latencies.commits
        return [one for one in lagging if one in prompt and not commits.was_straggler(one)]

    async def read_only_one(self, number: int, ask: Callable[[Replica], Awaitable[T]]) -> T:
        """Ask the only replica of a name.

        Raises:
            UnavailableError: it cannot answer.
        """
        try:
            return await ask(self.replicas[number])
        except ReplicaFailedError as error:
            raise UnavailableError(str(error)) from error

    async def read(
        self,
        numbers: Sequence[int],
        ask: Callable[[Replica], Awaitable[T]],
        are_alike: Callable[[Sequence[T]], bool] | None = None,
        *,
        everyone: bool = False,
        needed: int | None = None,
        skips_slow: bool = False,
    ) -> dict[int, T]:
        """Ask replicas and return the answers of a majority or more.

        Replicas in this node's page cache are asked first, because they cost nothing. Of the
        others, only the fastest that a majority needs are asked, unless the answers differ.

        Args:
            ask: sends the request to one replica; it may be cancelled and repeated.
            are_alike: tells whether answers agree; by default whether they are equal.
            everyone: whether to ask all in any case.
            needed: how many must answer; by default a majority.
            skips_slow: whether slow replicas count as down, once enough others have answered.

        Raises:
            UnavailableError: fewer answered.
        """
        if len(numbers) == 1:
            return {numbers[0]: await self.read_only_one(numbers[0], ask)}
        needed = majority(len(numbers)) if needed is None else needed
        answers: dict[int, T] = {}
        if others := await self._ask_immediate(numbers, ask, answers):
            read = HedgedRead(self.replicas, self.latencies.index, ask, answers)
            if skips_slow or not everyone:
                await read.ask_fastest(others, needed)
            if everyone or (needed <= len(answers) < len(numbers) and _differ(answers, are_alike)):
                if skips_slow:
                    prompt = self.latencies.index.without_slow(numbers, needed)
                    await read.ask_within(
                        [n for n in read.unanswered(others) if n in prompt], OPTIONAL_S_MAX
                    )
                else:
                    await read.ask_all(read.unanswered(others))
        if len(answers) < needed:
            raise UnavailableError(f"{len(answers)} of {len(numbers)} replicas")
        return answers

    async def read_listing(
        self, numbers: Sequence[int], ask: Callable[[Replica], Awaitable[T]]
    ) -> list[T]:
        """Ask the fastest of replicas that have the same rows; return no answer if all fail."""
        answers: dict[int, T] = {}
        for number in numbers:
            if not await self._ask_immediate((number,), ask, answers) and answers:
                return [answers[number]]
        read = HedgedRead(self.replicas, self.latencies.listings, ask, answers)
        await read.ask_fastest(numbers, 1)
        return list(answers.values())

    async def read_each(
        self,
        ask: Callable[[Replica], Awaitable[T]],
        numbers: Collection[int] | None = None,
        are_enough: Callable[[Mapping[int, T]], bool] | None = None,
    ) -> dict[int, T]:
        """Ask devices, by default all of the cluster; return the answers of those that reply.

        Args:
            are_enough: tells whether some answers suffice, so that slow devices can be skipped.
        """
        answers: dict[int, T] = {}
        asked = list(self.replicas if numbers is None else numbers)
        others = await self._ask_immediate(asked, ask, answers)
        read = HedgedRead(self.replicas, self.latencies.index, ask, answers)
        if others and are_enough is not None and len(asked) > majority(len(asked)):
            prompt = self.latencies.index.without_slow(asked, majority(len(asked)))
            limit_s = OPTIONAL_S_MAX + self.latencies.index.longest_round_trip_s(prompt)
            await read.ask_within([n for n in others if n in prompt], limit_s)
            if read.unanswered(others) and are_enough(answers):
                return answers
        await read.ask_all(read.unanswered(others))
        return answers

    async def _ask_immediate(
        self, numbers: Sequence[int], ask: Callable[[Replica], Awaitable[T]], answers: dict[int, T]
    ) -> list[int]:
        """Add the answers that need no waiting; return the other devices."""
        others: list[int] = []
        for number in numbers:
            replica = self.replicas[number]
            if not _is_immediate(replica):
                others.append(number)
                continue
            try:
                answers[number] = await ask(replica)
            except ReplicaFailedError:
                continue
        return others

    async def write(
        self, groups: Mapping[int, Sequence[Mutation]], *needed: Sequence[int] | Tally
    ) -> Votes:
        """Send each device its group; return soon after the verdict is known.

        The remaining devices get as much time again as the verdict took, so that no healthy device
        misses the write. Stragglers get none, and a device with a long backlog gets its group only
        if the verdict depends on it.

        Args:
            groups: by device.
            needed: sets of voters, of each of which a majority must accept; or fresh tallies.

        On cancel: the outcome is unknown.
        """
        tallies = [one if isinstance(one, Tally) else Tally(one) for one in needed]
        return await self._commits.write(groups, tallies)

    async def write_more(
        self,
        earlier: Votes,
        voters: Collection[int],
        groups: Mapping[int, Sequence[Mutation]],
        needed: int,
    ) -> Votes:
        """Continue a write on other devices, until `needed` more of the voters have accepted it.

        Late answers to the earlier part count too, so the fastest devices of both parts decide.
        """
        late = [number for number in earlier.pending if number in voters]
        if needed <= 0 or not late:
            return await self.write(groups, Tally(groups, needed))
        return await self._commits.write_more(earlier, late, groups, needed)

    def offer(self, number: int, group: Sequence[Mutation]) -> None:
        """Send a group that nobody waits for, unless the device is away or has a long backlog."""
        self._commits.offer(number, group)
