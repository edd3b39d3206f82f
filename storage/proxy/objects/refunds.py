"""Takes the parts and tier objects of replaced records out of counters and quotas.

They stay stored for a while, so that downloads can finish. A *refund* amends each of them so that
its row counts no bytes. Devices note the refunds that are owed (`storage.model.refunds`). Whoever
shows a usage, or is about to refuse a write, first collects the notes; the keeper settles the rest.
This module never deletes an object.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from atoll.branch import Branch
from atoll.concurrency import gather
from atoll.world import wall_s
from storage.device.transaction import PARTS_GRACE_S
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    StoreError,
    UnavailableError,
)
from storage.model.features import REFUNDS
from storage.model.listing import Query
from storage.model.mutation import ClearDue
from storage.model.object import REFUNDED, ObjectRecord, dated
from storage.model.refunds import Refund, refund_scope
from storage.model.reserved import is_reserved, parts_of
from storage.model.row import STORAGE_CLASS
from storage.model.tiers import TierObject, tier_object_of
from storage.model.timestamp import Timestamp, seconds
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.quorum import majority
from storage.proxy.engine import Engine
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.proxy.multipart.parts import upload_prefix
from storage.proxy.multipart.uploads import Uploads
from storage.proxy.objects.amendments import Amendments
from storage.proxy.policy_moves import change_at_home
from storage.proxy.registers.reachable import for_reader
from storage.replica import reads

PAGE: Final = 256
NOTES_AT_ONCE: Final = 4
PARTS_AT_ONCE: Final = 8
DEADLINE_S: Final = 5.0
"""How long a request works on refunds. The keeper does what is left."""
_PARTS_PAGE: Final = 1000
_REFUNDED = Branch("quota: a part or tier object of a replaced record stopped counting")


class Refunds:
    """Settles refunds. Each step may be repeated or cancelled, also by several processes."""

    def __init__(self, context: EngineContext, engine: Engine, amendments: Amendments) -> None:
        self._world = context.world
        self._placement = context.placement
        self._voters = context.voters
        self._engine = engine
        self._amendments = amendments

    async def collect(self, account: str, bucket: str = "") -> None:
        """Settle the refunds that devices have noted for an account, or for one of its buckets.

        Raises:
            UnavailableError: some may be left, so the usage may be too high.
        """
        if is_reserved(account) or not self._engine.features.is_active(REFUNDS):
            return
        scope, after = refund_scope(account, bucket), b""
        token = for_reader.set(False)  # a refund is final, so no minority may answer for it
        try:
            with trio.fail_after(DEADLINE_S):
                while after := await self._collect_page(scope, after):
                    pass
        except (StoreError, trio.TooSlowError) as error:
            raise UnavailableError(
                f"deleted objects may still count in {account}/{bucket}"
            ) from error
        finally:
            for_reader.reset(token)

    async def try_collect(self, account: str, bucket: str = "") -> None:
        """Do what `collect` can, for a reader that prefers a high usage to an error."""
        with suppress(UnavailableError):
            await self.collect(account, bucket)

    async def _collect_page(self, scope: bytes, after: bytes) -> bytes:
        """Settle a page of each device's notes; return where to continue, or nothing at the end."""
        pages = await self._voters.read_each(
            lambda replica: replica.read(reads.REFUNDS, scope, after, PAGE), None, self._are_enough
        )
        notes = {note.key: note for page in pages.values() for note in page}
        holders: dict[bytes, list[int]] = {key: [] for key in notes}
        for number, page in pages.items():
            for note in page:
                holders[note.key].append(number)
        await gather(
            lambda note: self.settle(note, holders[note.key]), notes.values(), NOTES_AT_ONCE
        )
        if not self._are_enough(pages):
            raise UnavailableError("too few devices reported their refunds")
        return min((page[-1].key for page in pages.values() if len(page) == PAGE), default=b"")

    def _are_enough(self, answered: Collection[int]) -> bool:
        """Return whether some devices include one of each majority that can accept a deletion."""
        silent = self._voters.replicas.keys() - set(answered)
        return not silent or all(
            len(silent.intersection(voters)) < majority(len(voters))
            for policy in self._placement.policies
            for voters in set(self._placement.voters_of_objects(policy))
        )

    async def settle(self, note: Refund, holders: Iterable[int]) -> None:
        """Refund what a majority no longer refers to, and remove the note from some devices.

        If the record is not replaced yet, the devices that replace it later write their own notes.
        """
        is_active = self._engine.features.is_active(REFUNDS)
        owner = await self._engine.container(note.account, note.container) if is_active else None
        if owner is not None:
            with suppress(ContainerMissingError):
                if note.tier_object:
                    await self._settle_tier_object(owner.local, note)
                elif not await self._settle_parts(owner.local, note):
                    return
        groups = {number: [ClearDue(note.key)] for number in holders}
        await self._voters.write(groups, list(groups))

    async def _settle_tier_object(self, owner: ContainerRecord, note: Refund) -> None:
        target = TierObject(*note.tier_object)
        record = await self._engine.trace_object(owner, note.name, target.owner_version)
        if record is not None and record.changed > note.changed and not target.is_used_by(record):
            await self._refund_tier_object(owner.account, target)

    async def _settle_parts(self, bucket: ContainerRecord, note: Refund) -> bool:
        """Refund the parts that no manifest names; return false if the note must wait."""
        engine, upload_id = self._engine, note.upload_id
        container = await engine.recent_container(bucket.account, parts_of(bucket))
        parts = await self._counted_parts(container, note) if container else []
        if container is None or not parts:
            return True
        upload = await Uploads(engine).find(bucket, note.name, upload_id)
        if upload is not None and upload.completion is None:
            # Its completion has yet to end. If that died, the parts count as an open upload's.
            return wall_s(self._world.clock) - seconds(note.replaced) > PARTS_GRACE_S
        composites = await PartReclaimer(engine).composites_of(bucket, note.name, upload_id)
        used = {segment.name for _, manifest in composites for segment in manifest.segments}
        names = [name for name in parts if name not in used]
        names.sort(key=lambda _: self._world.random.random())  # so that keepers share the work
        await gather(partial(self._refund, container), names, PARTS_AT_ONCE)
        return True

    async def _counted_parts(self, container: ContainerRecord, note: Refund) -> list[str]:
        """List the parts that still count, or whose tier object may."""
        query = Query(_PARTS_PAGE, prefix=upload_prefix(note.name, note.upload_id))
        names: list[str] = []
        while True:
            page = await self._engine.list_objects(container, query)
            for name, row in page:
                if row and (row.counted_size_bytes or STORAGE_CLASS in (row.extra or ())):
                    names.append(name)
            if len(page) < _PARTS_PAGE:
                return names
            query = query._replace(marker=page[-1].name)

    async def _refund_tier_object(self, account: str, target: TierObject) -> None:
        tier = await self._engine.recent_container(account, target.container)
        if tier is not None:
            await self._refund(tier, target.name)

    async def _refund(self, container: ContainerRecord, name: str) -> None:
        await trio.lowlevel.checkpoint()  # a local read does not yield
        record = await self._engine.object(container, name)
        if record is None:
            return
        if (target := tier_object_of(record)) is not None:
            await self._refund_tier_object(container.account, target)
        elif record.counted_size_bytes or await self._is_counted(container, name):
            with suppress(ObjectMissingError):
                await change_at_home(self._amendments.rewrite, container, name, _refunded, None)
                _REFUNDED.reached()

    async def _is_counted(self, container: ContainerRecord, name: str) -> bool:
        """Look at the row, because another process may have amended only the record so far."""
        entries = await self._engine.list_objects(container, Query(1, prefix=name))
        return any(row is not None and row.counted_size_bytes for _, row in entries)


def _refunded(record: ObjectRecord, timestamp: Timestamp) -> ObjectRecord:
    amended = record._replace(changed=timestamp, system={**record.system, REFUNDED: "1"})
    return dated(amended, record.written, record.modified)
