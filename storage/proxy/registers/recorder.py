"""Stores a record under a new timestamp, and retries until it is the newest of its name.

A write to a name without versions reads only what its condition needs. What is stored must be older
than the write; otherwise devices refuse it. If one of the voters is away, the write reads the
present state in any case. Without that, the remaining devices might disagree, and nobody could tell
whether a write that one of them took came before those for which another refused it.

All other writes first read the null version, whose row they have to update, and the version that is
current. The device refuses the write if this has changed since.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from atoll.world import wall_s
from storage.model.container import ContainerRecord
from storage.model.errors import LockedError, UnavailableError
from storage.model.lineage import lineage_after
from storage.model.lock import MODE, is_held, protects
from storage.model.mutation import Mutation, PutObject, PutRow
from storage.model.object import (
    LINEAGE,
    NULL_VERSION,
    Location,
    ObjectRecord,
    State,
    dated,
    null_id_of,
)
from storage.model.timestamp import ZERO, HybridClock
from storage.model.versions import Sight, Standing
from storage.proxy.agreement.ballots import Ballot, OutvotedError
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.key_locks import KeyLocks
from storage.proxy.agreement.request_scope import take_sight
from storage.proxy.engine import Condition, SeeingMarkers, Versioning
from storage.proxy.registers.agreement import Agreement, Attempts
from storage.proxy.registers.registers import Registers
from storage.proxy.registers.rows import has_version_row
from storage.proxy.registers.writes import HasVersionsError, LostRaceError, Target, Writes

Judge = Callable[[ObjectRecord | None], None]
"""Gets the current record, whatever its state; raises if the write must not go on."""


@dataclass(slots=True)
class _Write:
    """What all attempts to store a record share; see `Recorder.store`."""

    target: Target
    record: ObjectRecord
    judge: Judge | None
    is_judged: bool
    keeps_versions: bool
    locations: Mapping[int, Location]
    payload: bytes


class Recorder:
    """Reads the state of names and stores records."""

    def __init__(
        self,
        context: EngineContext,
        registers: Registers,
        writes: Writes,
        agreement: Agreement,
        key_locks: KeyLocks,
    ) -> None:
        self._world = context.world
        self._time = context.time
        self._clock = context.clock
        self._registers = registers
        self._writes = writes
        self._agreement = agreement
        self._key_locks = key_locks

    def lives(self, record: ObjectRecord | None, container: ContainerRecord) -> bool:
        """Tell whether a record belongs to a living, unexpired object."""
        return (
            record is not None
            and record.state == State.DATA
            and record.container_id == container.id
            and (
                "x-delete-at" not in record.system
                or not record.is_expired(min(wall_s(self._world.clock), self._time.estimate_s()))
            )
        )

    def require_unlocked(self, record: ObjectRecord, is_locked: Callable[[float], bool]) -> None:
        """Refuse to remove or weaken a version unless other nodes confirm that its lock has ended.

        Devices check the lock too, but by the timestamp of the write, which one clock provides.

        Args:
            is_locked: tells whether the lock forbids the write at a time.
        """
        has_lock = MODE in record.system or is_held(record.system)
        if not has_lock or not is_locked(self._time.confirmed_s()):
            return
        if is_locked(wall_s(self._world.clock)):
            raise LockedError(record.name)
        raise UnavailableError(f"{record.name}: no other node confirms that its retention is over")

    def is_there(self, record: ObjectRecord | None, container: ContainerRecord) -> bool:
        """Tell whether a version can be read or is a delete marker.

        Expiry ends an object, but not a version that has an id of its own.
        """
        if record is not None and record.is_visible and not (record.is_data and record.is_null):
            return record.container_id == container.id
        return self.lives(record, container)

    def of_living(self, container: ContainerRecord, condition: Condition | None) -> Judge | None:
        """Return a judge for records of any state; see `apply_condition`."""
        if condition is None:
            return None

        def judge(current: ObjectRecord | None) -> None:
            self.apply_condition(condition, current, container)

        return judge

    def apply_condition(
        self, condition: Condition, current: ObjectRecord | None, container: ContainerRecord
    ) -> None:
        """Apply a condition to a name's current record, which may have any state."""
        is_shown = self.lives(current, container) or (
            isinstance(condition, SeeingMarkers) and self.is_there(current, container)
        )
        condition(current if is_shown else None)

    async def look(self, target: Target, judge: Judge | None) -> bytes:
        """Judge the current version; return its `changed`.

        Afterwards this process draws only timestamps that are greater than those it read.
        """
        if len(target.name.voters) > 1:
            standing = await self._registers.standing(target.name)
        else:
            standing = Standing(await self._registers.current(target.name))
        self._clock.observe(standing.floor)
        if judge is not None:
            judge(standing.head)
        return ZERO if standing.head is None else standing.head.changed

    async def check(self, target: Target, judge: Judge) -> None:
        """Refuse a write early if its condition fails on a majority. A pass guarantees nothing."""
        if not await self._passes_locally(target, judge):
            await self.look(target, judge)

    async def _passes_locally(self, target: Target, judge: Judge) -> bool | None:
        """Return whether a condition holds on a device of this node; None if there is none."""
        standing = await self._registers.local_standing(target.name)
        if standing is None:
            return None
        try:
            self._clock.observe(standing.floor)
            judge(standing.head)
        except Exception:  # each API has its own errors; only a majority's state may cause one
            return False
        return True

    async def see(self, target: Target, version: bytes, ballot: Ballot | None = None) -> Sight:
        """Return what a writer has to know of a name with versions.

        Raises:
            OutvotedError: nothing can be written under the ballot any more.
        """
        sight = await self._registers.sight(target.name, version, ballot)
        self._clock.observe(sight.standing.floor)
        if ballot is not None and (ballot.is_spent or sight.standing.floor >= ballot.timestamp):
            raise OutvotedError("another write had to be finished first")
        return sight

    async def store(
        self,
        target: Target,
        record: ObjectRecord,
        judge: Judge | None,
        versioned: Versioning,
        *,
        locations: Mapping[int, Location] | None = None,
        payload: bytes = b"",
        is_exact: bool = True,
    ) -> ObjectRecord:
        """Write a record that becomes the current one of its name, or that deletes the name.

        Args:
            target: where the record belongs.
            record: without timestamps.
            judge: judges the current record.
            versioned: whether the name may have versions to take care of.
            locations: the locations of the payload, by device, if it is in files.
            payload: the bytes of a small payload.
            is_exact: whether the write fails if the judged record was replaced since.

        Raises:
            HasVersionsError: a deletion ignored versions, and there may be some.
        """
        is_judged = judge is not None and is_exact
        keeps_versions = versioned is not Versioning.OFF
        write = _Write(target, record, judge, is_judged, keeps_versions, locations or {}, payload)
        if not is_judged:
            return await self._insist(write)
        async with self._key_locks.of(target.name.hash):
            return await self._insist(write)

    async def _insist(self, write: _Write) -> ObjectRecord:
        attempts = Attempts(self._agreement, write.target, is_judged=write.is_judged)
        judge = write.judge if write.is_judged and attempts.has_rounds else None
        # A round that fails would disturb others, so a write that is likely to fail reads first.
        may_fail = judge is not None and await self._passes_locally(write.target, judge) is False
        while attempts.failure is None or await attempts.need_another():
            try:
                if may_fail:
                    await self.look(write.target, judge)
                ballot = await attempts.ballot() if attempts.has_rounds else None
                return await self._attempt(write, ballot)
            except Exception as error:
                attempts.failure, may_fail = error, judge is not None
        return attempts.counted

    async def _attempt(self, write: _Write, ballot: Ballot | None) -> ObjectRecord:
        """Read what the write depends on, draw a timestamp, and send record and rows."""
        target, judge = write.target, write.judge
        sight, expected, has_looked = None, bytes(ZERO), True
        if write.keeps_versions or ballot is not None:
            sight = take_sight(target.name.prefix)
            if sight is None or ballot is not None or write.is_judged:
                sight = await self.see(target, NULL_VERSION, ballot)
            else:
                self._clock.observe(sight.standing.floor)
            expected = _changed(sight.standing.head)
            if judge is not None:
                judge(sight.standing.head)
            if write.record.is_null and (null := sight.null) is not None:
                # A voter that has missed the lock would accept the write, and drop its copy.
                self.require_unlocked(null, partial(protects, null.system, bypass_governance=False))
        elif judge is not None or self._writes.lacks_voters(target):
            expected = await self.look(target, judge)
        else:
            has_looked = False
        sent = _stamped(write.record, self._clock, ballot, sight if write.is_judged else None)
        cared = sight if write.keeps_versions else None
        ask = PutObject(
            target.name.policy,
            target.name.hash,
            sent,
            write.payload,
            expected if write.is_judged else None,
            None if cared is None else null_id(cared),
            ballot=b"" if ballot is None else ballot.timestamp,
        )
        asks = placed(ask, target.name.voters, write.locations)
        rows = rows_of_current(target, sent, cared)
        try:
            await self._writes.send(target, asks, rows, sent, is_fresh=has_looked)
        except HasVersionsError:
            if not sent.is_visible:
                raise
            write.keeps_versions = True
            raise LostRaceError from None
        return sent


def _changed(record: ObjectRecord | None) -> bytes:
    return ZERO if record is None else record.changed


def _stamped(
    record: ObjectRecord, clock: HybridClock, ballot: Ballot | None, judged: Sight | None
) -> ObjectRecord:
    """Return a record with its timestamp and, in a round, with the state that it was judged on."""
    if ballot is None:
        timestamp = clock.now()
    else:
        timestamp = ballot.timestamp
        if judged is not None:
            base = judged.standing.head or judged.null
            lineage = lineage_after(base, timestamp)
            record = record._replace(system={**record.system, LINEAGE: lineage})
    told = clock.told(timestamp)
    return dated(record._replace(created=timestamp, changed=timestamp), told, told)


def placed(
    ask: PutObject, voters: Sequence[int], locations: Mapping[int, Location]
) -> dict[int, Mutation]:
    """Return the mutation for each device, with the location of the payload there."""
    if not locations:
        return dict.fromkeys(voters, ask)
    return {
        number: ask._replace(record=ask.record._replace(location=location))
        for number, location in locations.items()
    }


def null_id(sight: Sight) -> bytes:
    """Return the id of the visible null version; see `null_id_of`."""
    return null_id_of(sight.null)


def rows_of_current(target: Target, record: ObjectRecord, sight: Sight | None) -> list[PutRow]:
    """Return the rows that change with a new current version.

    A null version gets a row of its own if it is hidden now, and loses its row if it is replaced.
    """
    rows = [target.rows.current(record, record.changed)]
    if sight is None:
        return rows
    if has_version_row(record):
        rows.append(target.rows.version(record))
    null = sight.null
    if null is not None and null.is_visible:
        if record.is_null:
            rows.append(target.rows.removed(null.created, record.changed))
        else:
            rows.append(target.rows.version(null, record.changed))
    return rows
