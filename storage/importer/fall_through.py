"""Serves containers that are being imported: what is not here yet comes from the source.

One rule keeps reads cheap: if a name has any version here, its current version is here. So
versions are copied newest first, and a deletion first copies the version that it would uncover.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import nullcontext, suppress
from functools import partial
from typing import Final

from atoll.crypto.cluster_secret import Secret
from storage.importer.copier import MD5, Copier
from storage.importer.deletions import DeletionLog
from storage.importer.fingerprints import is_untouched
from storage.importer.history import SourceBucket
from storage.importer.links import import_link
from storage.importer.listing import MergedListing
from storage.importer.source import (
    SHORT_BYTES_MAX,
    Source,
    SourceChangedError,
    SourceError,
    read_all,
    retrying,
)
from storage.importer.sources import Sources
from storage.importer.unlisted import UnlistedKeys
from storage.model.container import ContainerRecord
from storage.model.errors import (
    LockedError,
    ObjectMissingError,
    PreconditionFailedError,
    UnavailableError,
    VersionMissingError,
)
from storage.model.link import STATIC_LARGE
from storage.model.listing import Entry, Query
from storage.model.lock import protects
from storage.model.object import NULL_VERSION, ObjectRecord, State
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.proxy.engine import Condition, Deletion, OpenedPayload, Versioning
from storage.proxy.objects.deletions import IfNoncurrent
from storage.proxy.objects.grafts import Graft
from storage.proxy.policy_moves import change_at_home
from storage.proxy.store import Store
from storage.s3.access.granting import IGNORES_ACLS
from storage.s3.encryption.keyring import Keyring
from storage.swift.large_objects.slo_manifest import md5

DELAYS_S: Final = (0.0, 0.25)
"""A client is waiting, and repeats a failed request itself."""
ATTEMPTS_MAX: Final = 8


class FallThrough:
    """Implements `storage.proxy.imports.Imports`, which describes the methods.

    They raise `SourceError`, and so answer 503, if they need a source that fails.
    """

    def __init__(self, store: Store, keyring: Keyring, cluster_secret: Secret) -> None:
        self._store = store
        self._sources = Sources(store, cluster_secret)
        self._copier = Copier(store, keyring)
        self._deletions = DeletionLog(store)

    def set_keyring(self, keyring: Keyring) -> None:
        """Encrypt later copies with these master keys."""
        self._copier = Copier(self._store, keyring)

    async def aclose(self) -> None:
        """Close the connections to the sources."""
        await self._sources.aclose()

    async def find(
        self, container: ContainerRecord, name: str, version: bytes | None
    ) -> ObjectRecord | None:
        """Return a version, by default the current one, from here or else from the source."""
        for _ in range(ATTEMPTS_MAX):
            record = await self._lookup(container, name, version)
            if record is None or record.changed != ZERO:
                is_there = self._store.records.recorder.is_there(record, container)
                return record if is_there else None
            if not record.is_data:
                return record
            if STATIC_LARGE in record.system:  # only a stored manifest can be shown and resolved
                await self._copy(container, record)
                continue
            source = await self._source(container)
            try:
                description = await retrying(DELAYS_S, partial(source.describe, record))
            except SourceChangedError:
                if record == await self._lookup(container, name, version):
                    return None  # Swift lists expired and deleted objects for a while
                continue
            await self._remember(container, name)
            content_type, metadata, system = description.attributes
            return record._replace(
                content_type=content_type,
                metadata=dict(metadata),
                system={**record.system, **system},
            )
        raise UnavailableError(f"{name} keeps changing at its source")

    def open(self, container: ContainerRecord, record: ObjectRecord) -> OpenedPayload:
        """Open the payload of a record from the source."""
        return nullcontext(_RemotePayload(self._sources, container, record))

    async def list_objects(self, container: ContainerRecord, query: Query) -> list[Entry]:
        """List the objects of both sides."""
        bucket = await self._bucket(container)
        if bucket is None:
            return await self._store.list_objects(container.local, query)
        return await MergedListing(self._store, bucket).objects(query)

    async def list_versions(
        self, container: ContainerRecord, query: VersionQuery
    ) -> list[VersionEntry]:
        """List the versions of both sides."""
        bucket = await self._bucket(container)
        if bucket is None:
            return await self._store.list_versions(container.local, query)
        return await MergedListing(self._store, bucket).versions(query)

    async def fetch(
        self,
        container: ContainerRecord,
        name: str,
        version: bytes | None = None,
        condition: Condition | None = None,
    ) -> None:
        """Copy a version here now, so that a write can depend on it atomically."""
        record = await self.find(container, name, version)
        if record is None or record.changed != ZERO or not record.is_data:
            return
        if condition is not None:
            condition(record)
        await self._copy(container, record)

    async def delete_object(
        self,
        container: ContainerRecord,
        name: str,
        condition: Condition | None,
        versioned: Versioning,
        marked: Mapping[str, str] | None,
    ) -> Deletion:
        """Delete an object for good, or hide it behind a delete marker."""
        if versioned is Versioning.OFF:
            try:
                return Deletion(
                    await self.delete_version(
                        container, name, NULL_VERSION, condition, False, marked
                    )
                )
            except VersionMissingError:
                if condition is not None:
                    condition(None)
                raise ObjectMissingError(name) from None
        if condition is not None:
            await self.fetch(container, name, None, condition)
        current = await self._store.object(container, name)
        deletion = await self._store.delete_object(
            container.local, name, condition, versioned=versioned, marked=marked
        )
        return deletion._replace(removed=deletion.removed or current)

    async def delete_version(
        self,
        container: ContainerRecord,
        name: str,
        version: bytes,
        condition: Condition | None,
        bypass_governance: bool,
        marked: Mapping[str, str] | None,
    ) -> ObjectRecord:
        """Delete a version for good, on whichever side it is. The source is never changed."""
        store = self._store
        delete_stored = partial(
            store.delete_version, container.local, name, version, condition, marked=marked
        )
        if isinstance(condition, IfNoncurrent):  # only the devices can check it, so it must be here
            deleted = await delete_stored()
            await self._deletions.add(container, name, version)
            return deleted
        record = await self.find(container, name, version)
        if record is None:
            if condition is None and await self._bucket(container) is None:
                await self._deletions.add(container, name, version)  # the source may have it
            raise VersionMissingError(name)
        if condition is not None:
            condition(record)
        if protects(record.system, store.time.confirmed_s(), bypass_governance=bypass_governance):
            raise LockedError(name)
        await self._uncover(container, name, version)
        await self._deletions.add(container, name, version)
        for _ in range(ATTEMPTS_MAX):
            stored = await store.trace_object(container, name, version)
            if record.changed != ZERO or (stored is not None and stored.is_visible):
                return await delete_stored(bypass_governance=bypass_governance)
            # The tombstone stops a copy that is under way.
            graft = Graft(version, record.created, record.written, _changed(stored))
            await store.migration.carry_if_new(container, name)
            with suppress(PreconditionFailedError):
                store_empty = store.grafts.store_empty
                await change_at_home(store_empty, container, name, graft, State.TOMBSTONE, {})
                return record
        raise UnavailableError(f"{name}: too many writers at once")

    async def record_deletion(self, container: ContainerRecord, name: str, version: bytes) -> None:
        """Make sure that a version is never imported again."""
        await self._deletions.add(container, name, version)

    async def _lookup(
        self, container: ContainerRecord, name: str, version: bytes | None
    ) -> ObjectRecord | None:
        """Return a stored version, even an expired one; or else the source's listing entry."""
        stored = await self._store.objects.trace(container, name, version)
        if stored is not None and stored.is_visible and stored.container_id == container.id:
            return stored
        bucket = await self._bucket(container, even_if_copied=True)
        if bucket is None or await self._is_outdated_alias(container, name):
            return None
        for record in await bucket.versions(name):
            is_selected = version in (None, record.version_id)
            if is_selected and not await self._deletions.has(container, name, record.version_id):
                return record
        return None

    async def _is_outdated_alias(self, container: ContainerRecord, name: str) -> bool:
        """Tell whether MinIO would answer for "/a" with an "a" that was changed or deleted here."""
        stripped = name.lstrip("/")
        # Only MinIO's buckets have this mark, and those created to behave like them.
        if stripped in (name, "") or IGNORES_ACLS not in container.metadata:
            return False
        current = await self._store.current_version(container.local, stripped)
        if current is not None and not is_untouched(current):
            return True
        return await self._deletions.has_any(container, f"{stripped}\0")

    async def _remember(self, container: ContainerRecord, name: str) -> None:
        """Have the next run copy an object that a complete one has missed.

        Not with leading slashes, by which any reader could have an object copied many times.
        """
        link = import_link(container)
        if link is not None and link.is_copied and not name.startswith("/"):
            await UnlistedKeys(self._store).add(container, name)

    async def _uncover(self, container: ContainerRecord, name: str, version: bytes) -> None:
        """Copy the version that a deletion makes current, if readers would not find it."""
        bucket = await self._bucket(container)
        if bucket is None or container.versioned_since == ZERO:
            return
        remote = await bucket.versions(name)
        history = await MergedListing(self._store, bucket).history(name, remote)
        left = [record for record in history if record.version_id != version]
        if not left or left[0].changed != ZERO:
            return
        # A listing of the source omits a name that is behind a delete marker there.
        if any(record.changed != ZERO for record in left) or not remote[0].is_data:
            await self._copy_one(container, left[0])

    async def _copy(self, container: ContainerRecord, record: ObjectRecord) -> None:
        """Copy a version, and before it the current one."""
        current = await self._lookup(container, record.name, None)
        if current is not None and current.changed == ZERO:
            await self._copy_one(container, current)
        await self._copy_one(container, record)

    async def _copy_one(self, container: ContainerRecord, record: ObjectRecord) -> None:
        stored = await self._store.trace_object(container, record.name, record.version_id)
        if stored is not None and stored.is_visible and stored.container_id == container.id:
            return
        copy = partial(self._copier.copy, await self._source(container), record, _changed(stored))
        with suppress(PreconditionFailedError):  # somebody else has stored or deleted it
            await retrying(DELAYS_S, copy)

    async def _bucket(
        self, container: ContainerRecord, *, even_if_copied: bool = False
    ) -> SourceBucket | None:
        link = import_link(container)
        if link is None or not (link.falls_through or (even_if_copied and link.is_copied)):
            return None
        source = await self._sources.of(link.name)
        return SourceBucket(source, container, link.has_versions, DELAYS_S)

    async def _source(self, container: ContainerRecord) -> Source:
        return await _source_of(self._sources, container)


async def _source_of(sources: Sources, container: ContainerRecord) -> Source:
    link = import_link(container)
    if link is None:
        raise ObjectMissingError(f"{container.name} has no source any more")
    return await sources.of(link.name)


def _changed(record: ObjectRecord | None) -> Timestamp:
    return ZERO if record is None else record.changed


class _RemotePayload:
    """The content of a version at its source, read in ranges so that no request stays open."""

    whole: bytes | None = None

    def __init__(self, sources: Sources, container: ContainerRecord, record: ObjectRecord) -> None:
        self._sources = sources
        self._container = container
        self._record = record

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        source = await _source_of(self._sources, self._container)
        for offset in range(start, stop, SHORT_BYTES_MAX):
            span = offset, min(offset + SHORT_BYTES_MAX, stop)
            try:
                yield await retrying(DELAYS_S, partial(self._read_span, source, span))
            except SourceChangedError as error:
                raise ObjectMissingError(self._record.name) from error

    async def _read_span(self, source: Source, span: tuple[int, int]) -> bytes:
        record = self._record
        is_whole = span == (0, record.size_bytes)
        async with source.read(record, None if is_whole else span) as content:
            data = await read_all(content.body)
        has_md5 = is_whole and content.description is not None and content.description.has_md5
        is_wrong = has_md5 and MD5.fullmatch(record.etag) and md5(data) != record.etag
        if is_wrong or len(data) != span[1] - span[0]:
            raise SourceError(f"the source sent wrong content for {record.name}")
        return data
