"""Asks the replicas of a name: reads from a majority, writes to all, returns at quorum."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeVar

import trio

from storage.model.errors import UnavailableError
from storage.model.latency import Meter
from storage.model.mutation import Mutation, Outcome, Status
from storage.proxy.agreement.hedging import HedgedRead
from storage.proxy.agreement.quorum import Tally, Verdict, majority, strongest, together
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.latencies import Latencies
from storage.replica.local import LocalReplica
from storage.replica.reads import Read
from storage.writer.client import CommitResult, CommitUnknownError, DeviceUnavailableError, GiveUp

GRACE_S_MIN: Final = 0.02
GRACE_S_MAX: Final = 0.25
OPTIONAL_S_MAX: Final = 0.25
"""How long a read that skips slow replicas waits for answers that it does not need."""
T = TypeVar("T")


def _differ(answers: Mapping[int, T], are_alike: Callable[[Sequence[T]], bool] | None) -> bool:
    found = list(answers.values())
    return any(one != found[0] for one in found) if are_alike is None else not are_alike(found)


def _is_immediate(replica: Replica) -> bool:
    """Tell whether a replica answers without waiting for a disk or the network."""
    return not replica.is_cold if isinstance(replica, LocalReplica) else replica.is_local


@dataclass(slots=True)
class Votes:
    """How the replicas answered a write.

    Attributes:
        verdict: over all majorities that were needed.
        answers: by device; a device that gave no answer in time is missing.
        unsent: devices that certainly took nothing.
    """

    verdict: Verdict = Verdict.WAIT
    answers: dict[int, list[Outcome]] = field(default_factory=dict)
    unsent: set[int] = field(default_factory=set)

    @property
    def refusal(self) -> Status | None:
        """The refusal that explains a failure best."""
        return strongest(one.status for outcomes in self.answers.values() for one in outcomes)

    def accepted_by(self) -> list[int]:
        """Return the devices that applied their group."""
        return [
            number
            for number, outcomes in self.answers.items()
            if all(one.status == Status.ACCEPTED for one in outcomes)
        ]

    def refused_by(self, status: Status) -> list[int]:
        """Return the devices that gave this refusal."""
        return [
            number
            for number, outcomes in self.answers.items()
            if any(one.status == status for one in outcomes)
        ]

    def newest_detail(self) -> bytes:
        """Return the greatest timestamp in the answers: a device has something this new."""
        return max(
            (one.detail for outcomes in self.answers.values() for one in outcomes),
            default=b"",
        )

    def taken_by(self, asked: Iterable[int]) -> list[int]:
        """Return the devices that took the write or may have, out of those that were asked."""
        took = {*self.accepted_by(), *self.refused_by(Status.REPLACED)}
        refused = self.unsent | (self.answers.keys() - took)
        return [number for number in asked if number not in refused]

    def is_surely_nowhere(self, asked: Iterable[int]) -> bool:
        """Tell whether every device that was asked refused the write or was never reached."""
        return not self.taken_by(asked)


class _Collector:
    """Collects the votes on one write, and limits the wait once the verdict is known."""

    def __init__(self, tallies: list[Tally], count: int) -> None:
        self._tallies = tallies
        self._missing = count
        self._began = trio.current_time()
        self.votes = Votes(together(tallies))
        self.complete = trio.Event()
        self.scope = trio.CancelScope()
        if self.votes.verdict is not Verdict.WAIT:  # earlier votes settled it
            self.scope.deadline = self._began + GRACE_S_MAX

    def add(self, number: int, result: CommitResult) -> None:
        """Count a device's result."""
        _count(self.votes, self._tallies, number, result)
        self._missing -= 1
        if not self._missing:
            self.complete.set()
        elif self.votes.verdict is not Verdict.WAIT:
            now = trio.current_time()
            grace_s = min(max(now - self._began, GRACE_S_MIN), GRACE_S_MAX)
            if self.votes.verdict is Verdict.HOPELESS:
                grace_s = GRACE_S_MAX  # only all answers tell the outcome of a write
            self.scope.deadline = min(self.scope.deadline, now + grace_s)


def _count(votes: Votes, tallies: list[Tally], number: int, result: CommitResult) -> None:
    """Add a result to the votes. One with an unknown outcome is neither an answer nor unsent."""
    is_accepted = False
    if isinstance(result, list):
        votes.answers[number] = result
        is_accepted = all(one.status == Status.ACCEPTED for one in result)
    elif isinstance(result, DeviceUnavailableError):
        votes.unsent.add(number)
    for tally in tallies:
        tally.count(number, is_accepted)
    votes.verdict = together(tallies)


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
        self._deadline_s = deadline_s
        self.latencies = Latencies(replicas, {} if links is None else links)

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

    def worth_repairing(self, lagging: list[int], numbers: Sequence[int]) -> list[int]:
        """Return the lagging voters for whose repair a reader may wait; the keeper has the rest."""
        if not lagging:
            return lagging
        prompt = self.latencies.commits.without_slow(numbers, majority(len(numbers)))
        return [number for number in lagging if number in prompt]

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
                    with trio.move_on_after(OPTIONAL_S_MAX):
                        await read.ask_all([n for n in read.unanswered(others) if n in prompt])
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
        self, ask: Callable[[Replica], Awaitable[T]], numbers: Collection[int] | None = None
    ) -> dict[int, T]:
        """Ask devices, by default all of the cluster; return the answers of those that reply."""
        answers: dict[int, T] = {}
        asked = list(self.replicas if numbers is None else numbers)
        others = await self._ask_immediate(asked, ask, answers)
        await HedgedRead(self.replicas, self.latencies.index, ask, answers).ask_all(others)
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
        misses the write.

        Args:
            groups: by device.
            needed: sets of voters, of each of which a majority must accept; or fresh tallies.

        On cancel: the outcome is unknown.
        """
        tallies = [one if isinstance(one, Tally) else Tally(one) for one in needed]
        if len(groups) > 1 or (groups and together(tallies) is not Verdict.WAIT):
            return await self._collect(groups, _Collector(tallies, len(groups)))
        votes = Votes(together(tallies))
        for number, group in groups.items():  # a single group needs no timer
            _count(votes, tallies, number, await self._commit(number, group))
        return votes

    async def _collect(
        self, groups: Mapping[int, Sequence[Mutation]], collector: _Collector
    ) -> Votes:
        """Send all groups. Only those that must wait for a connection get a task."""
        started: list[GiveUp] = []
        waiting: list[int] = []
        try:
            for number, group in groups.items():
                replica = self.replicas.get(number)
                give_up: GiveUp | None = None
                if replica is not None:
                    on_result = partial(collector.add, number)
                    give_up = replica.start_commit(group, self._deadline_s, on_result)
                if give_up is None:
                    waiting.append(number)
                else:
                    started.append(give_up)
            with collector.scope:
                if waiting:
                    async with trio.open_nursery() as nursery:
                        for number in waiting:
                            nursery.start_soon(self._vote, number, groups[number], collector)
                await collector.complete.wait()
        finally:
            if not collector.complete.is_set():
                for stop in started:
                    stop()
        return collector.votes

    async def _vote(self, number: int, group: Sequence[Mutation], collector: _Collector) -> None:
        collector.add(number, await self._commit(number, group))

    async def _commit(self, number: int, group: Sequence[Mutation]) -> CommitResult:
        replica = self.replicas.get(number)
        if replica is None:
            return DeviceUnavailableError("it left the cluster")
        try:
            return await replica.commit(group, self._deadline_s)
        except (DeviceUnavailableError, CommitUnknownError) as error:
            return error.with_traceback(None)
