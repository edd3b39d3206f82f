"""Writes a record until it is known whether the write counts.

With several replicas, a write that depends on the present state takes a round of agreement
(`storage.proxy.agreement.ballots`). So does every write to a container that is moving to another
storage policy (`storage.proxy.policy_moves`). A plain write needs no round, unless some replicas
may have taken it and no majority confirmed it. Then a round finds out what became of it before it
is sent again. So a write never gets a second timestamp while its first one may still count. And a
client that is told that its write failed can rely on that.
"""

from __future__ import annotations

from typing import cast

import trio

from atoll.branch import Branch
from storage.model.errors import (
    ContainerMissingError,
    OutcomeUnknownError,
    StoreFullError,
    UnavailableError,
)
from storage.model.event import has_listeners
from storage.model.lineage import Fate, fate_of, lineage_after, reissued
from storage.model.mutation import Authority, Mutation, OweEvent, PutObject, WithdrawEvent
from storage.model.object import LINEAGE, Location, ObjectRecord, Where, buried, tombstone
from storage.model.timestamp import ZERO, Timestamp
from storage.model.versions import Sight
from storage.proxy.agreement.ballots import Ballot, Ballots, OutvotedError
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.quorum import Tally, Verdict, majority
from storage.proxy.registers.copies import Copies
from storage.proxy.registers.registers import Registers
from storage.proxy.registers.writes import LostRaceError, Target, UnsettledError, Writes

_UNSETTLED = Branch("object: a round told what became of a write that some may have taken")
_COUNTED = Branch("object: a write counted, though its answers did not say so")
_FENCED = Branch("object: a write that came to nothing was kept from coming back")


class Attempts:
    """The attempts of one write. Its writer loops while it `need_another`, and notes each failure.

    Args:
        is_judged: whether the write depends on the present state.

    Attributes:
        has_rounds: false if one replica decides alone. Otherwise a writer should first see without
            a round whether it must fail anyway, so that it disturbs no other rounds.
    """

    def __init__(self, agreement: Agreement, target: Target, *, is_judged: bool) -> None:
        self._agreement = agreement
        self._target = target
        self._is_judged = is_judged
        self.has_rounds = len(target.name.voters) > 1 or target.container.is_moving
        self.failure: Exception | None = None
        self._unsettled: UnsettledError | None = None
        self._failures = 0
        self._began = trio.current_time() if self.has_rounds else 0.0

    @property
    def counted(self) -> ObjectRecord:
        """The record of the attempt that counted although it seemed to fail."""
        return cast(UnsettledError, self._unsettled).record

    async def ballot(self) -> Ballot | None:
        """Begin a round, if this attempt needs one."""
        target = self._target
        if self.has_rounds and (
            self._is_judged or target.container.is_moving or self._unsettled is not None
        ):
            return await self._agreement.ballots.prepare(target.name.prefix, target.name.voters)
        return None

    async def need_another(self) -> bool:
        """Tell whether to send the write; if not, it has `counted`. On cancel: nobody knows.

        Raises:
            OutcomeUnknownError: no majority can tell whether the write counts.
            UnavailableError: the write has no effect: too few replicas answer, or too many writers
                compete.
            Exception: the failure itself, if it ends the write without effect.
        """
        while self.failure is not None:
            failure, self.failure = self.failure, None
            if await self._has_counted(failure):
                return False
            await self._pause()
            if self._unsettled is not None:  # a reader may have finished it meanwhile
                try:
                    fate = await self._agreement.recall(
                        self._target, self._unsettled, is_judged=self._is_judged
                    )
                    return fate is not Fate.DONE
                except Exception as error:
                    self.failure = error
        return True

    async def _has_counted(self, failure: Exception) -> bool:
        """Tell whether an attempt was refused because an earlier one counted; raise if all ends."""
        sent = self._unsettled
        if isinstance(failure, UnsettledError):
            if not self.has_rounds:
                raise OutcomeUnknownError(str(failure)) from failure
            _UNSETTLED.reached()
            if sent is not None:
                failure.timestamps.update(sent.timestamps)
            elif await self._agreement.cancel(self._target, failure):
                raise StoreFullError("the devices are full") from failure
            self._unsettled = failure
            return False
        if isinstance(failure, (LostRaceError, OutvotedError)):
            return False
        if sent is None:
            raise failure
        if isinstance(failure, (UnavailableError, StoreFullError, ContainerMissingError)):
            raise OutcomeUnknownError(str(sent)) from failure
        if isinstance(failure, OutcomeUnknownError):
            raise failure
        fate = await self._agreement.conclude(self._target, sent, is_judged=self._is_judged)
        if fate is Fate.LOST:
            raise failure
        return fate is Fate.DONE

    async def _pause(self) -> None:
        """Let other writers through, and give up after too many attempts."""
        if self.has_rounds:
            await self._agreement.ballots.pause(self._failures, self._began)
            self._began = trio.current_time()
        self._failures += 1
        if self._failures < self._agreement.attempts_max:
            return
        if self._unsettled is not None:
            raise OutcomeUnknownError(str(self._unsettled))
        raise UnavailableError(f"{self._target.object_name}: too many writers at once")


class Agreement:
    """Finds out what became of writes that no majority confirmed."""

    def __init__(
        self,
        context: EngineContext,
        registers: Registers,
        writes: Writes,
        ballots: Ballots,
        copies: Copies,
    ) -> None:
        self._clock = context.clock
        self._registers = registers
        self._writes = writes
        self._copies = copies
        self._voters = context.voters
        self.ballots = ballots
        self.attempts_max = context.settings.attempts_max

    async def recall(self, target: Target, sent: UnsettledError, *, is_judged: bool) -> Fate:
        """Find out whether a write that some replicas may have taken is done or lost.

        If a majority has something newer, its replicas do not take the write any more. Otherwise
        they first have to promise that, in a round.

        Raises:
            OutcomeUnknownError: no majority can tell, or the record cannot be listed.
            OutvotedError: another round came between.
        """
        name, record = target.name, sent.record
        sight, since = await self._registers.sight(name, record.version_id), self._clock.now()
        fate = _fate(sent, sight, is_judged=is_judged)
        if fate is not Fate.DONE and not _is_overtaken(record, sight):
            ballot = await self.ballots.prepare(name.prefix, name.voters)
            sight = await self._registers.sight(name, record.version_id, ballot)
            fate, since = _fate(sent, sight, is_judged=is_judged), ballot.timestamp
        if fate is Fate.UNKNOWN:
            raise OutcomeUnknownError("other writes came between")
        if fate is Fate.DONE:
            _COUNTED.reached()
            await self._writes.list(target, sent.rows)
            await self._queue_event(target, sent)
        else:
            await self._unlist(target, sent, since)
        return fate

    async def _queue_event(self, target: Target, sent: UnsettledError) -> None:
        """Store the event of a write on a majority. The repair that finished it copied no event."""
        voters = target.name.voters
        others = [number for number in voters if number not in sent.confirmed]
        needed = majority(len(voters)) - (len(voters) - len(others))
        if sent.event is not None and needed > 0:
            group: list[Mutation] = [OweEvent(sent.event)]
            votes = await self._voters.write(dict.fromkeys(others, group), Tally(others, needed))
            if votes.verdict is not Verdict.ENOUGH:
                raise OutcomeUnknownError("too few devices confirmed its event")

    async def _unlist(self, target: Target, lost: UnsettledError, since: Timestamp) -> None:
        """Remove the row of a new version, which is named after the timestamp it was sent with."""
        if lost.record.created == lost.record.changed and len(lost.rows) > 1:
            await self._writes.list(target, [target.rows.removed(lost.record.created, since)])

    async def cancel(self, target: Target, sent: UnsettledError) -> bool:
        """Undo a write that a majority refused for lack of space; return whether that succeeded.

        A round may rely on any majority. This one reads only the full voters, so it does not have
        to finish the write, and stores their state again over it.

        Raises:
            OutcomeUnknownError: too few devices confirm the rows.
        """
        name, record = target.name, sent.record
        if len(sent.full) < majority(len(name.voters)) or not record.is_data:
            return False
        try:
            promised = await self.ballots.prepare(name.prefix, name.voters)
            ballot = Ballot(promised.timestamp, [n for n in promised.voters if n in sent.full])
            if len(ballot.voters) < majority(len(name.voters)):
                return False
            sight = await self._registers.sight(name, record.version_id, ballot)
        except UnavailableError:
            return False
        if ballot.is_spent or max(sight.standing.floor, _changed(sight)) >= ballot.timestamp:
            return False  # other writes came between
        if _fate(sent, sight, is_judged=True) is not Fate.LOST:
            return False
        if not await self._restore(target, record, sight, promised):
            return False
        await self._unlist(target, sent, ballot.timestamp)
        if has_listeners(target.container):
            group: list[Mutation] = [WithdrawEvent(record.changed)]
            await self._voters.write(dict.fromkeys(name.voters, group), name.voters)
        return True

    async def conclude(self, target: Target, sent: UnsettledError, *, is_judged: bool) -> Fate:
        """Find out the fate of a write that is refused now. If it is lost, ensure it stays lost."""
        try:
            fate = await self.recall(target, sent, is_judged=is_judged)
            if fate is Fate.DONE or await self._fence(target, sent.record):
                return fate
        except UnavailableError:
            pass  # the writer would take this for a final refusal, and discard its payload
        return Fate.UNKNOWN

    async def _fence(self, target: Target, lost: ObjectRecord) -> bool:
        """Keep a lost write from being finished by a later reader.

        A minority may still hold it. So a majority must hold something newer, which this writes if
        needed.

        Returns:
            Whether a majority holds something newer.

        Raises:
            OutvotedError: another round came between.
        """
        name = target.name
        if _is_overtaken(lost, await self._registers.sight(name, lost.version_id)):
            return True
        _FENCED.reached()
        ballot = await self.ballots.prepare(name.prefix, name.voters)
        sight = await self._registers.sight(name, lost.version_id, ballot)
        return not ballot.is_spent and await self._restore(target, lost, sight, ballot)

    async def _restore(
        self, target: Target, lost: ObjectRecord, sight: Sight, ballot: Ballot
    ) -> bool:
        """Store the present state over a lost write; return whether a majority has it."""
        name, held, timestamp = target.name, sight.version, ballot.timestamp
        if held is not None:
            try:
                await self._copies.ensure_majority(name, held, ballot)
            except UnavailableError:
                return False
        truth = _never(lost, timestamp) if held is None else _again(held, timestamp)
        ask = PutObject(name.policy, name.hash, truth, authority=Authority.PEER, ballot=timestamp)
        group: list[Mutation] = [ask]
        votes = await self._voters.write(dict.fromkeys(ballot.voters, group), name.voters)
        if votes.verdict is not Verdict.ENOUGH:
            return False
        await self._writes.list(target, [target.rows.current(sight.standing.head, timestamp)])
        return True


def _changed(sight: Sight) -> Timestamp:
    return ZERO if sight.version is None else sight.version.changed


def _fate(sent: UnsettledError, sight: Sight, *, is_judged: bool) -> Fate:
    """Conclude from the present state what became of a write."""
    held = sight.version
    fates = {
        fate_of(one, held, is_conditional=is_judged or not is_fresh)
        for one, is_fresh in sent.timestamps.items()
    }
    return next(fate for fate in (Fate.DONE, Fate.UNKNOWN, Fate.LOST) if fate in fates)


def _is_overtaken(record: ObjectRecord, sight: Sight) -> bool:
    """Tell whether a majority holds something because of which it will always refuse a record."""
    held, head = sight.version, sight.standing.head
    if held is not None:
        return held.changed > record.changed
    if record.is_null or head is None or head.created < record.created:
        return False
    return fate_of(record.created, head, is_conditional=True) is Fate.LOST


def _again(held: ObjectRecord, ballot: Timestamp) -> ObjectRecord:
    """Return the present record with a newer timestamp; replicas keep their present payload."""
    record = reissued(held, ballot)
    if held.location.where in (Where.INLINE, Where.FILE):
        return record._replace(location=Location(Where.DAMAGED, held.location.checksum))
    return record


def _never(lost: ObjectRecord, ballot: Timestamp) -> ObjectRecord:
    """Return a tombstone for a version that never counted."""
    if lost.is_null:
        grave = tombstone(lost.account, lost.container, lost.name, lost.container_id, ballot)
    else:
        grave = buried(lost, ballot)
    return grave._replace(system={LINEAGE: lineage_after(None, ballot)})
