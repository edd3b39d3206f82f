"""Walks the versions of a bucket, in the form that lifecycle rules use."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing

from storage.model.container import ContainerRecord
from storage.model.object import NULL_VERSION
from storage.model.row import STORAGE_CLASS
from storage.model.timestamp import milliseconds
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.proxy.content.access import AccountAccess
from storage.proxy.engine import Engine
from storage.s3.attributes.new import STANDARD
from storage.s3.lifecycle.rules import Version
from storage.s3.listed_references import ListedReferences

PAGE = 1000
_MS_PER_S = 1000


async def walk_versions(
    engine: Engine, bucket: ContainerRecord, start: str, *, needs_sizes: bool = False
) -> AsyncGenerator[tuple[VersionEntry, Version], None]:
    """Yield the versions after a name: by name, the newest of each name first.

    Args:
        needs_sizes: whether symlinks and dynamic large objects get the size of their data.
    """
    position = _Position()
    async with aclosing(_entries(engine, bucket, start, needs_sizes)) as entries:
        async for entry, is_alone in entries:
            yield entry, position.take(entry, is_alone=is_alone)


async def _entries(
    engine: Engine, bucket: ContainerRecord, start: str, needs_sizes: bool
) -> AsyncGenerator[tuple[VersionEntry, bool], None]:
    """Yield the versions after a name, each with whether it is the only one of its name."""
    query = VersionQuery(limit=PAGE, key_marker=start)
    previous: VersionEntry | None = None
    before = ""
    while True:
        page = await engine.list_versions(bucket, query)
        if needs_sizes:
            access = AccountAccess(engine, bucket, discloses=False)
            await ListedReferences(engine).resolve(bucket, page, access)
        for entry in page:
            if previous is not None:
                if _is_repeated(entry, previous):
                    continue
                yield previous, before != previous.name != entry.name
                before = previous.name
            previous = entry
        if len(page) < PAGE:
            break
        query = query._replace(key_marker=page[-1].name, version_marker=page[-1].version)
    if previous is not None:
        yield previous, before != previous.name


def _is_repeated(entry: VersionEntry, previous: VersionEntry) -> bool:
    """Return whether an entry is newer than the null version that was listed before it.

    If the null version at the end of a page is overwritten, it becomes the newest of its name, and
    the next page lists the others again. Rules would then take them for older ones.
    """
    if entry.name != previous.name or previous.version != NULL_VERSION:
        return False
    return bool(entry.row and previous.row and entry.row.created > previous.row.created)


class _Position:
    """The position within the versions of a name, the newest first."""

    def __init__(self) -> None:
        self._name = ""
        self._newer_s: float | None = None
        self._noncurrent = -1

    def take(self, entry: VersionEntry, *, is_alone: bool) -> Version:
        """Return the next version in the form that rules use."""
        if entry.name != self._name:
            self._name, self._newer_s, self._noncurrent = entry.name, None, -1
        row = entry.row
        created_s = 0.0 if row is None else milliseconds(row.created) / _MS_PER_S
        extra = {} if row is None else row.extra or {}
        version = Version(
            entry.name,
            created_s,
            0 if row is None else row.size_bytes,
            entry.is_delete_marker,
            self._newer_s,
            max(self._noncurrent, 0),
            is_alone,
            storage_class=extra.get(STORAGE_CLASS, STANDARD),
        )
        self._newer_s = created_s
        self._noncurrent += 1
        return version
