"""Objects: reads their versions, and writes records together with listing rows.

The life of a PUT: judge the condition, take in the payload (`upload`), publish it, and draw a
timestamp (`recorder`). Then send every device the record, the rows, or both as one atomic group
(`writes`). The PUT is acknowledged once majorities of the object's and of the container's voters
hold them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from atoll.invariant import invariant
from atoll.world import World
from storage.model.container import ContainerRecord
from storage.model.errors import (
    EtagMismatchError,
    ObjectMissingError,
    OutcomeUnknownError,
    UnavailableError,
    VersionMissingError,
)
from storage.model.lineage import lineage_after
from storage.model.mutation import AmendObject, Authority
from storage.model.object import (
    FRAGMENTS,
    LINEAGE,
    NULL_VERSION,
    OF_PAYLOAD,
    PAYLOAD,
    RECORD_VERSION,
    STORED_SIZE,
    Location,
    ObjectRecord,
    State,
    Where,
    dated,
    describe_payload,
)
from storage.model.path import PathHasher
from storage.model.timestamp import ZERO, HybridClock
from storage.placement.voters import Placement
from storage.proxy.agreement.ballots import Ballot, Ballots
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.key_locks import KeyLocks
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes, Body, BytesBody, Condition, OpenedPayload, Versioning
from storage.proxy.erasure.striping import Striping
from storage.proxy.objects.deletions import Deletions
from storage.proxy.objects.mass_deletion import DeleteOne, MassDeletion
from storage.proxy.objects.policy_migration import NameMigration, Payloads
from storage.proxy.objects.stored import StoredPayloads
from storage.proxy.payloads.copies import Copies, Spread
from storage.proxy.payloads.reading import InlinePayload
from storage.proxy.payloads.upload import Intake, Intakes
from storage.proxy.quotas.quotas import Charge, Quotas
from storage.proxy.registers.agreement import Agreement
from storage.proxy.registers.listing_repair import ListingRepair
from storage.proxy.registers.name import Name
from storage.proxy.registers.reachable import Reachable
from storage.proxy.registers.read_repair import ReadRepair
from storage.proxy.registers.recorder import Judge, Recorder
from storage.proxy.registers.registers import Registers
from storage.proxy.registers.rows import Rows
from storage.proxy.registers.writes import Target, Writes
from storage.proxy.settings import EngineSettings
from storage.replica.interface import Replica


class Objects:
    """The objects of a store.

    Args:
        world: clock and threads.
        clock: of this process.
        hasher: of paths.
        placement: the rings.
        voters: the devices.
        ballots: of the same store.
        containers: their records.
        settings: limits.
        quotas: of the same store.
        reachable: answers readers if no majority does.

    Attributes:
        deletions: of the same objects.
        payloads: opens payloads as they are stored.
        intakes: takes in payloads.
        late_rows: its `run` has to run in the background.
        owed_rows: the same.
        carry: see `storage.proxy.objects.policy_migration.NameMigration.carry`.
        relist: see `storage.proxy.registers.listing_repair.ListingRepair.relist`.
    """

    def __init__(
        self,
        world: World,
        clock: HybridClock,
        hasher: PathHasher,
        placement: Placement,
        voters: Voters,
        ballots: Ballots,
        containers: ContainerRegisters,
        settings: EngineSettings,
        quotas: Quotas,
        reachable: Reachable,
    ) -> None:
        self._world = world
        self._clock = clock
        self._hasher = hasher
        self._placement = placement
        self._voters = voters
        self._settings = settings
        self._quotas = quotas
        self._reachable = reachable
        self.payloads = StoredPayloads(world, placement, voters, settings.cache_servers)
        self.intakes = Intakes(world, settings)
        self._key_locks = KeyLocks(settings.request_deadline_s)
        attempts_max = settings.attempts_max
        rows = Rows(hasher, placement, voters)
        self._writes = writes = Writes(clock, hasher, placement, voters, containers)
        self.late_rows = writes.late_rows
        self.owed_rows = writes.owed_rows
        read_repair = ReadRepair(rows, voters, containers)
        self._registers = registers = Registers(rows, voters, ballots, read_repair, attempts_max)
        self._agreement = Agreement(clock, registers, writes, voters, ballots, attempts_max)
        self._recorder = Recorder(world, clock, registers, writes, self._agreement, self._key_locks)
        self.deletions = Deletions(
            world, clock, self._recorder, writes, self._agreement, voters, self._key_locks
        )
        self.carry = NameMigration(
            clock,
            hasher,
            containers,
            registers,
            writes,
            ballots,
            voters,
            Payloads(self.payloads, self.intakes, self._spread),
            attempts_max,
        ).carry
        self.relist = ListingRepair(clock, registers, writes, ballots, attempts_max).relist

    def mass_deletion(self, delete_one: DeleteOne) -> MassDeletion:
        """Return a `MassDeletion` for the same store.

        Args:
            delete_one: deletes one object, in whichever policy it lives.
        """
        deadline_s = self._settings.write_deadline_s
        return MassDeletion(
            self._clock, self._recorder, self._writes, self._voters, delete_one, deadline_s
        )

    # reading

    async def find(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> ObjectRecord | None:
        """Return an object's current record, or a version; see `Engine.object`."""
        record = await self._read(container, name, version)
        if version is None:
            return record if self._recorder.lives(record, container) else None
        return record if self._recorder.is_there(record, container) else None

    async def find_current(self, container: ContainerRecord, name: str) -> ObjectRecord | None:
        """Return an object's current record, or the delete marker that hides it."""
        record = await self._read(container, name)
        return record if self._recorder.is_there(record, container) else None

    async def _read(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> ObjectRecord | None:
        """Return an object's record in any state, for a reader; some policies allow stale ones."""
        where = self._writes.name(container, name)
        try:
            if version is None:
                return await self._registers.current(where)
            return await self._registers.version(where, version)
        except UnavailableError as error:
            return await self._reachable.object(container, where, version, error)

    async def trace(
        self, container: ContainerRecord, name: str, version: bytes
    ) -> ObjectRecord | None:
        """Return a version, or the tombstone that is left of it."""
        return await self._read(container, name, version)

    async def settle(self, policy: int, name_hash: bytes) -> None:
        """Finish or take back what only a minority holds of a name; see `Registers`."""
        voters = self._placement.object(policy, name_hash)
        await self._registers.settle(Name(policy, name_hash, voters))

    async def find_with_payload(
        self, container: ContainerRecord, name: str, version: bytes | None = None
    ) -> tuple[ObjectRecord, OpenedPayload] | None:
        """Return the record as `find` does, and its payload to open; with one read if possible."""
        where = self._writes.name(container, name)
        whole: bytes | None = None
        if version is not None:
            record = await self.find(container, name, version)
        else:
            try:
                record, whole = await self._registers.current_with_payload(where)
            except UnavailableError as error:
                record = await self._reachable.object(container, where, version, error)
            record = record if self._recorder.lives(record, container) else None
        if record is None:
            return None
        if whole is not None:
            return record, InlinePayload(whole)
        return record, self.payloads.open_cached(record, where.policy, where.hash)

    # writing

    async def put(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes | Callable[[], Attributes],
        body: Body,
        *,
        size_bytes: int | None = None,
        etag: str | None = None,
        condition: Condition | None = None,
        versioned: Versioning = Versioning.OFF,
    ) -> ObjectRecord:
        """Store an object; see `storage.proxy.engine.Engine.put_object`."""

        def describe(intake: Intake) -> ObjectRecord:
            if etag is not None and etag != intake.etag:
                raise EtagMismatchError(intake.etag, etag)
            carried = attributes() if callable(attributes) else attributes
            shown = carried.shown
            if shown is None:
                return _new_record(container, name, carried, intake.size_bytes, intake.etag)
            etag_shown = intake.etag if shown.etag is None else shown.etag
            record = _new_record(container, name, carried, shown.size_bytes, etag_shown)
            record.system[STORED_SIZE] = str(intake.size_bytes)
            return record

        target = self._writes.target(container, name)
        judge = await self._look(target, condition)
        async with await self._quotas.charge(container, size_bytes) as charge:
            metered = charge.meter(body)
            return await self._take_in(
                target, metered, size_bytes, judge, versioned, describe, charge
            )

    async def put_composite(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        manifest: bytes,
        *,
        size_bytes: int,
        etag: str,
        condition: Condition | None = None,
        versioned: Versioning = Versioning.OFF,
    ) -> ObjectRecord:
        """Store a manifest as an object; see `storage.proxy.engine.Engine.put_composite`."""
        invariant(bool(manifest), "a manifest has bytes", container=container.name, name=name)

        def describe(intake: Intake) -> ObjectRecord:
            record = _new_record(container, name, attributes, size_bytes, etag)
            return record._replace(manifest_size_bytes=intake.size_bytes)

        target, body = self._writes.target(container, name), BytesBody(manifest)
        judge = await self._look(target, condition)
        async with await self._quotas.charge(container, 0) as charge:
            return await self._take_in(
                target, body, len(manifest), judge, versioned, describe, charge
            )

    async def _look(self, target: Target, condition: Condition | None) -> Judge | None:
        """Judge the condition on the present record, and return the judge for the write itself."""
        judge = self._recorder.of_living(target.container, condition)
        if judge is not None:
            await self._recorder.look(target, judge)
        return judge

    async def _take_in(
        self,
        target: Target,
        body: Body,
        size_bytes: int | None,
        judge: Judge | None,
        versioned: Versioning,
        describe: Callable[[Intake], ObjectRecord],
        charge: Charge,
    ) -> ObjectRecord:
        """Take in a payload and store the record that describes it."""
        judge = charge.guard(judge)
        write_id = self._clock.now()
        spread = self._spread(target, write_id)
        async with self.intakes.take(body, spread, size_bytes) as intake:
            record = describe(intake)._replace(
                write_id=write_id, is_null=versioned is not Versioning.ENABLED
            )
            if intake.inline is not None:
                record = record._replace(payload_digest=intake.payload_digest, location=_INLINE)
                await charge.confirm(record.counted_size_bytes)
                return await self._recorder.store(
                    target, record, judge, versioned, payload=intake.inline
                )
            try:
                published = await spread.publish(describe_payload(target.name.prefix, record))
                await charge.confirm(record.counted_size_bytes)
            except BaseException:
                await spread.discard()
                raise
            record.system.update(published.system)
            record = record._replace(payload_digest=published.payload_digest)
            try:
                return await self._recorder.store(
                    target, record, judge, versioned, locations=published.locations
                )
            except (OutcomeUnknownError, ExceptionGroup):
                raise
            except Exception:
                await spread.discard()
                raise  # not if cancelled: the record may have been sent, and needs it

    def _spread(self, target: Target, write_id: bytes) -> Spread:
        """Return the writer of a large payload: copies or fragments, by the storage policy."""
        name, devices = target.name, self._voters.replicas
        policy = self._placement.erasure(name.policy)
        if policy is not None:
            numbers = self._placement.fragments(name.policy, name.hash)
            holders = [devices[number] for number in numbers]
            return Striping(
                self._world,
                policy,
                name,
                write_id,
                holders,
                lambda: self._stand_ins(name),
                self._settings,
            )
        replicas = [devices[number] for number in name.voters]
        return Copies(
            replicas,
            write_id,
            lambda: self._writes.discard(target, write_id),
            self._settings.device_patience_s,
        )

    def _stand_ins(self, name: Name) -> Iterator[Replica]:
        """Yield handoff devices that can take fragments in place of devices that fail."""
        for number in self._placement.handoffs(name.policy, name.hash):
            replica = self._voters.replicas.get(number)
            if replica is not None and replica.is_reachable:
                yield replica

    async def amend(
        self,
        container: ContainerRecord,
        name: str,
        change: Callable[[ObjectRecord], Attributes],
        version: bytes | None = None,
        *,
        bypass_governance: bool = False,
    ) -> ObjectRecord:
        """Replace an object's metadata; see `storage.proxy.engine.Engine.amend_object`."""
        target = self._writes.target(container, name)
        authority = Authority.BYPASS if bypass_governance else Authority.CLIENT

        async def attempt(ballot: Ballot | None) -> ObjectRecord:
            return await self._amend(target, change, version, authority, ballot)

        async with self._key_locks.of(target.name.hash):
            return await self._agreement.reach(target, attempt, is_judged=True)

    async def _amend(
        self,
        target: Target,
        change: Callable[[ObjectRecord], Attributes],
        version: bytes | None,
        authority: Authority,
        ballot: Ballot | None,
    ) -> ObjectRecord:
        held, is_current = await self._find_to_amend(target, version, ballot)
        self._clock.observe(held.changed)
        attributes = change(held)
        timestamp = self._clock.now() if ballot is None else ballot.timestamp
        system = _amended(held.system, attributes.system)
        if ballot is not None:
            system[LINEAGE] = lineage_after(held, timestamp)
        record = dated(
            held._replace(
                changed=timestamp,
                content_type=attributes.content_type,
                metadata=dict(attributes.metadata),
                system=system,
            ),
            held.written,
            self._clock.told(timestamp),
        )
        where = target.name
        ask = AmendObject(
            where.policy,
            where.hash,
            record,
            held.changed,
            is_current,
            authority,
            b"" if ballot is None else ballot.timestamp,
        )
        rows = [target.rows.current(record, record.changed)] if is_current else []
        if record.content_type != held.content_type and not record.is_null:
            rows.append(target.rows.version(record))
        asks = dict.fromkeys(where.voters, ask)
        await self._writes.send(target, asks, rows, record)
        return record

    async def _find_to_amend(
        self, target: Target, version: bytes | None, ballot: Ballot | None
    ) -> tuple[ObjectRecord, bool]:
        """Return a version, and whether it is the current one.

        Raises:
            ObjectMissingError: there is no such version.
        """
        if ballot is not None:
            sight = await self._recorder.see(target, version or NULL_VERSION, ballot)
            current, other = sight.standing.head, sight.version
        else:
            current, other = await self._registers.current(target.name), None
            if version is not None and (current is None or current.version_id != version):
                other = await self._registers.version(target.name, version)
        is_current = version is None or (current is not None and current.version_id == version)
        held = current if is_current else other
        if held is None or not self._recorder.lives(held, target.container):
            missing = ObjectMissingError if version is None else VersionMissingError
            raise missing(target.object_name)
        return held, is_current


_INLINE = Location(Where.INLINE)
_OF_ANOTHER_WRITE = (FRAGMENTS, LINEAGE, PAYLOAD)


def _new_record(
    container: ContainerRecord, name: str, attributes: Attributes, size_bytes: int, etag: str
) -> ObjectRecord:
    """Return the record of a new object, without write id, timestamps and location."""
    return ObjectRecord(
        RECORD_VERSION,
        container.account,
        container.name,
        name,
        container.id,
        ZERO,
        ZERO,
        ZERO,
        State.DATA,
        size_bytes,
        etag,
        attributes.content_type,
        dict(attributes.metadata),
        _of_new_write(attributes.system),
        b"",
    )


def _of_new_write(system: Mapping[str, str]) -> dict[str, str]:
    """Return system metadata without the entries that belong to another write."""
    return {name: value for name, value in system.items() if name not in _OF_ANOTHER_WRITE}


def _amended(held: Mapping[str, str], asked: Mapping[str, str]) -> dict[str, str]:
    """Return the new system metadata, keeping the present entries that belong to the payload."""
    system = _of_new_write(asked)
    for name in OF_PAYLOAD:
        system.pop(name, None)
        if name in held:
            system[name] = held[name]
    return system
