"""Gives symlinks and dynamic large objects the size and ETag of their data in listings.

S3 clients plan downloads from listings, and some never request an object that is listed as empty.
A row does not show whether its object is a manifest, so the records of empty objects are read.
"""

from __future__ import annotations

from typing import Final, TypeVar

from storage.duties.worker_pool import work_off
from storage.model.container import ContainerRecord
from storage.model.link import is_dynamic, is_link
from storage.model.listing import Entry
from storage.model.object import ObjectRecord
from storage.model.version_rows import VersionEntry
from storage.proxy.content.access import Access, BrokenReferenceError
from storage.proxy.content.reading import content_of
from storage.proxy.engine import Engine
from storage.s3.attributes.etags import s3_etag
from storage.s3.errors import S3Error

LOOKUPS_MAX: Final = 16
"""Concurrent lookups for one page."""
EMPTY_ROWS_KNOWN_MAX: Final = 100_000
E = TypeVar("E", Entry, VersionEntry)


class ListedReferences:
    """Resolves the references in pages, and remembers which rows are really empty."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._empty: set[int] = set()

    async def resolve(
        self, bucket: ContainerRecord, page: list[E], access: Access
    ) -> list[tuple[E, ObjectRecord]]:
        """Update a page in place; return its references, each with its record.

        A reference that the reader cannot follow keeps size 0.
        """
        references: list[tuple[E, ObjectRecord]] = []
        candidates = {
            index: key
            for index, entry in enumerate(page)
            if (row := entry.row) is not None and not row.size_bytes and row.objects
            if (key := hash((bucket.id, entry.name, row.timestamp))) not in self._empty
        }

        async def update(index: int) -> None:
            if record := await self._reference(bucket, page[index], candidates[index]):
                page[index] = await self._resolved(bucket, page[index], record, access)
                references.append((page[index], record))

        if candidates:
            await work_off(candidates, update, LOOKUPS_MAX)
        return references

    async def _reference(self, bucket: ContainerRecord, entry: E, key: int) -> ObjectRecord | None:
        """Return an entry's record if that is a reference."""
        record = await self._engine.object(bucket, entry.name, _version_of(entry))
        if record is None or is_link(record) or is_dynamic(record):
            return record
        if len(self._empty) >= EMPTY_ROWS_KNOWN_MAX:
            self._empty.clear()
        if entry.row and record.changed == entry.row.timestamp:  # a row can precede its record
            self._empty.add(key)
        return None

    async def _resolved(
        self, bucket: ContainerRecord, entry: E, record: ObjectRecord, access: Access
    ) -> E:
        if entry.row is None:
            return entry
        try:
            record = (await content_of(self._engine, bucket, record, access)).record
        except (S3Error, BrokenReferenceError):
            return entry
        etag = s3_etag(record.etag, record.system)
        return entry._replace(row=entry.row._replace(size_bytes=record.size_bytes, etag=etag))


def _version_of(entry: Entry | VersionEntry) -> bytes | None:
    return entry.version if isinstance(entry, VersionEntry) else None
