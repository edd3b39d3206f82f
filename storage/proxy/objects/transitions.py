"""Moves the payload of one version to another storage policy, and changes its storage class.

1. The stored bytes are copied to a tier object, and compared by their BLAKE3. Encrypted bytes stay
   encrypted, so no key is needed.
2. The record is amended to point to it, if it still has the same payload. Each device drops the old
   payload in the same transaction. An overwrite or a deletion that came first wins.

A crash between the steps leaves the version as it was, and a tier object for the sweeper.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import cast

from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, UnavailableError
from storage.model.object import ObjectRecord, dated, is_same_payload
from storage.model.row import STORAGE_CLASS
from storage.model.tiers import TierObject, new_tier_object, pointing_to, tier_object_of
from storage.model.timestamp import HybridClock, Timestamp
from storage.proxy.engine import Attributes, OpenedPayload, Shown, Trailer, Versioning
from storage.proxy.objects.amendments import Amendments
from storage.proxy.objects.objects import Objects
from storage.proxy.objects.policy_migration import Spend, StoredBody
from storage.proxy.objects.put import NewObject, Puts
from storage.proxy.objects.tier_objects import TierObjects
from storage.proxy.objects.tier_reading import TierReader
from storage.proxy.policy_moves import change_at_home


class Transitions:
    """The transitions of a store."""

    def __init__(
        self,
        clock: HybridClock,
        objects: Objects,
        reader: TierReader,
        tiers: TierObjects,
        puts: Puts,
        amendments: Amendments,
    ) -> None:
        self._clock = clock
        self._objects = objects
        self._reader = reader
        self._tiers = tiers
        self._puts = puts
        self._amendments = amendments

    async def move(
        self,
        container: ContainerRecord,
        record: ObjectRecord,
        storage_class: str,
        policy: int,
        spend: Spend | None = None,
    ) -> None:
        """Give a version another storage class, and store its payload in a policy. Safe to repeat.

        The manifest of a composite stays where it is; move its parts first.

        On cancel: the version has its old or its new class, and the same bytes.

        Args:
            record: the version, as it was read earlier.
            spend: waits for the budget of the bytes that are copied.

        Raises:
            ObjectMissingError: the version was replaced, deleted or moved meanwhile.
            PayloadLostError: no replica has an undamaged payload.
            QuotaExceededError: the account's quota for the policy is used up.
        """
        present = tier_object_of(record)
        is_there = policy == (container.policy if present is None else present.policy)
        if is_there or record.manifest_size_bytes:
            await self._commit(container, record, storage_class, None)
            return
        found = await self._objects.find_with_payload(container, record.name, record.version_id)
        if found is None or not _is_unchanged(found[0], record):
            raise ObjectMissingError(record.name)
        target = new_tier_object(container, record, policy, self._clock.now())
        source, stored = await self._reader.resolve(*found)
        copy = await self._copy(source, stored, target, spend)
        async with self._tiers.committing(record.account, target, copy.changed):
            if copy.payload_digest != source.payload_digest:
                raise UnavailableError(f"{record.name}: the copy differs from the stored payload")
            await self._commit(container, record, storage_class, target)

    async def _copy(
        self, source: ObjectRecord, stored: OpenedPayload, target: TierObject, spend: Spend | None
    ) -> ObjectRecord:
        tier = await self._tiers.container(source.account, target)
        size_bytes = source.stored_size_bytes
        trailer = Trailer({}, Shown(source.size_bytes, source.etag) if source.is_sealed else None)
        async with (
            stored as payload,
            aclosing(cast(AsyncGenerator[bytes], payload.read(0, size_bytes))) as chunks,
        ):
            body, attributes = StoredBody(chunks, spend, trailer), Attributes("", {}, {})
            new = NewObject(
                tier, target.name, attributes, body, size_bytes, None, None, Versioning.OFF
            )
            return await self._puts.put(new, is_transition=True)

    async def _commit(
        self,
        container: ContainerRecord,
        record: ObjectRecord,
        storage_class: str,
        target: TierObject | None,
    ) -> None:
        def rewrite(current: ObjectRecord, timestamp: Timestamp) -> ObjectRecord:
            if not _is_unchanged(current, record):
                raise ObjectMissingError(record.name)
            system = {**current.system, STORAGE_CLASS: storage_class}
            changed = current._replace(changed=timestamp, system=system)
            changed = dated(changed, current.written, current.modified)
            return changed if target is None else pointing_to(changed, target)

        await change_at_home(
            self._amendments.rewrite, container, record.name, rewrite, record.version_id
        )


def _is_unchanged(current: ObjectRecord, record: ObjectRecord) -> bool:
    """Tell whether a version still has its payload. One that is imported again keeps its id."""
    return is_same_payload(current, record) and current.created == record.created
