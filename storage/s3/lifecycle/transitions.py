"""Moves the versions whose lifecycle transitions are due to the policies of their new classes.

It is a reconciler without state: listings show each version's class, so a restarted keeper finds
what is left. It runs apart from expiration, which would otherwise wait for large copies. One node
works on a bucket, and each step is a request of its own, so that changes of the rings can proceed.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from atoll.world import World, wall_s
from storage.duties.failures import isolate, isolate_object
from storage.duties.worker_pool import work_off
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError, ObjectMissingError
from storage.model.link import is_dynamic, is_link
from storage.model.lock import protects
from storage.model.object import ObjectRecord
from storage.model.row import STORAGE_CLASS
from storage.model.version_rows import VersionEntry
from storage.placement.epochs import Epochs
from storage.proxy.manifest import Segment
from storage.proxy.objects.policy_migration import Spend
from storage.proxy.store import Store
from storage.s3.attributes.tags import tags_of
from storage.s3.configuration import Configurations
from storage.s3.configured_buckets import configured_buckets
from storage.s3.lifecycle.document import parse_lifecycle
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.lifecycle.rules import (
    MINIMUM,
    MINIMUMS,
    Calendar,
    Rule,
    Version,
    due_class,
    rule_that_ends,
    rules_on_tags,
)
from storage.s3.lifecycle.versions import walk_versions

VERSIONS_A_SCAN = 1000
MOVES_AT_ONCE = 4


@dataclass(slots=True)
class TransitionReport:
    """The result of one pass.

    Attributes:
        moved: number of versions that got their new class.
        moved_bytes: their total size.
        failed: number of versions that keep their class until a later pass.
    """

    moved: int = 0
    moved_bytes: int = 0
    failed: int = 0


class _Due(NamedTuple):
    bucket: ContainerRecord
    record: ObjectRecord
    storage_class: str
    policy: int


class TransitionWorker:
    """Applies the transitions of lifecycle rules.

    Args:
        epochs: registers requests with the version of the rings that they use.
        is_ours: tells whether this node works on a bucket.
        spend: charges copied bytes to the budget.
        day_s: length of a day in rules.
    """

    def __init__(
        self,
        world: World,
        store: Store,
        epochs: Epochs,
        is_ours: Callable[[ContainerRecord], bool],
        spend: Spend | None = None,
        day_s: float = 86_400.0,
    ) -> None:
        self._clock = world.clock
        self._store = store
        self._epochs = epochs
        self._is_ours = is_ours
        self._spend = spend
        self._day_s = day_s
        self._configurations = Configurations(store)
        self._report = TransitionReport()

    async def run_once(self) -> TransitionReport:
        """Make one pass over all buckets. On cancel: each version has its old or its new class.

        Raises:
            StoreError: the buckets cannot be listed.
        """
        self._report = TransitionReport()
        if not self._store.policies.has_tiers:
            return self._report
        with self._epochs.request():
            buckets = [
                (bucket.account, bucket.name)
                async for bucket in configured_buckets(self._store, LIFECYCLE, with_read_only=True)
                if self._is_ours(bucket)
            ]
        for account, name in buckets:
            marker: str | None = ""
            with isolate(f"bucket {name}"):
                while marker is not None:
                    with self._epochs.request():
                        due, marker = await self._scan(account, name, marker)
                    await work_off(due, self._try_move, MOVES_AT_ONCE)
        return self._report

    async def _scan(self, account: str, name: str, marker: str) -> tuple[list[_Due], str | None]:
        """Return the due versions among some names, and the last name; None at the bucket's end."""
        epoch = self._epochs.current
        bucket = await self._store.container(account, name)
        if bucket is None or bucket.move is not None or bucket.is_importing:
            return [], None
        rules = await self._configurations.get(bucket, LIFECYCLE, parse_lifecycle) or ()
        if not any(one.transitions or one.noncurrent_transitions for one in rules):
            return [], None
        calendar, count = Calendar(wall_s(self._clock), self._day_s), 0
        due: list[_Due] = []
        async with aclosing(walk_versions(self._store, bucket, marker)) as versions:
            async for entry, version in versions:
                is_awaited = count and epoch != self._epochs.current  # by a ring change or fence
                if (count >= VERSIONS_A_SCAN or is_awaited) and entry.name != marker:
                    return due, marker
                marker, count = entry.name, count + 1
                with isolate_object(bucket, entry.name, entry.version):
                    move = await self._decide(bucket, rules, entry, version, calendar)
                    due += [] if move is None else [move]
        return due, None

    async def _decide(
        self,
        bucket: ContainerRecord,
        rules: tuple[Rule, ...],
        entry: VersionEntry,
        version: Version,
        calendar: Calendar,
    ) -> _Due | None:
        """Decide whether to move a version. Its record is read only if it may be due."""
        policies = self._store.policies
        mapped = {
            name for one in policies.all for name in one.storage_classes if not one.is_deprecated
        }
        minimum = bucket.values.get(MINIMUM) or MINIMUMS[0]
        choose = partial(due_class, rules, calendar=calendar, classes=mapped, minimum=minimum)
        if entry.row is None or not (choose(version) or rules_on_tags(rules, version)):
            return None
        record = await self._store.object(bucket, entry.name, entry.version)
        if record is None or record.written != entry.row.created:
            return None
        is_large = is_dynamic(record) or (record.manifest_size_bytes and not record.parts)
        if record.is_expired(calendar.now_s) or is_large or is_link(record):
            return None  # the segments of a Swift large object are objects with rules of their own
        version = version._replace(tags=tags_of(record))
        storage_class = choose(version)
        policy = None if storage_class is None else policies.tier_of(storage_class)
        if storage_class is None or policy is None:
            return None
        is_locked = protects(record.system, calendar.now_s, bypass_governance=False)
        if not is_locked and rule_that_ends(rules, version, calendar) is not None:
            return None  # expiration takes precedence
        return _Due(bucket, record, storage_class, policy.number)

    async def _try_move(self, due: _Due) -> None:
        record = due.record
        item = f"the transition of {record.container}/{record.name} ({record.write_id.hex()})"
        # An overwrite or a deletion may come first.
        with isolate(item) as attempt, suppress(ObjectMissingError, ContainerMissingError):
            # A move that has begun is finished, so that all parts end up in the same class.
            with self._epochs.request():
                if not await self._configurations.is_current(due.bucket, LIFECYCLE):
                    return
            for segment in await self._segments(record):
                await self._move_part(due, segment)
            with self._epochs.request():
                bucket = await self._container(record.account, record.container)
                await self._store.transitions.move(
                    bucket, record, due.storage_class, due.policy, self._spend
                )
            self._report.moved += 1
            self._report.moved_bytes += record.size_bytes
        self._report.failed += attempt.has_failed

    async def _segments(self, record: ObjectRecord) -> tuple[Segment, ...]:
        """Return the parts of a multipart object; none for other objects."""
        if not record.parts:
            return ()
        with self._epochs.request():
            bucket = await self._container(record.account, record.container)
            manifest = await self._store.manifest(bucket, record)
        return () if manifest is None else manifest.segments

    async def _move_part(self, due: _Due, segment: Segment) -> None:
        """Move a part. It keeps its write id, so the manifest remains valid."""
        with self._epochs.request():
            parts = await self._container(due.record.account, segment.container)
            part = await self._store.object(parts, segment.name)
            if part is None:
                raise ObjectMissingError(segment.name)
            if part.system.get(STORAGE_CLASS) != due.storage_class:
                await self._store.transitions.move(
                    parts, part, due.storage_class, due.policy, self._spend
                )

    async def _container(self, account: str, name: str) -> ContainerRecord:
        container = await self._store.container(account, name)
        if container is None:
            raise ContainerMissingError(name)
        return container
