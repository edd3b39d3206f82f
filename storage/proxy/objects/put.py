"""A PUT from top to bottom: connect, transfer, decide, answer. Begin with `Puts.put`."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final, NamedTuple

from atoll.cohort import keep_step
from atoll.world import wall_s
from storage.model.container import ContainerRecord, Stage
from storage.model.errors import EtagMismatchError, UnavailableError
from storage.model.object import (
    FRAGMENTS,
    LINEAGE,
    PAYLOAD,
    RECORD_VERSION,
    REFUNDED,
    STORED_SIZE,
    TIER,
    TIMES,
    Location,
    ObjectRecord,
    State,
    Where,
)
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.row import STORAGE_CLASS
from storage.model.tiers import new_tier_object, pointing_to
from storage.model.timestamp import ZERO, Timestamp, seconds
from storage.proxy.engine import (
    Attributes,
    Body,
    BytesBody,
    Condition,
    Shown,
    Versioning,
    trailer_of,
)
from storage.proxy.objects.grafts import Graft, Grafts
from storage.proxy.objects.policy_migration import NameMigration
from storage.proxy.objects.stored import StoredPayloads
from storage.proxy.objects.tier_objects import TierObjects
from storage.proxy.payloads.copies import Spread, is_refusal
from storage.proxy.payloads.encryption import StoreEncryption
from storage.proxy.payloads.upload import Intake
from storage.proxy.quotas.quotas import Charge, Quotas
from storage.proxy.registers.recorder import Judge
from storage.proxy.registers.records import Records
from storage.proxy.registers.writes import Target
from storage.replica.interface import UploadMode

_INLINE: Final = Location(Where.INLINE)
_OF_ANOTHER_WRITE: Final = (FRAGMENTS, LINEAGE, PAYLOAD, REFUNDED, TIER)


class NewObject(NamedTuple):
    """What is to be stored; `storage.proxy.engine.Engine.put_object` describes the fields.

    If the body is a manifest, `composite` has the size and ETag that readers see. An imported
    version has a `graft` instead of a condition.
    """

    container: ContainerRecord
    name: str
    attributes: Attributes
    body: Body
    size_bytes: int | None
    etag: str | None
    condition: Condition | None
    versioned: Versioning
    composite: Shown | None = None
    graft: Graft | None = None


class Puts:
    """Stores objects."""

    def __init__(
        self,
        records: Records,
        payloads: StoredPayloads,
        quotas: Quotas,
        migration: NameMigration,
        tiers: TierObjects,
        encryption: StoreEncryption,
    ) -> None:
        self._context = records.context
        self._encryption = encryption
        self._placement = records.context.placement
        self._tiers = tiers
        self._clock = records.context.clock
        self._writes = records.writes
        self._recorder = records.recorder
        self._payloads = payloads
        self._quotas = quotas
        self._migration = migration
        self._grafts = Grafts(records)

    async def put(
        self, new: NewObject, write_id: Timestamp | None = None, *, is_transition: bool = False
    ) -> ObjectRecord:
        """Store an object, and answer with its record once it is durable and listed.

        Args:
            is_transition: whether its bytes only move within their bucket; see `Quotas.charge`.
        """
        if self._encryption.is_default and new.composite is None and new.size_bytes != 0:
            new = await self._encrypted(new)
        # Connect: find the devices, and refuse what must fail before the client sends its body.
        container = await self._home(new) if new.container.is_moving else new.container
        target = self._writes.target(container, new.name)
        judge = self._recorder.of_living(container, new.condition)
        if judge is not None:
            await self._recorder.check(target, judge)
        is_plain = new.composite is None  # the segments of a composite were charged already
        if is_plain and STORAGE_CLASS in new.attributes.system:
            tier = self._placement.known.tier_of(new.attributes.system[STORAGE_CLASS])
            if tier is not None and tier.number != container.policy:
                return await self._put_in_tier(new, target, judge, tier.number, write_id)
        size_bytes = new.size_bytes if is_plain else 0
        charge = await self._quotas.charge(container, size_bytes, is_transition=is_transition)

        with charge:
            judge = charge.guard(judge)
            write_id = write_id or self._clock.now()
            payloads = self._payloads
            inline_bytes_max = payloads.inline_bytes_max(target.name)
            files: Spread | None = None
            try:
                # Transfer: a small body stays in memory, a large one goes to unnamed files.
                body = charge.meter(new.body) if is_plain else new.body
                if new.size_bytes is not None and new.size_bytes <= inline_bytes_max:
                    intake = await payloads.intakes.take_small(body, new.size_bytes)
                else:
                    files = self._spread(new, target, write_id)
                    intake = await payloads.intakes.take(
                        body, files, new.size_bytes, inline_bytes_max
                    )
                record = _describe(new, write_id, intake)
                if new.graft is not None:
                    record = new.graft.apply(record)

                # Decide: the devices take record and row together, if the condition still holds.
                if files is not None and intake.inline is None:
                    return await self._decide_on_files(new, target, record, judge, charge, files)
                await keep_step()
                await charge.confirm(record.counted_size_bytes)
                payload = intake.inline or b""
                if new.graft is not None:
                    return await self._grafts.store(target, record, new.graft, None, payload)
                return await self._recorder.store(
                    target, record, judge, new.versioned, payload=payload
                )
            finally:
                if files is not None:
                    files.abandon()

    def _spread(self, new: NewObject, target: Target, write_id: Timestamp) -> Spread:
        is_internal = new.container.account == SYSTEM_ACCOUNT  # such as the segments of volumes
        mode = UploadMode.UNCACHED if is_internal else UploadMode.PLAIN
        return self._payloads.spread(
            target.name, write_id, new.size_bytes, target.container_voters, mode
        )

    async def _encrypted(self, new: NewObject) -> NewObject:
        if not await self._encryption.is_needed(new.container, new.attributes):
            return new
        attributes, body, size_bytes, etag = self._encryption.encrypt(
            new.container, new.name, new.attributes, new.body, new.size_bytes, new.etag
        )
        return new._replace(attributes=attributes, body=body, size_bytes=size_bytes, etag=etag)

    async def _put_in_tier(
        self,
        new: NewObject,
        target: Target,
        judge: Judge | None,
        policy: int,
        write_id: Timestamp | None,
    ) -> ObjectRecord:
        """Store the payload in another policy, then a record that points to it."""
        charge = await self._quotas.charge(target.container, 0)  # the tier object has the bytes
        with charge:
            write_id, account = write_id or self._clock.now(), new.container.account
            owner = _describe(new._replace(body=BytesBody(), etag=None), write_id, Intake())
            if new.graft is not None:
                owner = new.graft.apply(owner)
            place = new_tier_object(new.container, owner, policy, self._clock.now())
            tier = await self._tiers.container(account, place)
            bare = Attributes("", {}, {})
            stored = await self.put(
                NewObject(
                    tier, place.name, bare, new.body, new.size_bytes, new.etag, None, Versioning.OFF
                )
            )
            trailer = {key: one for key, one in of_new_write(stored.system).items() if key != TIMES}
            system = {**owner.system, **trailer}
            owner = owner._replace(size_bytes=stored.size_bytes, etag=stored.etag, system=system)
            async with self._tiers.committing(account, place, stored.changed):
                await charge.confirm(0)
                record = pointing_to(owner, place)
                if new.graft is not None:
                    return await self._grafts.store(target, record, new.graft)
                return await self._recorder.store(
                    target, record, charge.guard(judge), new.versioned
                )

    async def _home(self, new: NewObject) -> ContainerRecord:
        """Take the name along if its container is moving; see `storage.proxy.policy_moves`."""
        move = new.container.move
        if move is None or move.stage is not Stage.NOW:
            return new.container
        await self._migration.carry(new.container, new.name)
        return new.container.moved

    async def _decide_on_files(
        self,
        new: NewObject,
        target: Target,
        record: ObjectRecord,
        judge: Judge | None,
        charge: Charge,
        files: Spread,
    ) -> ObjectRecord:
        """Make the files durable first, and remove them if surely no record names them."""
        try:
            publish = partial(files.publish, record)
            published = await charge.confirm_after(publish, record.counted_size_bytes)
            if FRAGMENTS in published.system:
                self._require_recent(record)
        except BaseException:
            await files.discard()
            raise
        record.system.update(published.system)
        record = record._replace(payload_digest=published.payload_digest)
        locations, image = published.locations, published.image
        try:
            if new.graft is not None:
                return await self._grafts.store(target, record, new.graft, locations, image)
            return await self._recorder.store(
                target, record, judge, new.versioned, locations=locations, payload=image
            )
        except Exception as error:  # not if cancelled: the record may have been sent
            if is_refusal(error):
                await files.discard()
            raise

    def _require_recent(self, record: ObjectRecord) -> None:
        """Refuse a write that a keeper may take for abandoned, because the clock was set forward.

        A body takes at most one request deadline, and keepers remove fragments after two.
        """
        age_s = wall_s(self._context.world.clock) - seconds(record.payload_id)
        if age_s > 1.5 * self._context.settings.request_deadline_s:
            raise UnavailableError(f"{record.name}: the upload stalled, or the clock was set")


def _describe(new: NewObject, write_id: Timestamp, intake: Intake) -> ObjectRecord:
    """Return the record of a body that has arrived, still without timestamps.

    Raises:
        EtagMismatchError: it is not what the client announced.
    """
    attributes, trailer = new.attributes, trailer_of(new.body)
    if new.etag is not None and new.etag != intake.etag:
        raise EtagMismatchError(intake.etag, new.etag)
    system = of_new_write(attributes.system)
    system.update(trailer.system)
    if new.composite is None and trailer.shown is not None:
        system[STORED_SIZE] = str(intake.size_bytes)
    shown = trailer.shown if new.composite is None else new.composite
    return ObjectRecord(
        RECORD_VERSION,
        new.container.account,
        new.container.name,
        new.name,
        new.container.id,
        write_id,
        ZERO,
        ZERO,
        State.DATA,
        intake.size_bytes if shown is None else shown.size_bytes,
        intake.etag if shown is None or shown.etag is None else shown.etag,
        attributes.content_type,
        dict(attributes.metadata),
        system,
        intake.payload_digest,
        location=Location() if intake.inline is None else _INLINE,
        is_null=new.versioned is not Versioning.ENABLED,
        manifest_size_bytes=0 if new.composite is None else intake.size_bytes,
    )


def of_new_write(system: Mapping[str, str]) -> dict[str, str]:
    """Return system metadata without the entries that belong to another write."""
    return {name: value for name, value in system.items() if name not in _OF_ANOTHER_WRITE}
