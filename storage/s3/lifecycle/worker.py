"""The lifecycle worker: deletes what is due by the rules of all buckets.

It is a reconciler. It goes through all buckets with rules, one page of versions at a time. The
store records its progress, so a restarted keeper continues where the last one stopped. Every
deletion has the condition that the object is unchanged, so an object that was replaced meanwhile is
kept. The engine enforces object lock, so locked versions are kept, too. If a client changes a
bucket's rules or versioning, the rest of that bucket waits for the next pass.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import NamedTuple

from atoll.ticking import is_idle
from atoll.world import World, wall_s
from storage.duties.failures import isolate, isolate_object
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    LockedError,
    ObjectMissingError,
    PreconditionFailedError,
)
from storage.model.link import is_dynamic, is_link
from storage.model.object import ObjectRecord
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.version_rows import VersionEntry
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.multipart.errors import NoSuchUploadError
from storage.proxy.multipart.multipart import Multipart
from storage.proxy.multipart.uploads import UploadQuery
from storage.proxy.objects.deletions import IfNoncurrent
from storage.proxy.system_containers import ensure_container
from storage.s3.attributes.tags import tags_of
from storage.s3.attributes.versions import versioning_of
from storage.s3.configuration import Configurations
from storage.s3.configured_buckets import configured_buckets
from storage.s3.lifecycle.document import NONCURRENT_KEPT_MAX, parse_lifecycle
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.lifecycle.rules import (
    Calendar,
    Rule,
    Version,
    due_s,
    rule_that_ends,
    rules_on_tags,
)
from storage.s3.lifecycle.versions import walk_versions

PAGE = 1000
VERSIONS_A_ROUND_MAX = 10_000
_PROGRESS = "lifecycle"
_MS_PER_S = 1000


@dataclass(slots=True)
class LifecycleReport:
    """The result of one run.

    Attributes:
        versions: number of checked versions.
        expired: number of deleted current versions.
        removed: number of noncurrent versions and delete markers removed for good.
        aborted: number of aborted uploads.
        kept: number of due versions that were locked, or replaced meanwhile.
        is_complete: whether the run reached the end of the last bucket.
    """

    versions: int = 0
    expired: int = 0
    removed: int = 0
    aborted: int = 0
    kept: int = 0
    is_complete: bool = False


class Progress(NamedTuple):
    """The progress of a pass over all buckets.

    Attributes:
        bucket: the current bucket; empty before the first one.
        key: the last finished key in it; empty before the first one.
    """

    bucket: str = ""
    key: str = ""


class _RulesChangedError(Exception):
    """The bucket, its rules or its versioning changed after the rules were read."""


class Lifecycle:
    """Applies lifecycle rules.

    Args:
        world: provides the clock.
        engine: the store.
        multipart: uploads in the store.
        day_s: length of a day in rules.
    """

    def __init__(
        self, world: World, engine: Engine, multipart: Multipart, day_s: float = 86_400.0
    ) -> None:
        self._clock = world.clock
        self._engine = engine
        self._multipart = multipart
        self._day_s = day_s
        self._configurations = Configurations(engine)
        self._unstored: Progress | None = None

    async def run_once(
        self,
        versions_max: int = VERSIONS_A_ROUND_MAX,
        is_interrupted: Callable[[], bool] = lambda: False,
    ) -> LifecycleReport:
        """Continue the pass for some versions. On cancel: the rest is done later.

        Args:
            versions_max: after so many versions the run ends, once the current name is finished.
            is_interrupted: ends the run earlier in the same way, so that its progress is stored.
        """
        report = LifecycleReport()

        def must_stop() -> bool:
            return report.versions >= versions_max or is_interrupted()

        stored = await self._progress()
        progress, self._unstored = self._unstored or stored, None
        async with aclosing(
            configured_buckets(self._engine, LIFECYCLE, progress.bucket)
        ) as buckets:
            async for bucket in buckets:
                start = progress.key if bucket.name == progress.bucket else ""
                now_s = min(wall_s(self._clock), self._engine.time.confirmed_s())
                calendar = Calendar(now_s, self._day_s)
                stopped = None
                with isolate(f"bucket {bucket.name}"), suppress(_RulesChangedError):
                    stopped = await self._walk(bucket, start, calendar, report, must_stop)
                if stopped is not None:
                    progress = Progress(bucket.name, stopped)
                    # A pass that finds nothing due must not keep idle disks from sleeping.
                    if is_idle() and not (report.expired or report.removed):
                        self._unstored = progress
                    else:
                        await self._keep(progress)
                    return report
        if stored != Progress():
            await self._keep(Progress())
        report.is_complete = True
        return report

    async def _walk(
        self,
        bucket: ContainerRecord,
        start: str,
        calendar: Calendar,
        report: LifecycleReport,
        must_stop: Callable[[], bool],
    ) -> str | None:
        """Apply a bucket's rules to the names after a given one.

        Returns:
            The last finished name if the run ended; None at the end of the bucket.

        Raises:
            _RulesChangedError: something is due by rules that no longer apply.
        """
        rules = await self._configurations.get(bucket, LIFECYCLE, parse_lifecycle) or ()
        if not start:
            with isolate(f"the uploads of bucket {bucket.name}", _RulesChangedError):
                await self._abort_uploads(bucket, rules, calendar, report)
        name = start
        needs_sizes = any(rule.filter.has_size for rule in rules)
        walk = walk_versions(self._engine, bucket, start, needs_sizes=needs_sizes)
        newest: list[bytes] = []  # the name's versions so far, as many as a rule can keep
        async with aclosing(walk) as versions:
            async for entry, version in versions:
                if entry.name != name:
                    if must_stop():
                        return name
                    name, newest = entry.name, []
                report.versions += 1
                with isolate_object(bucket, entry.name, entry.version, _RulesChangedError):
                    rule = await self._due_rule(bucket, rules, entry, version, calendar)
                    if rule and await self._has_kept_versions(bucket, rule, version, newest):
                        await self._remove(bucket, entry, version, report)
                # A replaced null version is listed beside its successor until its row is removed.
                if len(newest) <= NONCURRENT_KEPT_MAX and entry.version not in newest:
                    newest.append(entry.version)
        return None

    async def _confirm_rules(self, bucket: ContainerRecord) -> None:
        if not await self._configurations.is_current(bucket, LIFECYCLE):
            raise _RulesChangedError

    async def _has_kept_versions(
        self, bucket: ContainerRecord, rule: Rule, version: Version, newest: list[bytes]
    ) -> bool:
        """Return whether the current version and those that a rule keeps still exist.

        If a client has deleted one since the listing, an older version has taken its place.
        """
        if version.replaced_s is None:
            return True
        for kept in newest[: rule.noncurrent_kept + 1]:
            if await self._engine.object(bucket, version.name, kept) is None:
                return False
        return len(newest) > rule.noncurrent_kept

    async def _due_rule(
        self,
        bucket: ContainerRecord,
        rules: tuple[Rule, ...],
        entry: VersionEntry,
        version: Version,
        calendar: Calendar,
    ) -> Rule | None:
        """Return a rule that removes a version. Its record is read only if a rule needs it."""
        due = rule_that_ends(rules, version, calendar)
        needs_record = rules_on_tags(rules, version) if due is None else due.filter.has_size
        if version.is_marker or not needs_record:
            return due
        record = await self._engine.object(bucket, entry.name, entry.version)
        if record is None:
            return None
        # A reference is listed with its own size if it has a body, or could not be followed.
        if (is_link(record) or is_dynamic(record)) and version.size_bytes == record.size_bytes:
            rules = tuple(rule for rule in rules if not rule.filter.has_size)
        return rule_that_ends(rules, version._replace(tags=tags_of(record)), calendar)

    async def _remove(
        self,
        bucket: ContainerRecord,
        entry: VersionEntry,
        version: Version,
        report: LifecycleReport,
    ) -> None:
        """Remove a version, unless it was replaced or has become current since it was listed."""
        written = None if entry.row is None else entry.row.created

        def is_unchanged(current: ObjectRecord | None, /) -> None:
            if current is None or current.written != written:
                raise PreconditionFailedError("another version took its place")

        await self._confirm_rules(bucket)
        try:
            if version.replaced_s is None and not version.is_marker:
                versioned = versioning_of(bucket)
                await self._engine.delete_object(
                    bucket, entry.name, is_unchanged, versioned=versioned
                )
                report.expired += 1
            else:
                is_current = version.replaced_s is None
                condition = is_unchanged if is_current else IfNoncurrent(is_unchanged)
                await self._engine.delete_version(bucket, entry.name, entry.version, condition)
                report.removed += 1
        except (PreconditionFailedError, LockedError):
            report.kept += 1
        except (ObjectMissingError, ContainerMissingError):
            return  # already deleted

    async def _abort_uploads(
        self,
        bucket: ContainerRecord,
        rules: tuple[Rule, ...],
        calendar: Calendar,
        report: LifecycleReport,
    ) -> None:
        for rule in rules:
            if not rule.is_enabled or rule.abort_days is None:
                continue
            query = UploadQuery(limit=PAGE, prefix=rule.filter.prefix)
            while True:
                page = await self._multipart.list_uploads(bucket, query)
                for upload in page.uploads:
                    begun_s = upload.initiated_ms / _MS_PER_S
                    if due_s(begun_s, rule.abort_days, calendar.day_s) > calendar.now_s:
                        continue
                    await self._confirm_rules(bucket)
                    item = f"upload {upload.id} of bucket {bucket.name}"
                    with isolate(item), suppress(NoSuchUploadError):  # it has ended meanwhile
                        await self._multipart.abort(bucket, upload.key, upload.id)
                        report.aborted += 1
                if not page.next_key_marker:
                    break
                query = query._replace(
                    key_marker=page.next_key_marker, id_marker=page.next_id_marker
                )

    async def _progress(self) -> Progress:
        container = await self._engine.container(SYSTEM_ACCOUNT, _PROGRESS)
        record = None if container is None else await self._engine.object(container, _PROGRESS)
        if record is None:
            return Progress()
        return Progress(record.system.get("bucket", ""), record.system.get("key", ""))

    async def _keep(self, progress: Progress) -> None:
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, _PROGRESS)
        attributes = Attributes("", {}, progress._asdict())
        await self._engine.put_object(container, _PROGRESS, attributes, BytesBody(), size_bytes=0)
