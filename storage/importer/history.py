"""Lists a bucket at its source, as the records that its versions will have here.

Such a record is not stored: its `changed` is zero, and it lacks what listings do not show.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from storage.importer.source import NULL, Scan, Source, SourceEntry, SourceError, retrying
from storage.model.container import ContainerRecord
from storage.model.imports import (
    SOURCE_VERSION,
    foreign_write_id,
    is_imported,
    position_after,
    source_version,
)
from storage.model.object import NULL_VERSION, RECORD_VERSION, TIMES, ObjectRecord, State
from storage.model.timestamp import ZERO, milliseconds
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.proxy.engine import Engine

PAGE: Final = 1000
VERSIONS_MAX: Final = 100_000
"""The versions of one name are held in memory together."""
_FIRST_PAGE: Final = 4
"""For the look-up of one name, which may be the prefix of many others."""
_OWN_ID: Final = re.compile(r"[0-9a-f]{24}")
_ETAG: Final = re.compile(r"[\w.:=+/-]{0,256}", re.ASCII)


class History(NamedTuple):
    """The versions of a name at the source, newest first; none if it does not list any."""

    name: str
    records: list[ObjectRecord]


@dataclass(frozen=True, slots=True)
class SourceBucket:
    """A bucket at its source.

    Attributes:
        container: the bucket here.
        has_versions: whether it has or had versioning at the source.
        delays_s: the pauses between the attempts of a request.
        unlisted: sorted keys that the source is known to omit from its listings.
        remote_name: its name at the source, if that is another.
    """

    source: Source
    container: ContainerRecord
    has_versions: bool
    delays_s: Sequence[float]
    unlisted: Sequence[str] = ()
    remote_name: str = ""

    @property
    def name(self) -> str:
        """Its name at the source."""
        return self.remote_name or self.container.name

    async def versions(self, name: str, current: ObjectRecord | None = None) -> list[ObjectRecord]:
        """Return the versions of one name, newest first; of an unlisted one, only the newest.

        Args:
            current: the name's current version here, after which an unlisted one is placed.
        """
        scan = Scan(self.has_versions, prefix=name)
        async with aclosing(self.histories(scan, _FIRST_PAGE)) as histories:
            first = await anext(histories, None)
        if first is not None and first.name == name:
            return first.records
        entry = await self._probe(name)
        if entry is None or (entry.is_delete_marker and current is None):
            return []
        # Its time lacks the milliseconds, so it goes after all other versions of that second.
        older = position_after(ZERO, milliseconds(entry.modified) + 999, NULL_VERSION)
        if current is None or not is_imported(current):
            return [self._record(entry, older, scan)]
        is_same = (entry.version, entry.etag) == (source_version(current) or NULL, current.etag)
        if (
            is_same
            and milliseconds(entry.modified) // 1000 == milliseconds(current.written) // 1000
        ):
            entry = entry._replace(modified=current.written)
        return [self._record(entry, max(older, current.created), scan)]

    async def serves(self, stored: ObjectRecord) -> bool:
        """Tell whether the source still has an imported version that it does not list."""
        version = (source_version(stored) or NULL) if self.has_versions else ""
        entry = await self._probe(stored.name, version)
        return entry is not None and version in ("", entry.version)

    async def unlisted_object(self, name: str) -> ObjectRecord | None:
        """Return what a plain GET would find, without a version id."""
        entry = await self._probe(name)
        if entry is None or entry.is_delete_marker:
            return None
        return self._record(entry, ZERO, Scan(has_versions=False))

    async def _probe(self, name: str, version: str = "") -> SourceEntry | None:
        request = partial(self.source.probe, self.name, name, version)
        return await retrying(self.delays_s, request)

    async def names(self, after: str = "") -> AsyncGenerator[History]:
        """Yield all names in order. The unlisted ones have no records; `versions` finds those."""
        unlisted = deque(name for name in self.unlisted if name > after)
        async with aclosing(self.histories(Scan(self.has_versions, after=after))) as histories:
            async for history in histories:
                while unlisted and unlisted[0] <= history.name:
                    if (name := unlisted.popleft()) != history.name:
                        yield History(name, [])
                yield history
        for name in unlisted:
            yield History(name, [])

    async def histories(self, scan: Scan, limit: int = PAGE) -> AsyncGenerator[History]:
        """Yield names in order; `limit` is the size of the first page.

        Raises:
            SourceError: the listing failed, or is out of order.
        """
        following: Mapping[str, str] = {}
        entries: list[SourceEntry] = []
        while True:
            request = partial(self.source.page, self.name, scan, limit, following)
            page = await retrying(self.delays_s, request)
            for entry in page.entries:
                if entry.name == scan.after or (entry.version and entry.name < scan.after):
                    continue
                if entries and entry.name != entries[0].name:
                    if entry.name < entries[0].name:
                        raise SourceError(f"the source lists {entry.name!r} out of order")
                    yield self._history(entries, scan)
                    entries = []
                entries.append(entry)
            if len(entries) > VERSIONS_MAX:
                raise SourceError(f"{entries[0].name!r} has more than {VERSIONS_MAX} versions")
            following, limit = page.following, PAGE
            if not following:
                break
        if entries:
            yield self._history(entries, scan)

    def _history(self, entries: list[SourceEntry], scan: Scan) -> History:
        records: list[ObjectRecord] = []
        oldest_first = list({entry.version: entry for entry in entries}.values())[::-1]
        if entries[0].is_latest is not None:  # some stores list delete markers first, some last
            oldest_first.sort(key=lambda entry: (entry.is_latest, entry.modified))
        for entry in oldest_first:
            if entry.version:
                records.append(self._record(entry, records[-1].created if records else ZERO, scan))
        return History(entries[0].name, records[::-1])

    def _record(self, entry: SourceEntry, older: bytes, scan: Scan) -> ObjectRecord:
        container, is_null = self.container, entry.version == NULL or not scan.has_versions
        write_id = _write_id(container, entry.version)
        if write_id is None or not _ETAG.fullmatch(entry.etag) or not 0 <= entry.size_bytes < 2**63:
            raise SourceError(f"the source lists {entry.name!r} with an invalid id, ETag or size")
        system = {**entry.system, TIMES: entry.modified.hex() * 2}
        if scan.has_versions:
            system[SOURCE_VERSION] = entry.version
        is_marker = entry.is_delete_marker
        return ObjectRecord(
            RECORD_VERSION,
            container.account,
            self.name,
            entry.name,
            container.id,
            write_id,
            position_after(
                older, milliseconds(entry.modified), NULL_VERSION if is_null else write_id
            ),
            ZERO,
            State.DELETE_MARKER if is_marker else State.DATA,
            0 if is_marker else entry.size_bytes,
            "" if is_marker else entry.etag,
            "" if is_marker else entry.content_type,
            {},
            system,
            b"",
            is_null,
        )


def _write_id(container: ContainerRecord, version: str) -> bytes | None:
    if _OWN_ID.fullmatch(version):  # from another Atoll; the APIs read it as a write id
        return bytes.fromhex(version)
    return foreign_write_id(container, version)


async def local_versions(
    engine: Engine, container: ContainerRecord, prefix: str = "", after: str = "", limit: int = PAGE
) -> AsyncGenerator[VersionEntry]:
    """Yield the versions that are stored here; `limit` is the size of the first page."""
    query = VersionQuery(limit, after, prefix=prefix)
    while True:
        page = await engine.list_versions(container.local, query)
        for entry in page:
            yield entry
        if len(page) < query.limit:
            return
        query = VersionQuery(PAGE, page[-1].name, page[-1].version, prefix)


async def both_sides(
    engine: Engine, bucket: SourceBucket, after: str = ""
) -> AsyncGenerator[tuple[History, list[bytes]]]:
    """Yield each name of either side: its history there, and its versions that are only here."""
    async with (
        aclosing(bucket.names(after)) as histories,
        aclosing(local_versions(engine, bucket.container, after=after)) as entries,
    ):
        there, here = await anext(histories, None), await anext(entries, None)
        while there is not None or here is not None:
            name = min(side.name for side in (there, here) if side is not None)
            history = History(name, [])
            if there is not None and there.name == name:
                history, there = there, await anext(histories, None)
            known = {record.version_id for record in history.records}
            extra: list[bytes] = []
            while here is not None and here.name == name:
                if here.version not in known:
                    extra.append(here.version)
                here = await anext(entries, None)
            yield history, extra
