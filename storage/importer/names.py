"""Brings the versions of one name up to date with the source, and leaves local changes alone."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from atoll.world import wall_ms
from storage.importer.catalog import Failure, Tally
from storage.importer.copier import Copier
from storage.importer.deletions import DeletionLog
from storage.importer.fingerprints import (
    FINGERPRINT,
    MUTABLE,
    fingerprint,
    is_same_write,
    is_untouched,
)
from storage.importer.history import History, SourceBucket
from storage.importer.source import NULL, Scan, SourceChangedError, SourceDownError, SourceError
from storage.importer.unlisted import UnlistedKeys
from storage.model.container import ContainerRecord
from storage.model.due import ROW_PATIENCE_S
from storage.model.errors import (
    ContainerMissingError,
    LockedError,
    ObjectMissingError,
    PreconditionFailedError,
    QuotaExceededError,
    StoreError,
)
from storage.model.imports import is_imported, source_version
from storage.model.object import ObjectRecord
from storage.model.timestamp import ZERO, milliseconds
from storage.proxy.engine import Attributes
from storage.s3.attributes.tags import TAGS

DELAYS_S: Final = (0.0, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0)
"""The pauses between attempts while the source, or this store, is unavailable."""
REFUSALS_MAX: Final = 3
"""How often the source may refuse a version, or send wrong content for it."""
LISTINGS_MAX: Final = 3
"""How often a name is listed while it keeps changing at the source."""
RECENT_MS: Final = 5 * 1000 * ROW_PATIENCE_S

Step = Callable[[], Awaitable[str]]
"""Handles one version, and returns the name of its counter in a `Tally`."""


class NameImporter:
    """Imports the names of one bucket.

    Args:
        had_deletions: whether the log of deletions had entries for the bucket at the start.
        is_current: tells whether the run is still the import's latest, and has not ended.

    Attributes:
        is_down: whether the source has answered nothing during all attempts at some version.
    """

    def __init__(
        self,
        bucket: SourceBucket,
        copier: Copier,
        is_current: Callable[[], Awaitable[bool]],
        *,
        had_deletions: bool,
    ) -> None:
        self._is_current = is_current
        self._had_deletions = had_deletions
        self._bucket = bucket
        self._container = bucket.container.local
        self._copier = copier
        self._store = copier.store
        self._deletions = DeletionLog(copier.store)
        self.is_down = False

    async def run(
        self, history: History, extra: list[bytes], tally: Tally, failures: list[Failure]
    ) -> None:
        """Import a name, and record the outcome. On cancel: some versions are imported.

        Args:
            extra: versions that are only here, to be deleted if they came from the source.

        Raises:
            ContainerMissingError: the bucket was deleted here.
        """
        name, records = history
        try:
            records = records or await self._unlisted_versions(name)
        except SourceError as error:
            if isinstance(error, SourceDownError) and not self.is_down:
                self.is_down = not await self._responds()
            tally.failed += 1
            failures.append(Failure(self._bucket.container.name, name, "", _reason(error)))
            return
        done: set[bytes] = set()
        for listing in range(1, LISTINGS_MAX + 1):
            if await self._import(records, done, tally, failures, is_final=listing == LISTINGS_MAX):
                break
            with suppress(SourceError):  # the next attempt fails, and names the versions
                current = await self._store.current_version(self._container, name)
                records = await self._bucket.versions(name, current)
        for version in extra:
            try:
                tally.deleted += await self._attempt(partial(self._delete, name, version)) != ""
            except ContainerMissingError:
                raise
            except StoreError as error:
                tally.failed += 1
                reason = f"it was not deleted here: {_reason(error)}"
                failures.append(Failure(self._bucket.container.name, name, version.hex(), reason))

    async def _unlisted_versions(self, name: str) -> list[ObjectRecord]:
        if self.is_down:
            raise SourceDownError("the source does not respond")
        container = self._container
        current = await self._store.current_version(container, name)
        if current is not None and current.is_null and not is_imported(current):
            return []
        records = await self._bucket.versions(name, current)
        if not records and current is None:
            with self._copier.request():
                await UnlistedKeys(self._store).remove(container, name)
        return records

    async def _import(
        self,
        records: list[ObjectRecord],
        done: set[bytes],
        tally: Tally,
        failures: list[Failure],
        *,
        is_final: bool,
    ) -> bool:
        """Import versions, newest first; return false if the name must be listed again."""
        blocked = ""
        for record in records:
            if record.version_id in done:
                continue
            outcome, reason = "failed", blocked
            try:
                if not blocked:
                    outcome = await self._attempt(partial(self._import_version, record))
            except ContainerMissingError:
                raise
            except StoreError as error:
                if isinstance(error, SourceChangedError) and not is_final:
                    return False
                reason = _reason(error)
                if await self._store.objects.trace(self._container, record.name) is None:
                    blocked = "a newer version was not copied, and this one must not become current"
            if reason:
                version = source_version(record) or NULL
                failures.append(Failure(record.container, record.name, version, reason))
            done.add(record.version_id)
            setattr(tally, outcome, getattr(tally, outcome) + 1)
            tally.size_bytes += record.size_bytes
        return True

    async def _attempt(self, step: Step) -> str:
        """Repeat a step for as long as its failures allow."""
        refusals, delays_s = 0, iter(self._bucket.delays_s)
        while True:
            if self.is_down:
                raise SourceDownError("the source does not respond")
            try:
                return await step()
            except (SourceChangedError, ContainerMissingError, LockedError, QuotaExceededError):
                raise
            except StoreError as error:
                is_down = isinstance(error, SourceDownError)
                refusals += isinstance(error, SourceError) and not is_down
                delay_s = next(delays_s, None)
                if delay_s is None or refusals == REFUSALS_MAX:
                    self.is_down = self.is_down or (is_down and not await self._responds())
                    raise
            await trio.sleep(delay_s)

    async def _responds(self) -> bool:
        """Tell a source that is down from one that fails only for some objects."""
        try:
            await self._bucket.source.page(self._bucket.container.name, Scan(False), 1, {})
        except SourceDownError:
            return False
        except SourceError:
            return True
        return True

    async def _writable(self) -> ContainerRecord:
        """Return the bucket's present record: devices refuse writers that missed its versioning."""
        known = self._container
        container = await self._store.recent_container(known.account, known.name)
        if container is None or container.id != known.id:
            raise ContainerMissingError(f"{known.name} was deleted")
        return container.local

    async def _import_version(self, remote: ObjectRecord) -> str:
        container, name, version = self._container, remote.name, remote.version_id
        if self._copier.spend is not None:
            await self._copier.spend(0, 1)
        stored = await self._store.trace_object(container, name, version)
        # This only saves a download: a copy checks the log again before it is stored.
        if (stored or self._had_deletions) and await self._deletions.has(container, name, version):
            return "kept"
        if stored is not None and stored.is_visible and stored.container_id == container.id:
            await self._ensure_listed(stored)
            if not is_untouched(stored):
                return "kept"
            if is_same_write(stored, remote):
                return await self._update(stored, remote) if stored.is_data else "unchanged"
            if not stored.is_null:
                raise SourceError("the source now has other content under this version id")
        elif stored is not None and not stored.is_null:
            raise SourceError("this version id was deleted here recently, and cannot be used yet")
        try:
            replaces = ZERO if stored is None else stored.changed
            await self._copier.copy(self._bucket.source, remote, replaces)
        except PreconditionFailedError:
            # A client has written it, or has had it copied on demand.
            stored = await self._store.trace_object(container, name, version)
            if await self._deletions.has(container, name, version):
                return "kept"
            if stored is None or not stored.is_visible:
                raise
            await self._ensure_listed(stored)
            return "copied" if is_untouched(stored) else "kept"
        return "copied"

    async def _ensure_listed(self, stored: ObjectRecord) -> None:
        """Write the listing rows of a recent copy, which may have failed after storing its record.

        The keeper repairs such rows too, but the import could be reported complete before that.
        """
        age_ms = wall_ms(self._store.world.clock) - milliseconds(stored.changed)
        if is_imported(stored) and age_ms < RECENT_MS:
            with self._copier.request():
                container = self._container
                await self._store.relist(container, stored.name, [stored.created], stored.changed)

    async def _update(self, stored: ObjectRecord, remote: ObjectRecord) -> str:
        """Take over attributes that were changed at the source, such as tags or a retention."""
        description = await self._bucket.source.describe(remote)
        attributes = description.attributes
        if not description.knows_tags and TAGS in stored.system:
            attributes = attributes._replace(
                system={**attributes.system, TAGS: stored.system[TAGS]}
            )
        if fingerprint(attributes) == fingerprint(stored):
            return "unchanged"

        def change(current: ObjectRecord) -> Attributes:
            _require_untouched(stored, current)
            system = {key: value for key, value in current.system.items() if key not in MUTABLE}
            system |= {key: attributes.system[key] for key in MUTABLE if key in attributes.system}
            return attributes._replace(system=system | {FINGERPRINT: fingerprint(attributes)})

        try:
            with self._copier.request():
                container, version = await self._writable(), stored.version_id
                await self._store.amend_object(
                    container, stored.name, change, version, bypass_governance=True
                )
        except (PreconditionFailedError, ObjectMissingError):
            return "kept"
        return "updated"

    async def _delete(self, name: str, version: bytes) -> str:
        """Delete a version that the source no longer has, unless it was changed here."""
        with suppress(PreconditionFailedError, ObjectMissingError):
            stored = await self._store.object(self._container, name, version)
            if stored is None or not is_untouched(stored):
                return ""
            listed = {record.version_id for record in await self._bucket.versions(name)}
            if version in listed or await self._bucket.serves(stored):
                return ""
            with self._copier.request():
                if not await self._is_current():  # after the import, the source may be emptied
                    return ""
                is_same = partial(_require_untouched, stored)
                await self._store.delete_version(await self._writable(), name, version, is_same)
            return "deleted"
        return ""


def _require_untouched(seen: ObjectRecord, current: ObjectRecord | None) -> None:
    if current is None or current.write_id != seen.write_id or not is_untouched(current):
        raise PreconditionFailedError(seen.name)


def _reason(error: StoreError) -> str:
    if isinstance(error, LockedError):
        return "object lock protects the version here"
    return str(error) or type(error).__name__
