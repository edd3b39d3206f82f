"""Sends groups of mutations to devices, and collects their votes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio

from atoll.branch import Branch
from atoll.waits import Waiting
from storage.model.mutation import Mutation, Outcome, Status
from storage.model.stragglers import Stragglers
from storage.proxy.agreement.backlog import Backlog
from storage.proxy.agreement.quorum import Tally, Verdict, strongest, together
from storage.replica.interface import Replica
from storage.writer.client import CommitResult, CommitUnknownError, DeviceUnavailableError, GiveUp

GRACE_S_MIN: Final = 0.02
GRACE_S_MAX: Final = 0.25
_WITHHELD = Branch("commit: it was withheld from a device with a backlog")


@dataclass(slots=True)
class Votes:
    """How the replicas answered a write.

    Attributes:
        verdict: over all majorities that were needed.
        answers: by device; a device that gave no answer in time is missing.
        unsent: devices that certainly took nothing.
        withheld: devices that were sent nothing because of their backlog.
        pending: devices whose answers are still to come; see `Voters.write_more`.
        on_late: receives those answers.
    """

    verdict: Verdict = Verdict.WAIT
    answers: dict[int, list[Outcome]] = field(default_factory=dict)
    unsent: set[int] = field(default_factory=set)
    withheld: tuple[int, ...] = ()
    pending: tuple[int, ...] = ()
    on_late: Callable[[int, CommitResult], None] | None = None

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

    def __init__(
        self, tallies: list[Tally], numbers: Iterable[int], stragglers: Stragglers
    ) -> None:
        self._tallies = tallies
        self._stragglers = stragglers
        self._began_s = trio.current_time()
        self._quorum_s = -1.0
        self._backlogs: dict[int, Backlog] = {}
        self.missing = set(numbers)
        self.votes = Votes(together(tallies))
        self.complete = trio.Event()
        self.scope = trio.CancelScope()
        if self.votes.verdict is not Verdict.WAIT:  # earlier votes settled it
            self._limit(self._began_s, GRACE_S_MAX)

    def add(self, number: int, result: CommitResult) -> None:
        """Count a device's result."""
        now_s = trio.current_time()
        if number in self._backlogs:
            self._add_late(number, result, now_s)
            return
        if number not in self.missing:
            return
        was_open, spent_s = self.votes.verdict is Verdict.WAIT, now_s - self._began_s
        _count(self.votes, self._tallies, number, result)
        self.missing.remove(number)
        if was_open:
            self._stragglers.record(number, spent_s, 0.0, now_s)
            if self.votes.verdict is Verdict.ENOUGH:
                self._quorum_s = spent_s
        else:
            self._record_lag(number, result, now_s)
        if not self.missing:
            self.complete.set()
        elif self.votes.verdict is not Verdict.WAIT:
            self._limit(now_s, min(max(spent_s, GRACE_S_MIN), GRACE_S_MAX))

    def _limit(self, now_s: float, grace_s: float) -> None:
        if self.votes.verdict is Verdict.HOPELESS:
            grace_s = GRACE_S_MAX  # only all answers tell the outcome of a write
        elif self._lacks_only_stragglers(now_s):
            self.complete.set()
            return
        self.scope.deadline = min(self.scope.deadline, now_s + grace_s)

    def _lacks_only_stragglers(self, now_s: float) -> bool:
        return all(
            number in self.votes.withheld or self._stragglers.is_straggler(number, now_s)
            for number in self.missing
        )

    def _record_lag(self, number: int, result: CommitResult, now_s: float) -> None:
        if self._quorum_s >= 0 and isinstance(result, list):
            lag_s = now_s - self._began_s - self._quorum_s
            self._stragglers.record(number, self._quorum_s, lag_s, now_s)

    def leave(self, number: int, group: Sequence[Mutation], backlog: Backlog) -> bool:
        """Move an unanswered commit to its device's backlog; return False if it does not fit."""
        if not backlog.add(self, group, trio.current_time()):
            return False
        self._backlogs[number] = backlog
        self._stragglers.writes += 1
        self.votes.pending = tuple(self._backlogs)
        return True

    def _add_late(self, number: int, result: CommitResult, now_s: float) -> None:
        self._record_lag(number, result, now_s)
        self._stragglers.writes -= 1
        self._backlogs.pop(number).remove(self)
        self.votes.pending = tuple(self._backlogs)
        if self.votes.on_late is not None:
            self.votes.on_late(number, result)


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


class Commits:
    """The commits of one process; `storage.proxy.agreement.voters.Voters` describes the methods."""

    def __init__(
        self, replicas: Mapping[int, Replica], deadline_s: float, stragglers: Stragglers
    ) -> None:
        self._replicas = replicas
        self._deadline_s = deadline_s
        self._stragglers = stragglers
        self._backlogs: dict[int, Backlog] = {}

    async def write(self, groups: Mapping[int, Sequence[Mutation]], tallies: list[Tally]) -> Votes:
        """Send each device its group."""
        with Waiting("commits") as wait:
            verdict = together(tallies) if len(groups) <= 1 else None
            if verdict is None or (groups and verdict is not Verdict.WAIT):
                votes = await self._collect(groups, _Collector(tallies, groups, self._stragglers))
            else:
                votes = Votes(verdict)
                for number, group in groups.items():  # a single group needs no timer
                    _count(votes, tallies, number, await self._commit(number, group))
            if votes.verdict is Verdict.ENOUGH and votes.answers:
                wait.place = f"device {list(votes.answers)[-1]} commits"  # the last to answer
        return votes

    async def write_more(
        self, earlier: Votes, late: list[int], groups: Mapping[int, Sequence[Mutation]], needed: int
    ) -> Votes:
        """Send each device its group, and also count pending answers to an earlier write."""
        numbers = [*groups, *late]
        collector = _Collector([Tally(numbers, needed)], numbers, self._stragglers)
        earlier.on_late = collector.add
        try:
            with Waiting("commits"):
                return await self._collect(groups, collector)
        finally:
            earlier.on_late = None

    def offer(self, number: int, group: Sequence[Mutation]) -> None:
        """Send a group without waiting."""
        if self._admits(number, group):
            collector = _Collector([], (number,), self._stragglers)
            give_up = self._start(number, group, collector)
            if give_up is not None and not collector.leave(number, group, self._backlog(number)):
                give_up()

    async def _collect(
        self, groups: Mapping[int, Sequence[Mutation]], collector: _Collector
    ) -> Votes:
        """Send all groups. Only those that must wait for a connection or a backlog get a task."""
        started: dict[int, GiveUp] = {}
        votes = collector.votes
        self._stragglers.writes += 1
        try:
            for number, group in groups.items():
                if not self._admits(number, group):
                    _WITHHELD.reached()
                    votes.withheld = (*votes.withheld, number)
                elif (give_up := self._start(number, group, collector)) is not None:
                    started[number] = give_up
            with collector.scope:
                if len(started) < len(groups):
                    async with trio.open_nursery() as nursery:
                        for number, group in groups.items():
                            if number not in started:
                                nursery.start_soon(self._vote, number, group, collector)
                        await collector.complete.wait()
                        nursery.cancel_scope.cancel()
                else:
                    await collector.complete.wait()
        finally:
            self._stragglers.writes -= 1
            for number in collector.missing:
                if number in started and not (
                    votes.verdict is Verdict.ENOUGH
                    and collector.leave(number, groups[number], self._backlog(number))
                ):
                    started[number]()
        votes.unsent.update(votes.withheld)
        return votes

    def _backlog(self, number: int) -> Backlog:
        if number not in self._backlogs:
            self._backlogs[number] = Backlog()
        return self._backlogs[number]

    def _admits(self, number: int, group: Sequence[Mutation]) -> bool:
        backlog = self._backlogs.get(number)
        if backlog is None:
            return True
        now_s = trio.current_time()
        return backlog.admits(group, now_s, self._stragglers.is_straggler(number, now_s))

    def _start(
        self, number: int, group: Sequence[Mutation], collector: _Collector
    ) -> GiveUp | None:
        replica = self._replicas.get(number)
        if replica is None:
            return None
        return replica.start_commit(group, self._deadline_s, partial(collector.add, number))

    async def _vote(self, number: int, group: Sequence[Mutation], collector: _Collector) -> None:
        votes = collector.votes
        if number in votes.withheld:
            await trio.sleep(GRACE_S_MAX)
            if votes.verdict is not Verdict.WAIT:
                return
            votes.withheld = tuple([other for other in votes.withheld if other != number])
        collector.add(number, await self._commit(number, group))

    async def _commit(self, number: int, group: Sequence[Mutation]) -> CommitResult:
        replica = self._replicas.get(number)
        if replica is None:
            return DeviceUnavailableError("it left the cluster")
        try:
            return await replica.commit(group, self._deadline_s)
        except (DeviceUnavailableError, CommitUnknownError) as error:
            return error.with_traceback(None)
