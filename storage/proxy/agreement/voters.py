"""Asks the replicas of a name: reads from a majority, writes to all, returns at quorum."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeVar

import trio

from storage.model.errors import UnavailableError
from storage.model.mutation import Mutation, Outcome, Status
from storage.proxy.agreement.quorum import Tally, Verdict, majority, strongest, together
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replica.reads import Read
from storage.writer.client import CommitResult, CommitUnknownError, DeviceUnavailableError, GiveUp

GRACE_S_MIN: Final = 0.02
GRACE_S_MAX: Final = 0.25
HEDGE_S: Final = 0.25
SHUN_S: Final = 5.0
"""A replica that was late is asked last for so long; by then a silent node counts as gone."""
T = TypeVar("T")


def _alike(answers: Mapping[int, T], are_alike: Callable[[Sequence[T]], bool] | None) -> bool:
    found = list(answers.values())
    return are_alike(found) if are_alike is not None else all(one == found[0] for one in found)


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
    """

    def __init__(self, replicas: Mapping[int, Replica], deadline_s: float) -> None:
        self.replicas = replicas
        self._deadline_s = deadline_s
        self._shunned_until: dict[int, float] = {}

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
        """Return the first of these devices that is on this node, if any."""
        for number in numbers:
            if self.replicas[number].is_local:
                return self.replicas[number]
        return None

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
    ) -> dict[int, T]:
        """Ask replicas and return the answers of a majority or more.

        Replicas on this node are asked first, because they cost nothing. Of the others, only as
        many are asked as a majority needs, unless the answers differ.

        Args:
            ask: sends the question to one replica.
            are_alike: tells whether answers agree; by default whether they are equal.
            everyone: whether to ask all in any case.
            needed: how many must answer; by default a majority.

        Raises:
            UnavailableError: fewer answered.
        """
        if len(numbers) == 1:
            return {numbers[0]: await self.read_only_one(numbers[0], ask)}
        needed = majority(len(numbers)) if needed is None else needed
        answers: dict[int, T] = {}
        others: list[int] = []
        for number in numbers:
            replica = self.replicas[number]
            if not replica.is_local:
                others.append(number)
                continue
            try:
                answers[number] = await ask(replica)
            except ReplicaFailedError:
                continue
        if everyone and others:
            await self._ask_some(others, ask, answers, math.inf)
        elif others:
            await self._ask_others(others, needed, ask, answers, are_alike)
        if len(answers) < needed:
            raise UnavailableError(f"{len(answers)} of {len(numbers)} replicas")
        return answers

    async def _ask_others(
        self,
        others: list[int],
        needed: int,
        ask: Callable[[Replica], Awaitable[T]],
        answers: dict[int, T],
        are_alike: Callable[[Sequence[T]], bool] | None,
    ) -> None:
        """Ask as many other nodes as are needed, or all of them if their answers differ."""
        if len(others) > needed - len(answers):
            others.sort(key=self._turn)
        late: list[int] = []
        while others and len(answers) < needed:
            missing = needed - len(answers)
            some, others = others[:missing], others[missing:]
            late += await self._ask_some(some, ask, answers, HEDGE_S)
        for number in late:
            self._shunned_until[number] = trio.current_time() + SHUN_S
        rest = others
        if len(answers) < needed:
            rest = late
        elif not others or _alike(answers, are_alike):
            return
        await self._ask_some(rest, ask, answers, math.inf)

    async def read_each(
        self, ask: Callable[[Replica], Awaitable[T]], numbers: Collection[int] | None = None
    ) -> dict[int, T]:
        """Ask devices, by default all of the cluster; return the answers of those that reply."""
        answers: dict[int, T] = {}
        others: list[int] = []
        for number in list(self.replicas if numbers is None else numbers):
            if self.replicas[number].is_local:
                await self._ask_some([number], ask, answers, math.inf)
            else:
                others.append(number)
        if others:
            await self._ask_some(others, ask, answers, math.inf)
        return answers

    def _turn(self, number: int) -> tuple[bool, bool, bool]:
        """Return a sort key: prompt replicas first, then those with a message to be sent anyway.

        One more question in a message costs little; a message of its own wakes two processes.
        """
        replica = self.replicas[number]
        until = self._shunned_until.get(number)
        is_late = until is not None and until > trio.current_time()
        return not replica.is_reachable, is_late, not replica.has_mail

    async def _ask_some(
        self,
        numbers: Sequence[int],
        ask: Callable[[Replica], Awaitable[T]],
        answers: dict[int, T],
        patience_s: float,
    ) -> list[int]:
        """Ask replicas on other nodes, all at once; return those that took too long."""

        async def ask_one(number: int) -> None:
            try:
                answers[number] = await ask(self.replicas[number])
            except ReplicaFailedError:
                failed.append(number)

        if not numbers:
            return []
        failed: list[int] = []
        *others, last = numbers
        if not others:  # avoids the cost of a nursery
            with trio.move_on_after(patience_s):
                await ask_one(last)
        else:
            async with trio.open_nursery() as nursery:
                nursery.cancel_scope.deadline = trio.current_time() + patience_s
                for number in others:
                    nursery.start_soon(ask_one, number)
                await ask_one(last)  # avoids the cost of one more task
        return [one for one in numbers if one not in answers and one not in failed]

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
