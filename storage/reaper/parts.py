"""The sweeper of parts: finds and removes parts and tier objects that nothing refers to.

Uploads and replaced composite objects normally remove their parts themselves, at once or through
the table `due`. A crash can prevent that. The sweeper finds what is left then: parts without an
upload or a composite object, tier objects without a record, and everything that a deleted bucket
left. A round is bounded, and the next one continues where it ended. On an idle device, it
only checks that the buckets still exist.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from atoll.world import World
from storage.device.scan_gate import ScanGate
from storage.duties.failures import isolate, isolate_object
from storage.model.checksum import DamagedError
from storage.model.container import TABLE, ContainerRecord, read_container
from storage.model.index import Index, IndexFailedError
from storage.model.listing import Query
from storage.model.reserved import (
    bucket_of_hidden,
    configuration_of,
    parts_of,
    uploads_of,
)
from storage.model.tiers import COMMIT_S_MAX, parse_tier_object
from storage.model.timestamp import seconds
from storage.placement.voters import Placement
from storage.proxy.garbage import HiddenObject, OrphanCollector, Proof
from storage.proxy.hidden_containers import find_owner, purge_hidden
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.proxy.multipart.parts import Parts, initiated_ms, upload_of
from storage.proxy.multipart.uploads import Uploads
from storage.proxy.store import Store

CONTAINERS_PER_ROUND: Final = 1000
UPLOADS_PER_ROUND: Final = 64
TIER_OBJECTS_PER_ROUND: Final = 256
TIER_AGE_S_MIN: Final = 3 * COMMIT_S_MAX


class PartSweeper:
    """Sweeps the hidden containers whose first voter is a device of this node.

    Args:
        world: clock.
        store: the engine.
        placement: the rings.
        indexes: the indexes of the devices of this node, by number.
        age_s_min: younger uploads are left alone, because their requests may still be running.
        idle_interval_s: the time between two sweeps of an idle device.
    """

    def __init__(
        self,
        world: World,
        store: Store,
        placement: Placement,
        indexes: Mapping[int, Index],
        age_s_min: float,
        idle_interval_s: float = 0.0,
    ) -> None:
        self._store = store
        self._placement = placement
        self._indexes = indexes
        # By default this outlasts `PARTS_GRACE_S`, so what clients delete stays out of the trash.
        self._collector = OrphanCollector(store, age_s_min, wait_factor=2)
        self._gates = {
            number: ScanGate(index, world.clock, max(age_s_min, TIER_AGE_S_MIN), idle_interval_s)
            for number, index in indexes.items()
        }
        self._is_idle = self._must_repeat = False
        self._reclaimer = PartReclaimer(store)
        self._parts = Parts(store)
        self._uploads = Uploads(store)
        self._device, self._key = 0, b""
        self._container: ContainerRecord | None = None
        self._marker = ""

    async def run_once(self) -> int:
        """Sweep the next page; return how many parts and uploads were removed.

        On cancel: a later call removes the rest.
        """
        return sum(await self._collector.collect_due(isolate)) + await self._sweep_next()

    async def _sweep_next(self) -> int:
        if self._container is None:
            self._container, self._marker = self._next_container(), ""
        container = self._container
        if container is None:
            return 0
        self._container = None  # if this one fails, the next call continues with another
        try:
            with isolate(f"container {container.account}/{container.name}"):
                return await self._sweep(container)
        except BaseException:  # a cancellation, possibly in a group
            # The marker has passed the interrupted item, so even an idle device is swept again.
            self._container, self._must_repeat = container, True
            raise
        self._must_repeat = True
        return 0

    async def _sweep(self, container: ContainerRecord) -> int:
        bucket = await find_owner(self._store, container.account, container.name)
        if bucket is None:
            return await purge_hidden(self._store, container.account, container.name)
        if self._is_idle or container.name == configuration_of(bucket):
            return 0
        if container.name == parts_of(bucket):
            removed, is_done = 0, await self._sweep_parts(container, bucket)
        elif container.name == uploads_of(bucket):
            removed, is_done = await self._sweep_uploads(container, bucket)
        else:
            removed, is_done = 0, await self._sweep_tier(container)
        self._container = None if is_done else container
        return removed

    async def _sweep_parts(self, container: ContainerRecord, bucket: ContainerRecord) -> bool:
        """Search the next uploads for unused parts; return whether they were the last."""
        for _ in range(UPLOADS_PER_ROUND):
            name = await self._parts.next_upload(container, self._marker)
            if name is None:
                return True
            self._marker = name
            with isolate_object(container, name) as attempt:
                key, upload_id = upload_of(name)
                if self._collector.is_abandoned(initiated_ms(upload_id) / 1000):
                    parts, proof = await self._reclaimer.find(bucket, key, upload_id)
                    self._collect_later(attempt.item, parts, proof)
            self._must_repeat |= attempt.has_failed
        return False

    async def _sweep_uploads(
        self, container: ContainerRecord, bucket: ContainerRecord
    ) -> tuple[int, bool]:
        """Remove uploads to an earlier bucket of the same name."""
        query = Query(UPLOADS_PER_ROUND, self._marker)
        entries = await self._store.list_objects(container, query)
        removed = 0
        for entry in entries:
            self._marker = entry.name
            with isolate_object(container, entry.name) as attempt:
                removed += await self._uploads.discard_foreign(container, bucket, entry.name)
            self._must_repeat |= attempt.has_failed
        return removed, len(entries) < UPLOADS_PER_ROUND

    async def _sweep_tier(self, container: ContainerRecord) -> bool:
        """Search the next tier objects for unused ones; return whether they were the last."""
        account = container.account
        if (current := await self._store.container(account, container.name)) is None:
            return True  # a crash left its record on a minority, or it was deleted
        query = Query(TIER_OBJECTS_PER_ROUND, self._marker)
        entries = await self._store.list_objects(container, query)
        for name, row in entries:
            self._marker = name
            if row and self._collector.is_abandoned(seconds(row.timestamp), TIER_AGE_S_MIN):
                with isolate_object(container, name) as attempt:
                    target = parse_tier_object(container, name)
                    proof = partial(self._store.tiers.is_unused, account, target)
                    if await proof():
                        candidates = await self._collector.identify(current, [name])
                        self._collect_later(attempt.item, candidates, proof)
                self._must_repeat |= attempt.has_failed
        return len(entries) < TIER_OBJECTS_PER_ROUND

    def _collect_later(self, label: str, candidates: Sequence[HiddenObject], proof: Proof) -> None:
        async def prove() -> bool | Sequence[bool]:
            # Without a confirmed time, this node's clock alone decides what has expired.
            return self._store.time.confirmed_s() > 0 and await proof()

        self._collector.collect_later(label, candidates, prove)
        self._must_repeat |= bool(candidates)  # the collector may fail, or have no capacity

    def _next_container(self) -> ContainerRecord | None:
        """Return the next hidden container, or None if this round's share has none.

        After the last container of the last device, the next call starts again at the first.
        """
        numbers = sorted(self._indexes)
        if not numbers:  # a node without devices
            return None
        if self._device >= len(numbers):
            self._device, self._key = 0, b""
        number = numbers[self._device]
        if self._must_repeat:
            self._must_repeat = False
            self._gates[number].repeat()
        try:
            if not self._key:
                self._is_idle = not self._gates[number].try_start()
            found = self._scan(number)
        except IndexFailedError:
            found = None  # the audit fails the device
            self._key = b""
        if not self._key:
            self._device += 1
        return found

    def _scan(self, number: int) -> ContainerRecord | None:
        """Search a share of a device's containers for a hidden one; remember where to continue."""
        with self._indexes[number].snapshot() as snapshot:
            seen = 0
            for key, _ in snapshot.scan(TABLE, self._key):
                seen += 1
                self._key = key + b"\0"
                try:
                    record = read_container(snapshot, key)
                except DamagedError:
                    continue  # damaged; the audit counts it
                if record is not None and self._is_ours(number, key, record):
                    return record
                if seen >= CONTAINERS_PER_ROUND:
                    return None
        self._key = b""
        return None

    def _is_ours(self, number: int, key: bytes, record: ContainerRecord) -> bool:
        is_hidden = record.alive and bucket_of_hidden(record.name) != ""
        return is_hidden and self._placement.container(key)[0] == number
