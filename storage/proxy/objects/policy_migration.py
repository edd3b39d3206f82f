"""Moves a name to another storage policy, as a whole or not at all.

The records are copied with their timestamps. What a replica keeps does not depend on the order in
which records arrive, so copying may be repeated, interrupted, and done by several processes at
once. Then a round of agreement checks that the other policy holds everything. Only after that does
the name live there: see `storage.proxy.registers.forwarding`. The old records stay, but are not
read.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import cast

import trio

from atoll.branch import Branch
from atoll.log import get_logger
from storage.model.container import ContainerRecord, Stage, is_same_stage
from storage.model.errors import (
    MovedError,
    ObjectMissingError,
    PayloadLostError,
    UnavailableError,
)
from storage.model.mutation import Authority, Mutation, PutObject, Status
from storage.model.object import (
    FRAGMENTS,
    PAYLOAD,
    Location,
    ObjectRecord,
    Where,
    forwarding_mark,
    outranks,
)
from storage.model.timestamp import ZERO
from storage.proxy.agreement.ballots import OutvotedError
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import Tally, Verdict, majority
from storage.proxy.engine import Trailer
from storage.proxy.garbage import Candidate, Collector, DeviceRecord
from storage.proxy.objects.stored import StoredPayloads
from storage.proxy.payloads.fanout import FAILURES
from storage.proxy.registers.forwarding import forward
from storage.proxy.registers.records import Records
from storage.proxy.registers.writes import Target
from storage.replica import reads
from storage.replica.interface import Replica

Held = Mapping[int, Sequence[ObjectRecord]]
"""Records by device."""
Spend = Callable[[int], Awaitable[None]]
"""Waits until this many bytes may be moved."""
_CARRIED = Branch("move: a name went on to another storage policy")
_LOST = Branch("move: a record went on without its payload, which was lost before")
_STALE = Branch("move: a copy was taken back, for what it was made of is gone")
log = get_logger()


class NameMigration:
    """Moves the names of one store."""

    def __init__(self, records: Records, payloads: StoredPayloads, collector: Collector) -> None:
        self._collector = collector
        self._clock = records.context.clock
        self._hasher = records.context.hasher
        self._containers = records.containers
        self._registers = records.registers
        self._writes = records.writes
        self._ballots = records.ballots
        self._voters = records.context.voters
        self._payloads = payloads
        self._attempts_max = records.context.settings.attempts_max

    async def carry(
        self, container: ContainerRecord, object_name: str, spend: Spend | None = None
    ) -> None:
        """Move a name to the policy that its container moves to. Safe to repeat.

        On cancel: the name lives in either policy.

        Args:
            container: the container that moves, with its present record.
            object_name: as clients have it.
            spend: waits for the budget of the bytes that are copied.

        Raises:
            UnavailableError: too few devices answer, or too many writers compete.
            StoreFullError: the devices are full.
        """
        old = self._writes.name(container, object_name)
        new = self._writes.target(container.moved, object_name)
        lost: set[bytes] = set()
        for attempt in range(self._attempts_max):
            began = trio.current_time()
            # Read the new place first: as long as the name lives in the old one, the new one has
            # only copies.
            there = await self._held(new.name)
            try:
                ballot = await self._ballots.prepare(old.prefix, old.voters)
                here = await self._registers.records(old, ballot)
                newest = max((record.changed for record in here), default=ZERO)
                if newest >= ballot.timestamp:
                    self._clock.observe(newest)
                    continue  # this clock is behind: the mark would be older than the records
                lacking = _lacking(here, there, majority(len(new.name.voters)), lost)
                stale = _stale(new.name, here, there, self._voters.replicas)
                if not lacking and not stale:
                    # the new place must not take anything older than this round either
                    await self._ballots.prepare(new.name.prefix, new.name.voters)
                    names = container.account, container.name, object_name
                    mark = forwarding_mark(*names, container.id, ZERO)
                    await forward(self._voters, old, mark, ballot)
                    _CARRIED.reached()
                    return
            except MovedError:
                return
            except OutvotedError:
                await self._ballots.pause(attempt, began)
                continue
            if stale:
                _STALE.reached()
                with suppress(*FAILURES):  # the next attempt finds what is left
                    await self.collect_copies(container, stale)
            is_listed = len(here) > 1 or container.versioned_since != ZERO
            try:
                for record in lacking:
                    if not await self.copy(old, new, record, spend, is_listed=is_listed):
                        lost.add(record.write_id)
            except ObjectMissingError:
                continue  # the object was replaced while it was copied
            except OutvotedError:
                await self._ballots.pause(attempt, began)
        raise UnavailableError(f"{object_name}: too many writers at once")

    async def carry_if_new(self, container: ContainerRecord, object_name: str) -> None:
        """Move a name that has no versions; call this before storing a record without a payload.

        The keeper may have passed such a name, and would leave the record in the old policy. It
        will still find a name with versions, whose payloads a deletion should not have to copy.
        """
        move = container.move
        if move is None or move.stage is not Stage.NOW:
            return
        try:
            current = await self._registers.current(self._writes.name(container, object_name))
        except MovedError:
            return
        if current is None or not current.is_visible:
            await self.carry(container, object_name)

    async def may_have_copy(
        self, container: ContainerRecord, object_name: str, version: bytes
    ) -> bool:
        """Return whether the new policy of a moving container may hold a copy of a version.

        An interrupted attempt leaves such a copy. If the version is then deleted, its tombstone
        must stay: the keeper finds only names that have records in the old policy.

        Raises:
            UnavailableError: too few devices answer.
        """
        name = self._writes.name(container.moved, object_name)
        prefix = name.prefix
        copies = await self._voters.read(
            name.voters, lambda replica: replica.read(reads.VERSION, prefix, version), everyone=True
        )
        return len(copies) < len(name.voters) or any(
            copy is not None and copy.is_visible for copy in copies.values()
        )

    async def confirm_stage(self, container: ContainerRecord) -> None:
        """Check that no keeper has advanced a move, which may turn copies into the only data.

        Raises:
            UnavailableError: the container's move went on meanwhile.
        """
        newest = await self._containers.newest(self._hasher(container.account, container.name))
        if newest is None or not is_same_stage(newest, container):
            raise UnavailableError(f"{container.name}: it has moved on meanwhile")

    async def collect_copies(self, container: ContainerRecord, copies: Sequence[Candidate]) -> None:
        """Delete copies that a stage of a move does not use. On cancel: some are deleted.

        Raises:
            UnavailableError: the move went on meanwhile, so they may be in use.
        """

        async def is_at_same_stage() -> bool:
            await self.confirm_stage(container)
            return True

        await self._collector.collect(copies, is_at_same_stage)

    async def _held(self, name: Name) -> Held:
        prefix = name.prefix
        return await self._voters.read(
            name.voters, lambda replica: replica.read(reads.RECORDS, prefix), everyone=True
        )

    async def copy(
        self, old: Name, new: Target, record: ObjectRecord, spend: Spend | None, *, is_listed: bool
    ) -> bool:
        """Copy a record with its payload; return whether the payload could be read."""
        if not record.is_data:
            await self._store(new, record, {}, b"", is_listed=is_listed)
            return True
        payload_id = self._clock.now()
        system = {name: text for name, text in record.system.items() if name != FRAGMENTS}
        copy = record._replace(system={**system, PAYLOAD: payload_id.hex()})
        size_bytes = record.stored_size_bytes
        spread = self._payloads.spread(new.name, payload_id)
        try:
            async with (
                self._payloads.open(record, old.policy, old.hash) as payload,
                aclosing(cast(AsyncGenerator[bytes], payload.read(0, size_bytes))) as chunks,
            ):
                intake = await self._payloads.intakes.take(
                    StoredBody(chunks, spend),
                    spread,
                    size_bytes,
                    self._payloads.inline_bytes_max(new.name),
                )
                inline, payload_digest, locations = intake.inline, intake.payload_digest, {}
                if inline is None:
                    published = await spread.publish(copy)
                    payload_digest, locations = published.payload_digest, dict(published.locations)
                    copy.system.update(published.system)
        except PayloadLostError as error:
            _LOST.reached()
            log.warning(
                "payload is lost; moving only the object's record",
                object=record.name,
                reason=str(error),
            )
            lost = copy._replace(location=Location(Where.DAMAGED))
            await self._store(new, lost, {}, b"", is_listed=is_listed)
            return False
        finally:
            spread.abandon()
        if payload_digest != record.payload_digest:
            raise UnavailableError(f"{record.name}: the copy is not what was stored")
        if inline is not None:
            copy = copy._replace(location=Location(Where.INLINE))
        await self._store(new, copy, locations, inline or b"", is_listed=is_listed)
        return True

    async def _store(
        self,
        target: Target,
        record: ObjectRecord,
        locations: Mapping[int, Location],
        payload: bytes,
        *,
        is_listed: bool,
    ) -> None:
        """Store a record that was committed in the old policy. Its rows exist already."""
        name = target.name
        ask = PutObject(
            name.policy,
            name.hash,
            record,
            payload,
            null_id=b"" if is_listed else None,
            authority=Authority.MAJORITY,
        )
        placed = locations or dict.fromkeys(name.voters, record.location)
        groups: dict[int, list[Mutation]] = {
            number: [ask._replace(record=record._replace(location=location))]
            for number, location in placed.items()
        }
        votes = await self._voters.write(groups, Tally(groups, majority(len(name.voters))))
        if votes.verdict is not Verdict.ENOUGH:
            if votes.refusal is Status.STALE:
                raise OutvotedError(f"{record.name}: another process has stored a newer copy")
            raise UnavailableError(f"{record.name}: too few devices took a copy")


class StoredBody:
    """A stored payload that is read as the body of an upload."""

    def __init__(
        self, chunks: AsyncGenerator[bytes], spend: Spend | None, trailer: Trailer | None = None
    ) -> None:
        self._chunks = chunks
        self._spend = spend
        self._trailer = trailer or Trailer({})

    def trailer(self) -> Trailer:
        """Return what is known of the payload besides its bytes."""
        return self._trailer

    async def receive(self) -> bytes:
        """Return the next bytes; none at the end."""
        data = bytes(await anext(self._chunks, b""))
        if self._spend is not None:
            await self._spend(len(data))
        return data


def _lacking(
    here: Sequence[ObjectRecord], there: Held, needed: int, lost: set[bytes]
) -> list[ObjectRecord]:
    """Return the records that too few devices of the other policy hold intact, oldest first.

    Args:
        here: all records of the name in the old policy.
        there: what the devices of the other policy hold.
        needed: how many devices are enough.
        lost: write ids whose payloads are lost.
    """

    def is_copy(copy: ObjectRecord, record: ObjectRecord) -> bool:
        is_whole = copy.location.where != Where.DAMAGED or record.write_id in lost
        return is_whole and _version(copy) == _version(record)

    lacking = [
        record
        for record in here
        if sum(any(is_copy(copy, record) for copy in held) for held in there.values()) < needed
    ]
    return sorted(lacking, key=lambda record: record.created)


def _stale(
    name: Name, here: Sequence[ObjectRecord], there: Held, replicas: Mapping[int, Replica]
) -> list[DeviceRecord]:
    """Return the outdated copies in the other policy.

    If a tombstone was reclaimed in the old policy already, it will be in the new one as well.
    """
    known = {record.version_id: record for record in here}
    stale = []
    for number, held in there.items():
        for copy in held:
            record = known.get(copy.version_id)
            is_known = record is not None and (
                _version(copy) == _version(record) or outranks(record, copy)
            )
            if copy.is_visible and not is_known:
                stale.append(DeviceRecord(replicas[number], name.policy, name.hash, copy))
    return stale


def _version(record: ObjectRecord) -> tuple[object, ...]:
    """Return a key that identifies one state of a version."""
    return record.write_id, record.created, record.changed, record.state
