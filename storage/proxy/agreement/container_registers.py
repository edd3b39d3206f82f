"""The records of containers. Each is changed in rounds of agreement (see `ballots`).

A change is judged on the newest record that a majority of the container's voters knows, and
replaces that record as a whole. A deletion works the same way. A voter that promised a deletion
accepts no new rows until it learns that a majority has a later record. The rows are counted after
that promise. So no acknowledged row is lost with its container, and a reader who finds a deletion
half done can always finish it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial, reduce

import trio

from atoll.branch import Branch
from storage.model.container import ContainerRecord, dated_container, newer_container
from storage.model.errors import (
    ContainerMissingError,
    ContainerNotEmptyError,
    OutcomeUnknownError,
    StoreFullError,
    UnavailableError,
)
from storage.model.mutation import DeleteContainer, Mutation, PutContainer, Status
from storage.model.shards import is_plain, is_shard
from storage.model.timestamp import ZERO, Timestamp
from storage.proxy.agreement.ballots import Ballot, Ballots, OutvotedError
from storage.proxy.agreement.capacity import Capacity
from storage.proxy.agreement.coalescing import Coalescing
from storage.proxy.agreement.commits import Votes
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.quorum import Tally, Verdict, in_majority, majority
from storage.replica import reads

REPAIR_PATIENCE_S = 0.25
DELETION = "x-atoll-deletion"
"""Metadata key of a deleted container. Its timestamp tells which deletion it was."""
Found = Mapping[int, ContainerRecord | None]
Change = Callable[[ContainerRecord | None, Timestamp, Sequence[int]], Awaitable[ContainerRecord]]
"""Returns the new record for a present record and a time, or raises an error to refuse the change.

The last argument lists the voters that take no rows meanwhile, if that was asked for.
"""

_Replacement = tuple[ContainerRecord | None, ContainerRecord]
"""A container's record before and after a change."""

_LAGGING = Branch("container: brought to replicas that missed it")
_UNFINISHED = Branch("container: an unfinished change was brought to a majority by a reader")
_PASSED_OVER = Branch("container: a reader ignored an unfinished change that full devices refuse")
_LED = Branch("container: a reader led a round to finish what another one kept from a majority")
_UNSETTLED = Branch("container: a round told what became of a change that some may have taken")
_RELEASED = Branch("container: a deletion was given up, and rows are taken again")


class ContainerRegisters:
    """The records of all containers."""

    def __init__(self, context: EngineContext, ballots: Ballots) -> None:
        self._clock = context.clock
        self._hasher = context.hasher
        self._placement = context.placement
        self._voters = context.voters
        self._ballots = ballots
        self._attempts_max = context.settings.attempts_max
        self._questions = Coalescing(self._newest)

    async def newest(self, name_hash: bytes) -> ContainerRecord | None:
        """Return what a majority knows of a container, even if it is deleted.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
        """
        numbers = self._placement.container(name_hash)
        if len(numbers) == 1:
            return await self._voters.look_up(numbers[0], reads.CONTAINER, name_hash)
        return await self._questions.ask(name_hash)  # every request asks for its container

    async def living(self, name_hash: bytes) -> ContainerRecord | None:
        """Return what `newest` does, but None for a deleted container."""
        record = await self.newest(name_hash)
        return record if record is not None and record.alive else None

    async def settle(self, name_hash: bytes) -> ContainerRecord | None:
        """Return the newest record that any replica has of a container, once a majority has it.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
        """
        return await self._newest(name_hash, everyone=True)

    async def _newest(self, name_hash: bytes, *, everyone: bool = False) -> ContainerRecord | None:
        numbers = self._placement.container(name_hash)
        ballot = None
        full: set[int] = set()
        for attempt in range(self._attempts_max):
            began = trio.current_time()
            try:
                return await self._see(name_hash, numbers, ballot, full, everyone=everyone)
            except OutvotedError:
                _LED.reached()
                await self._ballots.pause(attempt, began)
                ballot = await self._ballots.prepare(name_hash, numbers, without=full)
        raise UnavailableError("too many writers at once")

    async def _see(
        self,
        name_hash: bytes,
        numbers: Sequence[int],
        ballot: Ballot | None,
        full: set[int],
        *,
        everyone: bool = False,
        is_change: bool = False,
    ) -> ContainerRecord | None:
        """Return what a majority knows. What only a minority has is brought to a majority first.

        If full devices refuse that, a plain read returns the record on which a majority agrees, as
        if it had asked only them. Otherwise nobody could delete objects to make room.

        Args:
            full: collects the devices that refused the record, for the next round to leave out.

        Raises:
            UnavailableError: too few replicas answer, or accept that record.
            OutvotedError: another round came between, or one without the full devices may succeed.
            StoreFullError: only for a change: too few devices have space for that record.
        """
        needed = majority(len(numbers))
        found = await self._voters.read(
            numbers if ballot is None else ballot.voters,
            lambda replica: replica.read(reads.CONTAINER, name_hash),
            everyone=everyone,
            needed=needed,
        )
        known = [record for record in found.values() if record is not None]
        if not known:
            return None
        record = reduce(newer_container, known)
        lagging = [number for number, one in found.items() if one != record]
        # A shard's record is derived from one that a majority agreed on, so one copy proves it.
        if len(found) - len(lagging) >= needed or is_shard(record.name):
            if lagging := self._voters.worth_repairing(lagging, numbers):
                _LAGGING.reached()
                with trio.move_on_after(REPAIR_PATIENCE_S):
                    await self._tell(name_hash, record, lagging, is_decided=True)
            return record
        _UNFINISHED.reached()
        agreeing = set(found) - set(lagging)
        if ballot is not None:
            ballot.is_spent = True
            record, lagging, agreeing = _renewed(record, ballot.timestamp), list(found), set()
        holder = None if everyone or is_change else in_majority(found, needed)
        # A reader that can do without the record does not wait for a slow voter beside a full one.
        missing = needed - len(agreeing) if holder is None else None
        votes = await self._tell(name_hash, record, lagging, ballot, needed=missing)
        if len(agreeing.union(votes.accepted_by())) >= needed:
            return record
        refusing = votes.refused_by(Status.FULL)
        if holder is not None and refusing:
            _PASSED_OVER.reached()
            return found[holder]
        full.update(refusing)
        if refusing and not Capacity(self._voters).has_majority(set(numbers) - full, len(numbers)):
            raise (StoreFullError if is_change else UnavailableError)("the devices are full")
        is_outvoted = votes.refused_by(Status.PROMISED) or votes.refused_by(Status.STALE)
        error = OutvotedError if is_outvoted or (ballot and refusing) else UnavailableError
        raise error("too few replicas take what one of them knows")

    async def _tell(
        self,
        name_hash: bytes,
        record: ContainerRecord,
        numbers: Iterable[int],
        ballot: Ballot | None = None,
        *,
        is_decided: bool = False,
        needed: int | None = None,
    ) -> Votes:
        """Send a record; wait until `needed` devices accept it, by default a majority of these."""
        ask = PutContainer(
            self._hasher(record.account),
            name_hash,
            record,
            is_decided=is_decided,
            ballot=b"" if ballot is None else ballot.timestamp,
        )
        group: list[Mutation] = [ask]
        groups = dict.fromkeys(numbers, group)
        return await self._voters.write(groups, Tally(groups, needed))

    async def change(
        self, name_hash: bytes, change: Change, *, is_deletion: bool = False
    ) -> ContainerRecord | None:
        """Replace a container's record; return the one that was there.

        On cancel: the outcome is unknown.

        Args:
            change: see `Change`.
            is_deletion: whether voters refuse new rows while the change is decided.

        Raises:
            OutcomeUnknownError: no majority can tell whether the change took effect.
            UnavailableError: nothing changed: too few replicas answer, or too many writers compete.
            StoreFullError: nothing changed: the devices are full.
        """
        before, after = await self._replace(name_hash, change, is_deletion=is_deletion)
        if is_deletion and len(numbers := self._placement.container(name_hash)) > 1:
            ask = PutContainer(self._hasher(after.account), name_hash, after, is_decided=True)
            for number in numbers:  # no need to wait: this only lets the voters delete their bans
                self._voters.offer(number, [ask])
        return before

    async def _replace(
        self, name_hash: bytes, change: Change, *, is_deletion: bool = False
    ) -> _Replacement:
        """Like `change`, but also return a decided record that includes the change."""
        numbers = self._placement.container(name_hash)
        if len(numbers) == 1:
            return await self._swap(name_hash, numbers[0], change)
        unconfirmed: list[_Replacement] = []
        capacity = Capacity(self._voters)
        full: set[int] = set()
        prepare = partial(
            self._ballots.prepare, name_hash, numbers, is_deletion=is_deletion, without=full
        )
        for attempt in range(self._attempts_max):
            began = trio.current_time()
            try:
                ballot = await capacity.probe_during(numbers, prepare)
                held = await self._see(name_hash, numbers, ballot, full, is_change=True)
                if ballot.is_spent or (held is not None and held.latest >= ballot.timestamp):
                    raise OutvotedError("another change had to be finished first")
                for before, sent in reversed(unconfirmed):
                    if held is not None and _has_counted(sent, held):
                        return before, held
                try:
                    record = self._dated(await change(held, ballot.timestamp, ballot.voters))
                except ContainerNotEmptyError as error:
                    if not await self._give_up(name_hash, held, numbers, ballot) and unconfirmed:
                        raise OutvotedError("a reader may complete an earlier attempt") from error
                    raise
                await self._require_space(capacity, name_hash, record)
                votes = await self._tell(name_hash, record, numbers, ballot)
                if votes.verdict is Verdict.ENOUGH:
                    return held, record
                if not votes.is_surely_nowhere(numbers):
                    _UNSETTLED.reached()
                    unconfirmed.append((held, record))
                elif votes.refusal is Status.FULL:
                    raise StoreFullError("the devices are full")
            except OutvotedError:
                pass
            except (UnavailableError, StoreFullError) as error:
                if not unconfirmed:
                    raise
                raise OutcomeUnknownError("too few devices confirmed the change") from error
            await self._ballots.pause(attempt, began)
        if unconfirmed:
            raise OutcomeUnknownError("too few devices confirmed the change")
        raise UnavailableError("too many writers at once")

    async def _require_space(
        self, capacity: Capacity, name_hash: bytes, record: ContainerRecord
    ) -> None:
        if record.alive:  # no device accepts a record under a ballot that it has not promised
            probe = PutContainer(self._hasher(record.account), name_hash, record, ballot=b"probe")
            numbers = self._placement.container(name_hash)
            await capacity.recheck(numbers, len(numbers), probe)

    async def release(self, name_hash: bytes) -> None:
        """Lift the ban on new rows that an abandoned deletion left behind.

        Raises:
            ContainerMissingError: the container is deleted.
            UnavailableError: too few replicas answer, or too many writers compete.
        """

        async def renew(
            held: ContainerRecord | None, now: Timestamp, _: Sequence[int]
        ) -> ContainerRecord:
            if held is None or not held.alive:
                raise ContainerMissingError("deleted meanwhile")
            return held._replace(changed=now)

        _, record = await self._replace(name_hash, renew)
        await self._tell(name_hash, record, self._placement.container(name_hash), is_decided=True)

    async def _give_up(
        self,
        name_hash: bytes,
        held: ContainerRecord | None,
        numbers: Sequence[int],
        ballot: Ballot,
    ) -> bool:
        """Let voters accept rows again after a refused deletion; return whether that is decided.

        A replica that misses this is told when a row arrives.
        """
        _RELEASED.reached()
        if held is None:
            return False
        record = _renewed(held, ballot.timestamp)
        if (await self._tell(name_hash, record, numbers, ballot)).verdict is not Verdict.ENOUGH:
            return False
        await self._tell(name_hash, record, numbers, is_decided=True)
        return True

    async def _swap(self, name_hash: bytes, number: int, change: Change) -> _Replacement:
        """Change a record that has one replica, which decides alone."""
        for _ in range(self._attempts_max):
            held = await self.newest(name_hash)
            latest = ZERO if held is None else held.latest
            self._clock.observe(latest)
            record = self._dated(await change(held, self._clock.now(), [number]))
            account_hash = self._hasher(record.account)
            ask: Mutation = PutContainer(account_hash, name_hash, record, latest)
            if not record.alive and is_plain(record):
                ask = DeleteContainer(account_hash, name_hash, record.id, record.deleted)
            votes = await self._voters.write({number: [ask]}, [number])
            if votes.verdict is Verdict.ENOUGH:
                return held, record
            if not votes.is_surely_nowhere([number]):
                raise OutcomeUnknownError("the device did not confirm the change")
            if votes.refusal is Status.NOT_EMPTY:
                raise ContainerNotEmptyError("rows came meanwhile")
            if votes.refusal is Status.FULL:
                raise StoreFullError("the device is full")
            if votes.refusal not in _LOST_RACE:
                break
            self._clock.observe(votes.newest_detail() or ZERO)
        raise UnavailableError("the device did not take the change")

    def _dated(self, record: ContainerRecord) -> ContainerRecord:
        if not record.alive:
            return record
        return dated_container(record, self._clock.told(record.changed))


def _renewed(record: ContainerRecord, ballot: Timestamp) -> ContainerRecord:
    """Return the present record with the ballot as its new timestamp."""
    return record._replace(changed=ballot) if record.alive else record._replace(deleted=ballot)


def _has_counted(sent: ContainerRecord, held: ContainerRecord) -> bool:
    """Tell whether a change is part of the record that a majority has now.

    Metadata that others changed since is ignored: their changes may have come just after this one.

    Raises:
        OutcomeUnknownError: the container was deleted and created again since.
    """
    if sent.generation != held.generation:
        if sent.generation > held.generation:
            return False
        raise OutcomeUnknownError("it was deleted and made again meanwhile")
    if not sent.alive:
        return held.metadata.get(DELETION) == sent.metadata[DELETION]
    if sent.created == sent.changed:
        return held.created == sent.created
    own = [name for name, (_, timestamp) in sent.metadata.items() if timestamp == sent.changed]
    is_later = held.changed >= sent.changed  # a renewal has no metadata to show this
    return is_later and all(held.metadata.get(name, _NEVER)[1] >= sent.changed for name in own)


_NEVER = ("", ZERO)
_LOST_RACE = frozenset((Status.CONFLICT, Status.STALE, Status.MISSING))
