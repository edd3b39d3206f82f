"""Reads a source without changing anything: what an import would copy, and whether it did."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeVar

import trio
from blake3 import blake3

from atoll.together import together
from storage.importer.buckets import BASELINE, merge_settings, settings_of
from storage.importer.catalog import Failure
from storage.importer.deletions import DeletionLog
from storage.importer.fingerprints import fingerprint, is_same_write, is_untouched
from storage.importer.history import History, SourceBucket, both_sides
from storage.importer.plain_listings import ListedName, plain_listings
from storage.importer.source import (
    CONNECTIONS_MAX,
    EXAMPLES_MAX,
    NULL,
    Findings,
    Settings,
    SourceDownError,
    SourceError,
    enumeration,
    retrying,
)
from storage.model.errors import StoreError
from storage.model.imports import SOURCE_VERSION, is_imported, source_version
from storage.model.link import STATIC_LARGE
from storage.model.object import ObjectRecord
from storage.model.timestamp import milliseconds
from storage.proxy.store import Store
from storage.s3.attributes.tags import TAGS

OMISSIONS_MAX: Final = 1000
"""How many versions of a bucket a plan names; it counts the others."""
_REPORTED_MAX: Final = 100_000
"""Beyond this many names of a bucket, a verification may report one twice."""

T = TypeVar("T")


@dataclass(slots=True)
class BucketPlan:
    """What a bucket has at the source.

    Attributes:
        new_bytes: the size of the versions that are neither here nor were deleted here.
        omissions: a sentence for each thing that cannot be carried over.
        unexamined: what would not be carried over either, but the source does not show.
        risks: see `Settings`.
    """

    name: str
    objects: int = 0
    versions: int = 0
    delete_markers: int = 0
    size_bytes: int = 0
    new_bytes: int = 0
    omissions: list[str] = field(default_factory=list)
    unexamined: list[str] = field(default_factory=list)
    risks: list[str] = field(default_factory=list)


class _Examination:
    """Asks the source about the versions of a bucket, and collects what they would lose."""

    def __init__(self, bucket: SourceBucket, findings: Findings) -> None:
        self._bucket = bucket
        self._omissions = findings.found
        self._unreadable = 0
        self._counts = Counter[str]()
        self._examples = defaultdict[str, list[str]](list)
        self.unexamined = set(findings.unexamined)

    async def add(self, record: ObjectRecord, *, is_new: bool) -> None:
        source, delays_s = self._bucket.source, self._bucket.delays_s
        try:
            if is_new:
                await retrying(delays_s, partial(source.describe, record))
            findings = await retrying(delays_s, partial(source.examine_version, record))
        except SourceDownError:
            raise
        except SourceError as error:
            self._unreadable += 1
            if self._unreadable <= OMISSIONS_MAX:
                self._omissions.append(f"{_label(record)} cannot be read: {error}")
            return
        self.unexamined.update(findings.unexamined)
        for kind in findings.found:
            self._counts[kind] += 1
            if self._counts[kind] <= EXAMPLES_MAX:
                self._examples[kind].append(_label(record))

    def omissions(self) -> Iterator[str]:
        yield from self._omissions
        if self._unreadable > OMISSIONS_MAX:
            yield f"{self._unreadable - OMISSIONS_MAX} more versions cannot be read"
        for kind, count in sorted(self._counts.items()):
            yield f"{kind} ({count:,}): {enumeration(sorted(self._examples[kind]), count)}"


async def plan_bucket(store: Store, bucket: SourceBucket, settings: Settings) -> BucketPlan:
    """Count a bucket, and ask the source what it and each of its versions would lose.

    Raises:
        SourceError: the bucket cannot be listed, or the source is down.
    """
    container, deletions = bucket.container, DeletionLog(store)
    plan = BucketPlan(container.name, risks=settings.risks)
    findings = await retrying(bucket.delays_s, partial(bucket.source.examine_bucket, plan.name))
    examination = _Examination(bucket, findings)
    send, receive = trio.open_memory_channel[tuple[ObjectRecord, bool]](0)

    async def examine() -> None:
        async for record, is_new in receive:
            await examination.add(record, is_new=is_new)

    async with together() as nursery, send, aclosing(bucket.names()) as histories:
        for _ in range(CONNECTIONS_MAX):
            nursery.start_soon(examine)
        async for name, listed in histories:
            records = listed or await bucket.versions(name)
            plan.objects += bool(records) and records[0].is_data
            for record in records:
                plan.versions += record.is_data
                plan.delete_markers += not record.is_data
                plan.size_bytes += record.size_bytes
                if not record.is_data or await deletions.has(container, name, record.version_id):
                    continue
                stored = await store.object(container.local, name, record.version_id)
                if stored is None or is_untouched(stored):
                    is_new = stored is None or not is_same_write(stored, record)
                    plan.new_bytes += record.size_bytes if is_new else 0
                    await send.send((record, is_new))
    plan.omissions = [*settings.omissions, *examination.omissions()]
    plan.unexamined = sorted(examination.unexamined)
    return plan


def _label(record: ObjectRecord) -> str:
    return repr(record.name) + ("" if record.is_null else f" (version {source_version(record)})")


@dataclass(slots=True)
class Verification:
    """Counts the versions of a comparison.

    Attributes:
        changed_here: written, changed or deleted by clients of this store.
        size_bytes: the content that was compared.
        risks: what no comparison can show; see `Settings`.
    """

    equal: int = 0
    changed_here: int = 0
    different: int = 0
    size_bytes: int = 0
    risks: list[str] = field(default_factory=list)


async def _for_each(items: AsyncGenerator[T], handle: Callable[[T], Awaitable[None]]) -> None:
    """Handle as many items at once as the source has connections."""
    send, receive = trio.open_memory_channel[T](0)

    async def work() -> None:
        async for item in receive:
            await handle(item)

    async with together() as nursery, send, aclosing(items):
        for _ in range(CONNECTIONS_MAX):
            nursery.start_soon(work)
        async for item in items:
            await send.send(item)


def _is_same_time(stored: ObjectRecord, remote: ObjectRecord) -> bool:
    """Compare times. Without a listing, a source shows only seconds, and none for a marker."""
    here_ms, there_ms = milliseconds(stored.written), milliseconds(remote.written)
    return (
        stored.written == remote.written
        or here_ms == there_ms - there_ms % 1000
        or not stored.is_data
    )


async def _reason_of(comparison: Awaitable[str]) -> str:
    """Return the result of a comparison. Its failure is a difference, unless the source is down."""
    try:
        return await comparison
    except SourceDownError:
        raise
    except StoreError as error:
        return f"it cannot be compared: {error}"


class Verifier:
    """Compares both sides of an import. It reads nothing here through the source.

    Args:
        report: gets each difference.
    """

    def __init__(self, store: Store, report: Callable[[Failure], None]) -> None:
        self._store = store
        self._deletions = DeletionLog(store)
        self._report = report
        self._reported: set[str] = set()
        self.result = Verification()

    async def verify(self, bucket: SourceBucket, settings: Settings) -> None:
        """Compare a bucket's configuration, its versions, and then what plain requests see.

        Raises:
            SourceError: the bucket cannot be listed, or the source is down.
        """
        here = await settings_of(self._store, bucket.container, settings.values)
        self._verify_settings(bucket.container.name, here, settings)
        self.result.risks = sorted({*self.result.risks, *settings.risks})
        self._reported.clear()
        await _for_each(
            both_sides(self._store, bucket), lambda sides: self._verify_name(bucket, *sides)
        )
        await _for_each(plain_listings(self._store, bucket), partial(self._verify_current, bucket))

    async def verify_account(self, account: str, settings: Settings) -> None:
        """Compare the configuration of the account. Its differences name no bucket."""
        stored = await self._store.account_record(account)
        self._verify_settings("", {} if stored is None else stored.values, settings)

    def _verify_settings(self, bucket: str, here: Mapping[str, str], there: Settings) -> None:
        for name in sorted(merge_settings(here, there).keys() - {BASELINE}):
            self.differs(Failure(bucket, "", "", f"the setting {name} differs"))
        for name, reason in sorted(there.unreadable.items()):
            self.differs(
                Failure(bucket, "", "", f"the setting {name} cannot be compared: {reason}")
            )

    def differs(self, difference: Failure) -> None:
        """Count and report a difference."""
        self.result.different += 1
        if len(self._reported) < _REPORTED_MAX:
            self._reported.add(difference.name)
        self._report(difference)

    async def _verify_current(self, bucket: SourceBucket, listed: ListedName) -> None:
        container, name = bucket.container.local, listed.name
        current = await self._store.current_version(container, name)
        if name in self._reported or (current is not None and not is_imported(current)):
            return
        compare = partial(self._current_difference, bucket, listed, current)
        reason = await _reason_of(retrying(bucket.delays_s, compare))
        if reason and not await self._deletions.has_any(container, f"{name}\0"):
            self.differs(Failure(container.name, name, "", reason))

    async def _current_difference(
        self, bucket: SourceBucket, listed: ListedName, current: ObjectRecord | None
    ) -> str:
        if current is not None and current.is_null and not is_untouched(current):
            return ""
        remote = listed.remote or await bucket.unlisted_object(listed.name)
        if current is None or not current.is_data:
            return "" if remote is None else "it exists at the source, but is deleted here"
        if remote is None:
            return "it exists here, but is deleted at the source" if is_untouched(current) else ""
        if not listed.is_listed_here:
            return "it is not listed here"
        if (current.etag, current.size_bytes) != (remote.etag, remote.size_bytes):
            return "another version is current at the source"
        if not bucket.has_versions:  # its only version was just compared by a plain GET
            return ""
        is_same = not current.size_bytes or await self._is_same_content(bucket, current, remote)
        return "" if is_same else "its content differs"

    async def _verify_name(
        self, bucket: SourceBucket, history: History, extra: list[bytes]
    ) -> None:
        container, records = bucket.container.local, history.records
        current = None if records else await self._store.current_version(container, history.name)
        if not records and (current is None or is_imported(current)):
            records = await bucket.versions(history.name, current)
        newer: ObjectRecord | None = None
        for remote in records:
            stored = await self._store.object(container, remote.name, remote.version_id)
            reason = await _reason_of(self._difference(bucket, stored, remote))
            if stored is not None and is_imported(stored):
                # Equal times imply no order; the plain listings show whether the right one leads.
                if newer and stored.created >= newer.created and stored.written != newer.written:
                    reason = reason or "it is out of order"
                newer = stored
            if reason:
                version = source_version(remote) or NULL
                self.differs(Failure(container.name, remote.name, version, reason))
        for write_id in sorted(set(extra) - {remote.version_id for remote in records}):
            stored = await self._store.object(container, history.name, write_id)
            if stored is None or not is_untouched(stored):
                self.result.changed_here += 1
            elif reason := await _reason_of(self._unlisted_difference(bucket, stored)):
                version = source_version(stored) or NULL
                self.differs(Failure(container.name, history.name, version, reason))

    async def _unlisted_difference(self, bucket: SourceBucket, stored: ObjectRecord) -> str:
        if not await bucket.serves(stored):
            return "it was deleted at the source"
        selector = {SOURCE_VERSION: source_version(stored) or NULL} if bucket.has_versions else {}
        remote = stored._replace(system={**stored.system, **selector})
        return await self._difference(bucket, stored, remote)

    async def _difference(
        self, bucket: SourceBucket, stored: ObjectRecord | None, remote: ObjectRecord
    ) -> str:
        """Return how a version differs; if it does not, count it and return nothing."""
        if stored is None:
            if not await self._deletions.has(bucket.container, remote.name, remote.version_id):
                return "it is missing here"
        elif is_imported(stored):
            if not is_same_write(stored, remote) or not _is_same_time(stored, remote):
                if is_untouched(stored):
                    return "its ETag, size or time differs"
            elif stored.is_data:
                reason = await retrying(
                    bucket.delays_s, partial(self._compare, bucket, stored, remote)
                )
                if reason:
                    return reason
                self.result.size_bytes += remote.size_bytes
        if stored is not None and is_untouched(stored):
            self.result.equal += 1
        else:
            self.result.changed_here += 1
        return ""

    async def _is_same_content(
        self, bucket: SourceBucket, stored: ObjectRecord, remote: ObjectRecord
    ) -> bool:
        here, there = blake3(), blake3()
        is_joined = STATIC_LARGE in stored.system and remote.size_bytes > 0
        listed = remote._replace(system={STATIC_LARGE: remote.etag, **remote.system})
        span = (0, remote.size_bytes) if is_joined else None
        async with bucket.source.read(listed if is_joined else remote, span) as content:
            while data := await content.body.receive():
                there.update(data)
        async with self._store.open(bucket.container.local, stored) as payload:
            async for piece in payload.read(0, stored.size_bytes):
                here.update(piece)
        return not stored.size_bytes or here.digest() == there.digest()

    async def _compare(
        self, bucket: SourceBucket, stored: ObjectRecord, remote: ObjectRecord
    ) -> str:
        if not await self._is_same_content(bucket, stored, remote):
            return "its content differs"
        description = await bucket.source.describe(remote)  # a download may not have read the tags
        if is_untouched(stored) and TAGS in stored.system and not description.knows_tags:
            return "its tags cannot be compared: the source does not show them"
        if is_untouched(stored) and fingerprint(description.attributes) != fingerprint(stored):
            return "its metadata, tags or lock differ"
        return ""
