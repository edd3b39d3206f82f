"""Older versions in a separate container: X-Versions-Location and X-History-Location.

Follows OpenStack Swift (`swift.common.middleware.versioned_writes.legacy`). Before an object is
replaced, it is copied to the container that the header names, the *archive*. The copy's name is
"<length of the name in three hexadecimal digits><name>/<timestamp>".

- With X-Versions-Location, a deletion moves the previous version back from the archive.
- With X-History-Location, a deletion archives the object, and a marker of the deletion.

Unlike in Swift, a write is refused with 503 if another write overtakes it. Otherwise a version
could be lost between the two.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial

from atoll.world import Clock
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, StoreError, StoreFullError, UnavailableError
from storage.model.header_text import decode, is_utf8
from storage.model.listing import Entry, Query
from storage.model.object import MOVED_TO, ObjectRecord
from storage.model.reserved import is_reserved
from storage.model.swift_times import decimal
from storage.proxy.engine import (
    Attributes,
    Body,
    BytesBody,
    Condition,
    Deletion,
    Engine,
    Versioning,
)
from storage.proxy.manifest import Manifest
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.s3.marks import ON, VERSIONING
from storage.swift.response import SwiftError, of_store_error, refuse
from storage.swift.settings import SwiftSettings
from storage.swift.version_names import (
    FLAGS,
    HISTORY,
    VERSIONS,
    Location,
    archive_prefix,
    location_of,
)
from storage.swift.versions.versioning import DELETE_MARKER_TYPE, VERSIONS_ENABLED
from storage.swift.writes import Writes

NO_SPACE_TO_MOVE = (
    "There is no space to move a version to or from the archive. The account's owner can add "
    "?version-id=null to delete the object permanently without that move."
)
_PAGE_ENTRIES = 100
_COUNTERS_SHOWN = 100
_NS_PER_STEP = 10_000


def location_changes(headers: Mapping[bytes, bytes], held: Mapping[str, str]) -> dict[str, str]:
    """Return the changes that a request makes to the place of a container's older versions.

    Args:
        held: the container's stored values.

    Raises:
        SwiftError: 400, the request has both headers, or one of them and X-Versions-Enabled; 412,
            the archive's name is not valid.
    """
    present = {name: headers[name.encode()] for name in FLAGS if name.encode() in headers}
    given = {name: value for name, value in present.items() if value}
    if len(given) > 1:
        raise refuse(f"Only one of {VERSIONS} or {HISTORY} may be specified")
    is_set = bool(given) or any(held.get(name) for name in FLAGS)
    if is_set and VERSIONS_ENABLED in headers:
        text = "Cannot enable object versioning on a container that is already using the legacy "
        raise SwiftError(400, text + "versioned writes feature.")
    removed = {name: "" for name in FLAGS if name in held}
    for name, value in given.items():
        if held.get(VERSIONING) == ON:
            text = "Cannot use the legacy versioned writes feature on a container that has object "
            raise SwiftError(400, text + "versioning enabled.")
        if not is_utf8(value) or b"%00" in value:
            raise SwiftError(412, "Invalid UTF8 or contains NULL")
        if b"/" in value:
            raise SwiftError(412, "Container name cannot contain slashes")
        return removed | {name: decode(value)}
    removes = (b"x-remove-" + name[2:].encode("ascii") for name in FLAGS)
    return removed if present or any(headers.get(name) for name in removes) else {}


class ArchivingWrites(Writes):
    """Stores and deletes objects, and archives what is replaced if the container says so.

    Args:
        clock: physical time; retention periods begin with it, and deletions are dated by it.
        settings: limits of names.
        encryption: encrypts objects if their bucket wants it; without it nothing is encrypted.
    """

    def __init__(
        self,
        engine: Engine,
        clock: Clock,
        settings: SwiftSettings,
        encryption: EncryptionByDefault | None = None,
    ) -> None:
        super().__init__(engine, clock, encryption)
        self._plain = Writes(engine, clock, encryption)
        self._name_bytes_max = settings.object_name_bytes_max

    async def put(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        body: Body,
        *,
        size_bytes: int | None = None,
        etag: str | None = None,
        condition: Condition | None = None,
        versioned: Versioning | None = None,
    ) -> ObjectRecord:
        """Store an object; see `storage.proxy.engine.Engine.put_object`."""
        location = location_of(container)
        if location is not None:
            current = await self._keep(container, name, location, condition)
            condition = _unless_overtaken(current, condition)
        return await super().put(
            container,
            name,
            attributes,
            body,
            size_bytes=size_bytes,
            etag=etag,
            condition=condition,
            versioned=versioned,
        )

    async def put_composite(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        manifest: Manifest,
        *,
        etag: str,
        condition: Condition | None = None,
        versioned: Versioning | None = None,
    ) -> ObjectRecord:
        """Store a composite; see `storage.proxy.engine.Engine.put_composite`."""
        location = location_of(container)
        if location is not None:
            current = await self._keep(container, name, location, condition)
            condition = _unless_overtaken(current, condition)
        return await super().put_composite(
            container,
            name,
            attributes,
            manifest,
            etag=etag,
            condition=condition,
            versioned=versioned,
        )

    async def delete(
        self,
        container: ContainerRecord,
        name: str,
        condition: Condition | None = None,
        *,
        marked: dict[str, str] | None = None,
    ) -> Deletion:
        """Delete an object, or replace it with the previous version.

        A marked deletion comes from container sync. It restores no version, because the object
        must be absent in both clusters.
        """
        location = location_of(container)
        if location is None or (marked and not location.keeps_history):
            return await super().delete(container, name, condition, marked=marked)
        if not location.keeps_history:
            return await self._bring_back(container, name, location, condition)
        current = await self._keep(container, name, location, condition, is_deletion=True)
        at = self._time_after(current)
        await self._archive(container, location, _archived_name(name, at), None, is_deletion=True)
        return await super().delete(
            container, name, _unless_overtaken(current, condition), marked=marked
        )

    async def _keep(
        self,
        container: ContainerRecord,
        name: str,
        location: Location,
        condition: Condition | None,
        *,
        is_deletion: bool = False,
    ) -> ObjectRecord | None:
        """Copy the current object to the archive, and return it.

        Raises:
            SwiftError: 412, it cannot be archived.
            PreconditionFailedError: the condition is not met.
        """
        current = await self._engine.object(container, name)
        if condition is not None:
            condition(current)
        if current is not None:
            archived = _archived_name(name, current.modified)
            await self._archive(container, location, archived, current, is_deletion=is_deletion)
        return current

    async def _find_archive(
        self, container: ContainerRecord, location: Location
    ) -> ContainerRecord | None:
        if is_reserved(location.archive):  # earlier releases accepted and stored such a name
            return None
        return await self._engine.container(container.account, location.archive)

    async def _archive(
        self,
        container: ContainerRecord,
        location: Location,
        name: str,
        record: ObjectRecord | None,
        *,
        is_deletion: bool,
    ) -> None:
        """Store an object in the archive; for None, the marker of a deletion.

        Raises:
            SwiftError: 412, it cannot be archived.
        """
        archive = await self._find_archive(container, location)
        if archive is None or len(name.encode()) > self._name_bytes_max:
            raise SwiftError(412)
        store = partial(self._put_marker, archive, name)
        if record is not None:
            store = partial(self._plain.put_again, container, record, archive, name)
        try:
            await (_move(store, archive, name) if is_deletion else store())
        except ObjectMissingError as error:
            raise _overtaken(name) from error
        except StoreError as error:
            if of_store_error(error).status >= 500:
                raise
            raise SwiftError(412) from error

    async def _put_marker(
        self, archive: ContainerRecord, name: str, marks: dict[str, str] | None = None
    ) -> ObjectRecord:
        attributes = Attributes(DELETE_MARKER_TYPE, {}, marks or {})
        return await self._plain.put(archive, name, attributes, BytesBody(), size_bytes=0)

    async def _bring_back(
        self,
        container: ContainerRecord,
        name: str,
        location: Location,
        condition: Condition | None,
    ) -> Deletion:
        """Replace the current object with the previous version; delete it if there is none.

        The archive may also contain the marker of a deletion. If that comes first, the object is
        deleted again; if the object does not exist, the deletion is undone.
        """
        current = await self._engine.object(container, name)
        if condition is not None:
            condition(current)
        archive = await self._find_archive(container, location)
        if archive is not None:
            pile = _Pile(self._engine, archive, archive_prefix(name))
            while (entry := await pile.pop()) is not None:
                if _is_marker(entry):
                    if current is not None:
                        break
                    await self._restore_below(pile, archive, container, name)
                    return await self._plain.delete(archive, entry.name)
                restored = await self._restore(archive, entry.name, container, name, current)
                if restored is not None:
                    return Deletion(restored)
        return await super().delete(container, name, _unless_overtaken(current, condition))

    async def _restore_below(
        self, pile: _Pile, archive: ContainerRecord, container: ContainerRecord, name: str
    ) -> None:
        """Restore the version before a deletion; if another deletion precedes it, there is none."""
        while (entry := await pile.pop()) is not None and not _is_marker(entry):
            if await self._restore(archive, entry.name, container, name, None) is not None:
                return

    async def _restore(
        self,
        archive: ContainerRecord,
        archived: str,
        container: ContainerRecord,
        name: str,
        current: ObjectRecord | None,
    ) -> ObjectRecord | None:
        """Move a version out of the archive; return None if it is no longer there."""
        record = await self._engine.object(archive, archived)
        if record is None:
            return None
        condition = _unless_overtaken(current, None)
        store = partial(self._plain.put_again, archive, record, container, name, condition)
        try:
            restored = await _move(store, container, name)
        except ObjectMissingError:
            return None
        with suppress(ObjectMissingError):
            await self._plain.delete(archive, archived)
        return restored

    def _time_after(self, record: ObjectRecord | None) -> bytes:
        """Return the time of a deletion: now, but always later than the object's last change."""
        ms, steps = divmod(self._clock.wall_ns() // _NS_PER_STEP, _COUNTERS_SHOWN)
        now = ms.to_bytes(6) + steps.to_bytes(2)
        if record is not None and now <= record.changed:
            now = (int.from_bytes(record.changed[:8]) + 1).to_bytes(8)
        return now


class _Pile:
    """The archived versions of an object, as a stack with the newest on top.

    Args:
        archive: the container that holds them.
        prefix: prefix of their names.
    """

    def __init__(self, engine: Engine, archive: ContainerRecord, prefix: str) -> None:
        self._engine = engine
        self._archive = archive
        self._query = Query(limit=_PAGE_ENTRIES, prefix=prefix, reverse=True)
        self._entries: list[Entry] = []
        self._is_last = False

    async def pop(self) -> Entry | None:
        """Remove and return the newest remaining version; None if there is none."""
        if not self._entries and not self._is_last:
            page = await self._engine.list_objects(self._archive, self._query)
            self._is_last = len(page) < _PAGE_ENTRIES
            if page:
                self._query = self._query._replace(marker=page[-1].name)
            self._entries = page[::-1]
        return self._entries.pop() if self._entries else None


async def _move(
    store: Callable[..., Awaitable[ObjectRecord]], container: ContainerRecord, name: str
) -> ObjectRecord:
    """Store what a deletion moves. Full devices lend it space, since the original is deleted."""
    with suppress(StoreFullError):
        return await store()
    return await store(marks={MOVED_TO: f"{container.name}/{name}"})


def _is_marker(entry: Entry) -> bool:
    return entry.row is not None and entry.row.content_type == DELETE_MARKER_TYPE


def _archived_name(name: str, timestamp: bytes) -> str:
    """Return a version's name in the archive; names sort in the order of the versions' times."""
    counter = int.from_bytes(timestamp[6:8])
    more = f"_{counter:016x}" if counter >= _COUNTERS_SHOWN else ""  # also Swift's format
    return f"{archive_prefix(name)}{decimal(timestamp).decode('ascii')}{more}"


def _unless_overtaken(kept: ObjectRecord | None, condition: Condition | None) -> Condition:
    """Return a condition that allows to replace only the archived object, or a missing one."""

    def judge(current: ObjectRecord | None, /) -> None:
        if condition is not None:
            condition(current)
        if current is not None and (kept is None or kept.changed != current.changed):
            raise _overtaken(current.name)

    return judge


def _overtaken(name: str) -> UnavailableError:
    return UnavailableError(f"{name}: another write came between")
