"""Lists a container together with its source. What was written or deleted here takes precedence."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from itertools import groupby
from operator import attrgetter
from typing import Final

import trio

from storage.importer.deletions import DeletionLog
from storage.importer.history import PAGE, History, SourceBucket, local_versions
from storage.importer.source import Scan, SourceDownError
from storage.model.errors import UnavailableError
from storage.model.listing import Entry, Query
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.model.timestamp import ZERO
from storage.model.version_rows import VersionEntry, VersionQuery, object_row, version_row
from storage.proxy.store import Store

DEADLINE_S: Final = 60.0
REVERSED_MAX: Final = 100_000
"""S3 cannot list backwards, so a reversed listing reads all entries within its bounds."""


class MergedListing:
    """The listings of one container for one request."""

    def __init__(self, store: Store, bucket: SourceBucket) -> None:
        self._store = store
        self._bucket = bucket
        self._container = bucket.container.local
        self._deletions = DeletionLog(store)

    async def objects(self, query: Query) -> list[Entry]:
        """Return a page of current objects."""
        with _deadline():
            if not query.reverse:
                return await self._forward(query)
            forward = query._replace(
                marker=query.end_marker, end_marker=query.marker, reverse=False
            )
            entries = await self._forward(forward._replace(limit=REVERSED_MAX + 1))
        if len(entries) > REVERSED_MAX:
            raise UnavailableError(f"an import can reverse at most {REVERSED_MAX} entries")
        return entries[::-1][: query.limit]

    async def _forward(self, query: Query) -> list[Entry]:
        local = await self._store.list_objects(self._container, query)
        entries = {entry.name: entry for entry in local}
        if query.path is not None:
            directory = query.path.rstrip("/") + "/" if query.path else ""
            query = query._replace(prefix=directory, delimiter="/")
        last = local[-1].name if local and len(local) == query.limit else None
        is_altered = await self._is_altered(query.prefix)
        scan, count = Scan(False, query.prefix, query.delimiter, query.marker), 0
        async with aclosing(self._histories(scan, query.limit, last)) as histories:
            async for history in histories:
                if count >= query.limit or (query.end_marker and history.name >= query.end_marker):
                    break
                entry = entries.get(history.name) or await self._entry(history, query, is_altered)
                if entry is not None:
                    entries[entry.name] = entry
                    count += 1
        return [entries[name] for name in sorted(entries)[: query.limit]]

    async def _entry(self, history: History, query: Query, is_altered: bool) -> Entry | None:
        """Return the entry for a name or prefix that only the source lists, unless it is hidden."""
        name = history.name
        if query.path is not None and name == query.prefix:
            return None
        if not history.records and query.path is None:
            is_empty = (
                is_altered
                and await self._is_altered(name)
                and not await self._forward(Query(limit=1, prefix=name))
            )
            return None if is_empty else Entry(name, None)
        if history.records and not is_altered:
            record: ObjectRecord | None = history.records[0]
        else:
            record = await self._current(history)
        if record is None or not record.is_data:
            return None
        return Entry(name, object_row(record, record.modified, self._container.policy))

    async def _current(self, history: History) -> ObjectRecord | None:
        name, records = history
        stored = await self._store.current_version(self._container, name)
        if stored is not None:
            return stored
        if not records or await self._deletions.has_any(self._container, f"{name}\0"):
            records = await self._remaining(await self._bucket.versions(name))
        return records[0] if records else None

    async def _is_altered(self, prefix: str) -> bool:
        """Tell whether a deletion or a delete marker here may hide names with a prefix."""
        if await self._deletions.has_any(self._container, prefix):
            return True
        if self._container.versioned_since == ZERO:
            return False
        return bool(
            await self._store.list_versions(self._container, VersionQuery(1, prefix=prefix))
        )

    async def versions(self, query: VersionQuery) -> list[VersionEntry]:
        """Return a page of versions."""
        with _deadline():
            entries = await self._after_marker(query) if query.version_marker else []
            if len(entries) < query.limit:
                rest = query._replace(limit=query.limit - len(entries), version_marker=b"")
                entries += await self._versions(rest)
        return entries[: query.limit]

    async def _after_marker(self, query: VersionQuery) -> list[VersionEntry]:
        """Return the versions of the marked name that are older than the marked one."""
        name, version = query.key_marker, query.version_marker
        remote = await self._bucket.versions(name)
        marked = await self._store.trace_object(self._container, name, version)
        if marked is None or (version == NULL_VERSION and not marked.is_visible):
            marked = next((record for record in remote if record.version_id == version), None)
        if marked is None and version == NULL_VERSION:
            return []
        position = version if marked is None else marked.created
        history = await self.history(name, remote)
        return [self._line(record, False) for record in history if record.created < position]

    async def _versions(self, query: VersionQuery) -> list[VersionEntry]:
        local = await self._store.list_versions(self._container, query)
        lines = {name: list(group) for name, group in groupby(local, attrgetter("name"))}
        last = local[-1].name if local and len(local) == query.limit else None
        has_deletions = await self._deletions.has_any(self._container, query.prefix)
        scan = Scan(self._bucket.has_versions, query.prefix, query.delimiter, query.key_marker)
        count = 0
        async with aclosing(self._histories(scan, query.limit, last)) as histories:
            async for name, records in histories:
                if count >= query.limit:
                    break
                if records:
                    remaining = await self._remaining(records) if has_deletions else records
                    lines[name] = await self._lines(name, remaining, lines.get(name, []))
                elif not has_deletions or await self._versions(VersionQuery(1, prefix=name)):
                    lines[name] = [VersionEntry(name, b"", False, False, None)]
                count += len(lines.get(name, ()))
        return [line for name in sorted(lines) for line in lines[name]][: query.limit]

    async def _lines(
        self, name: str, records: list[ObjectRecord], local: list[VersionEntry]
    ) -> list[VersionEntry]:
        if {record.version_id for record in records} <= {line.version for line in local}:
            return local
        if local:
            records = await self.history(name, records)
        return [self._line(record, index == 0) for index, record in enumerate(records)]

    async def history(self, name: str, remote: list[ObjectRecord]) -> list[ObjectRecord]:
        """Return the versions of a name on both sides, newest first, given those of the source."""
        records = {record.version_id: record for record in await self._remaining(remote)}
        async with aclosing(local_versions(self._store, self._container, name, limit=4)) as lines:
            async for line in lines:
                if line.name != name:
                    break
                stored = await self._store.object(self._container, name, line.version)
                if stored is not None:
                    records[line.version] = stored
        return sorted(records.values(), key=attrgetter("created"), reverse=True)

    async def _remaining(self, records: list[ObjectRecord]) -> list[ObjectRecord]:
        """Return those of the source's versions that were not deleted here."""
        is_deleted, container = self._deletions.has, self._container
        return [one for one in records if not await is_deleted(container, one.name, one.version_id)]

    async def _histories(self, scan: Scan, limit: int, last: str | None) -> AsyncGenerator[History]:
        """Yield the source's names, up to the last one of a full page from here."""
        async with aclosing(self._bucket.histories(scan, min(limit + 2, PAGE))) as histories:
            async for history in histories:
                if last is not None and history.name > last:
                    return
                yield history

    def _line(self, record: ObjectRecord, is_latest: bool) -> VersionEntry:
        row = version_row(record, self._container.policy)
        return VersionEntry(record.name, record.version_id, is_latest, not record.is_data, row)


@contextmanager
def _deadline() -> Iterator[None]:
    with trio.move_on_after(DEADLINE_S) as patience:
        yield
    if patience.cancelled_caught:
        raise SourceDownError(f"the listing took longer than {DEADLINE_S:g} s")
