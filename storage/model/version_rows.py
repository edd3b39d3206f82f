"""Versions of objects in the listing of a container: by name, the newest version of each first.

Their rows have an owner id of their own, apart from the rows of objects. A row is named `object
name ‖ NUL ‖ inverse created timestamp in hex`, so the newest version of a name comes first. If the
null version is current, it has no such row, unless it is a delete marker: the object's own row
represents it. The bytes of each version count in exactly one of the two sets.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

from blake3 import blake3

from storage.model.imports import SOURCE_VERSION, source_version
from storage.model.listing import LIMIT_MAX, Pair, Source, rolled_up, successor
from storage.model.object import NULL_VERSION, ObjectRecord, State
from storage.model.path import COLLECTION_ID_SIZE_BYTES
from storage.model.row import COUNTED, CREATED, MARKER, MODIFIED, SHOWN, VERSION, Row
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, Timestamp, inverse

IDS_KNOWN_MAX = 1024
_PAST_VERSIONS = b"\1"
_SUFFIX_SIZE_BYTES = 1 + 2 * TIMESTAMP_SIZE_BYTES


class VersionQuery(NamedTuple):
    """The parameters of a listing of versions.

    Attributes:
        limit: maximum number of entries.
        key_marker: only names after it; with a version marker also the later versions of this name.
        version_marker: only versions of the marked name that come after this one; empty for none.
        prefix: only names that begin with it.
        delimiter: names that contain it after the prefix are rolled up into one entry.
    """

    limit: int = LIMIT_MAX
    key_marker: str = ""
    version_marker: bytes = b""
    prefix: str = ""
    delimiter: str = ""


class VersionEntry(NamedTuple):
    """One line of a listing of versions.

    Attributes:
        name: the name of the object, or the rolled-up prefix.
        version: its write id, or `NULL_VERSION`; empty for a rolled-up prefix.
        is_latest: whether it is the newest version of its name.
        is_delete_marker: whether it is a delete marker.
        row: size, etag, content type and times; None for a rolled-up prefix.
    """

    name: str
    version: bytes
    is_latest: bool
    is_delete_marker: bool
    row: Row | None

    @property
    def version_id(self) -> str:
        """The version's id in the form for clients."""
        extra = None if self.row is None else self.row.extra
        if extra is not None and SOURCE_VERSION in extra:
            return extra[SOURCE_VERSION]
        return "null" if self.version == NULL_VERSION else self.version.hex()


@lru_cache(maxsize=IDS_KNOWN_MAX)
def versions_id(container_id: bytes) -> bytes:
    """Return the owner id of the rows of a container's versions."""
    return blake3(container_id + b"versions").digest(COLLECTION_ID_SIZE_BYTES)


def version_row_name(name: str, created: bytes) -> str:
    """Return the name of a version's row."""
    return f"{name}\0{inverse(created).hex()}"


def read_version_row_name(name: bytes) -> tuple[str, Timestamp]:
    """Return the object's name and the version's time of writing from the name of its row."""
    created = bytes.fromhex(name[1 - _SUFFIX_SIZE_BYTES :].decode())
    return name[:-_SUFFIX_SIZE_BYTES].decode(), Timestamp(inverse(created))


def object_row(record: ObjectRecord | None, timestamp: Timestamp, policy: int) -> Row:
    """Return the listing row of a name that has this current version.

    Args:
        record: the current version; None if none is visible.
        timestamp: the timestamp of the latest write to the name.
        policy: storage policy.
    """
    if record is None or record.state != State.DATA:
        return Row(timestamp, deleted=True, objects=0, policy=policy)
    extra = {}
    modified = record.modified
    if timestamp != modified:
        extra[MODIFIED] = modified.hex()
    if record.written != modified:
        extra[CREATED] = record.written.hex()
    counted = record.counted_size_bytes if record.is_null else 0  # others have their own rows
    return _row(record, timestamp, policy, extra, counted)


def version_row(record: ObjectRecord, policy: int, hidden: Timestamp | None = None) -> Row:
    """Return the row of a version.

    Args:
        policy: storage policy.
        hidden: for a null version that was current, and so had no row: when another version
            replaced it.
    """
    extra = {} if record.state == State.DATA else {MARKER: "yes"}
    timestamp = hidden or record.changed
    modified = record.modified
    if modified != timestamp:
        extra[MODIFIED] = modified.hex()
    if record.written != timestamp or record.written != modified:
        extra[CREATED] = record.written.hex()
    return _row(record, timestamp, policy, extra, record.counted_size_bytes)


def removed_version_row(timestamp: Timestamp, policy: int) -> Row:
    """Return the row of a version that was deleted or replaced at a given time."""
    return Row(timestamp, deleted=True, objects=0, policy=policy)


def _row(
    record: ObjectRecord, timestamp: Timestamp, policy: int, extra: dict[str, str], counted: int
) -> Row:
    if not record.is_null:
        extra[VERSION] = record.write_id.hex()
        if source_version(record):
            extra[SOURCE_VERSION] = source_version(record)
    if counted != record.size_bytes:
        extra[COUNTED] = str(counted)
    for name in SHOWN:
        if name in record.system:
            extra[name] = record.system[name]
    return Row(
        timestamp,
        False,
        int(record.state == State.DATA),
        record.size_bytes,
        record.etag,
        record.content_type,
        policy,
        extra or None,
    )


def list_versions(
    objects: Source, versions: Source, query: VersionQuery, marked: bytes | None
) -> list[VersionEntry]:
    """Return the entries of one page.

    Args:
        objects: rows of the current objects; they must not be older than those of the versions.
        versions: rows of the versions.
        query: what to list.
        marked: `created` of the version that the query's version marker names, if known.
    """
    prefix, delimiter = query.prefix.encode(), query.delimiter.encode()
    marker = query.key_marker.encode()
    after = _after_marked(versions, query, marked) if query.version_marker else b""
    start = max(prefix, marker if after else marker + _PAST_VERSIONS if marker else b"")
    entries: list[VersionEntry] = []
    resume: bytes | None = start
    while resume is not None:
        groups = _groups(
            _within(objects, resume, prefix),
            _within(versions, after if resume == marker else resume, prefix),
        )
        resume = None
        for name, lines in groups:
            if len(entries) >= query.limit or not name.startswith(prefix):
                break
            rolled = rolled_up(name, prefix, delimiter)
            if rolled is not None:
                if rolled != marker:
                    entries.append(VersionEntry(rolled.decode(), b"", False, False, None))
                resume = successor(rolled) or None
                break
            is_marked = name == marker  # an earlier page showed its latest version
            for place, (is_own, row) in enumerate(lines):
                if len(entries) >= query.limit:
                    return entries
                if not (is_marked and is_own):
                    entries.append(_entry(name, row, is_latest=not is_marked and place == 0))
    return entries


def _after_marked(versions: Source, query: VersionQuery, marked: bytes | None) -> bytes:
    """Return where the rows after the marked version begin; empty to begin at the next name."""
    created = marked or _find_marked(versions, query)
    if created is None:
        return b""
    return version_row_name(query.key_marker, created).encode() + b"\0"


def _find_marked(versions: Source, query: VersionQuery) -> bytes | None:
    """Return the `created` of the marked version from its row; None if it cannot be found.

    A listed version's record may not be at a majority. If its row is gone too, the page continues
    with versions written before this version's upload began.
    """
    of_name = query.key_marker.encode() + b"\0"
    for name, row in versions.scan(of_name):
        if not name.startswith(of_name):
            break
        if not row.deleted and _version(row) == query.version_marker:
            return read_version_row_name(name)[1]
    return None if query.version_marker == NULL_VERSION else query.version_marker


def _within(source: Source, start: bytes, prefix: bytes) -> Iterator[Pair]:
    """Walk rows up to the end of a prefix."""
    for name, row in source.scan(start):
        if not name.startswith(prefix):
            return
        yield name, row


def _groups(
    objects: Iterator[Pair], versions: Iterator[Pair]
) -> Iterator[tuple[bytes, Iterator[tuple[bool, Row]]]]:
    """Walk names that are alive or have versions, each with its rows, newest first."""
    own, others = map(_object_line, objects), map(_version_line, versions)
    merged = heapq.merge(own, others, key=itemgetter(0, 1))
    # If it were filtered before, one source could run far ahead, and again after each prefix.
    living = filter(_is_living, merged)
    for name, group in groupby(living, key=itemgetter(0)):
        yield name, _lines(group)


def _object_line(pair: Pair) -> tuple[bytes, bytes, Row]:
    return pair[0], b"", pair[1]


def _version_line(pair: Pair) -> tuple[bytes, bytes, Row]:
    name, row = pair
    return name[:-_SUFFIX_SIZE_BYTES], name[-_SUFFIX_SIZE_BYTES:], row


def _is_living(line: tuple[bytes, bytes, Row]) -> bool:
    return not line[2].deleted


def _lines(group: Iterator[tuple[bytes, bytes, Row]]) -> Iterator[tuple[bool, Row]]:
    """Walk the rows of a name. Skip the object's own row if a version row represents it."""
    own: Row | None = None
    for _, order, row in group:
        if not order:
            own = row
            continue
        if own is not None and _version(own) != _version(row):
            yield True, own
        own = None
        yield False, row
    if own is not None:
        yield True, own


def _version(row: Row) -> bytes:
    version = row.extra and row.extra.get(VERSION)
    return bytes.fromhex(version) if version else NULL_VERSION


def _entry(name: bytes, row: Row, *, is_latest: bool) -> VersionEntry:
    is_marker = bool(row.extra and MARKER in row.extra)
    return VersionEntry(name.decode(), _version(row), is_latest, is_marker, row)
