"""How a device stores the versions of a name, so that one seek finds the current one.

The keys of a name consist of its prefix and, in this order:

    00                      summary: the XOR of its tombstones' digests, and the latest deletion;
                            only if there are tombstones
    01 ‖ inverse created    the visible versions, newest first
    02 ‖ version id         the directory: for a deleted version its tombstone, otherwise the
                            `created` that is part of its key above

Every version except the null version has a directory entry. The null version has one only if it was
deleted, if a newer version exists, or if it has a row among the versions. So a name that never had
versioning is a single record. Summary and directory pointers follow from the records. The digests
cover only the records, and the audit compares them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from storage.model.checksum import DamagedError, has_valid_checksum, pack, unpack, unpack_body
from storage.model.index import Snapshot, check_neighbours, lookup, walk
from storage.model.object import (
    NULL_VERSION,
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    TABLE,
    ObjectRecord,
    decode_object,
    record_digest,
)
from storage.model.timestamp import ZERO, Timestamp, inverse
from storage.model.trash import NAMES as TRASHED_NAMES
from storage.model.trash import REPLACED, is_inferred
from storage.model.trash import TABLE as TRASH

SUMMARY: Final = b"\0"
VERSIONS: Final = b"\1"
DIRECTORY: Final = b"\2"
IN_TRASH: Final = 1
"""In place of `Standing.marks`: the name has no visible version, but the device's trash has one."""
_AT: Final = PREFIX_SIZE_BYTES
_END: Final = PREFIX_SIZE_BYTES + 1


class Standing(NamedTuple):
    """The state of a name that replicas must agree on before its current version may be returned.

    Attributes:
        head: the newest visible version.
        marks: XOR of the digests of all tombstones.
        latest: at least the timestamp of the latest deletion among them.
    """

    head: ObjectRecord | None
    marks: int = 0
    latest: Timestamp = ZERO

    @property
    def floor(self) -> Timestamp:
        """The timestamp that a new write must exceed."""
        return self.latest if self.head is None else max(self.latest, self.head.changed)


class Sight(NamedTuple):
    """What a writer has to know of a name with versions.

    Attributes:
        standing: see `Standing`.
        null: the null version, or its tombstone.
        version: the version that was asked for, or its tombstone.
        following: the version that becomes visible if the head is deleted.
    """

    standing: Standing
    null: ObjectRecord | None
    version: ObjectRecord | None
    following: ObjectRecord | None


def version_key(prefix: bytes, created: bytes) -> bytes:
    """Return the key of a visible version; newer ones sort first."""
    return prefix + VERSIONS + inverse(created)


def directory_key(prefix: bytes, version_id: bytes) -> bytes:
    """Return the key of a version's directory entry."""
    return prefix + DIRECTORY + version_id


def object_key(prefix: bytes, record: ObjectRecord) -> bytes:
    """Return the key of a record."""
    if record.is_visible:
        return version_key(prefix, record.created)
    return directory_key(prefix, record.version_id)


def encode_summary(prefix: bytes, marks: int, latest: bytes) -> bytes:
    """Return the stored form of a summary."""
    return pack(prefix + SUMMARY, (marks.to_bytes(16), latest))


def read_summary(snapshot: Snapshot, prefix: bytes) -> tuple[int, Timestamp]:
    """Return the XOR of the digests of a name's tombstones, and the latest deletion.

    If there is no summary, its absence is not proven: the writer has read the name's standing
    before.

    Raises:
        DamagedError: the summary failed its check.
    """
    key = prefix + SUMMARY
    value = snapshot.get(TABLE, key)
    if value is None:
        return 0, ZERO
    marks, latest = unpack(TABLE, key, value)
    return int.from_bytes(marks), Timestamp(latest)


def newest(snapshot: Snapshot, prefix: bytes) -> ObjectRecord | None:
    """Return the newest visible version, or None if there is none.

    Raises:
        DamagedError: the record, or the proof that there is none, failed its check.
    """
    start = prefix + VERSIONS
    found = snapshot.seek(TABLE, start)
    if found is not None and found[0][:_END] == start:
        key = found[0]
        return decode_object(key, unpack(TABLE, key, found[1]))
    check_neighbours(snapshot, TABLE, start, found)
    return None


def read_standing(snapshot: Snapshot, prefix: bytes, *, sees_trash: bool = True) -> Standing:
    """Return the standing of a name; takes one seek if nothing was deleted.

    Args:
        sees_trash: whether the answer may have `IN_TRASH`.

    Raises:
        DamagedError: a record, or the proof that there is none, failed its check.
    """
    found = snapshot.seek(TABLE, prefix)
    if found is None or found[0][:_AT] != prefix:
        check_neighbours(snapshot, TABLE, prefix, found)
        standing = Standing(None)
    else:
        key = found[0]
        part = key[_AT:_END]
        if part == VERSIONS:
            return Standing(decode_object(key, unpack(TABLE, key, found[1])))
        if part != SUMMARY:
            raise DamagedError(TABLE, key, "a directory without versions and without a summary")
        marks, latest = unpack(TABLE, key, found[1])
        standing = Standing(newest(snapshot, prefix), int.from_bytes(marks), Timestamp(latest))
    if sees_trash and standing.head is None:
        # If there is a tombstone, only an inferred deletion can be the reason for the absence.
        kind = REPLACED if standing.marks else b""
        if _is_in_trash(snapshot, prefix, kind):
            return Standing(None, IN_TRASH, standing.latest)
    return standing


def _is_in_trash(snapshot: Snapshot, prefix: bytes, kind: bytes = b"") -> bool:
    """Return whether the trash has a record of a name; by default one of either kind."""
    start = TRASHED_NAMES + prefix[POLICY_SIZE_BYTES:] + kind
    trashed = snapshot.seek(TRASH, start)
    return trashed is not None and trashed[0].startswith(start)


def is_alone(snapshot: Snapshot, prefix: bytes, record: ObjectRecord) -> bool:
    """Tell whether a name has only its newest version: no older one and no directory.

    Raises:
        DamagedError: the proof failed its check.
    """
    start = version_key(prefix, record.created) + b"\0"
    found = snapshot.seek(TABLE, start)
    if found is None:
        return True
    if found[0] < start or not has_valid_checksum(*found):
        raise DamagedError(TABLE, start, "the next entry is damaged")
    return found[0][:_AT] != prefix


def find_version(snapshot: Snapshot, prefix: bytes, version_id: bytes) -> ObjectRecord | None:
    """Return a version, even if it is a tombstone, or None if it never existed.

    Raises:
        DamagedError: a record, or the proof that there is none, failed its check.
    """
    return find_behind(snapshot, prefix, newest(snapshot, prefix), version_id)


def find_version_or_trash(
    snapshot: Snapshot, prefix: bytes, version_id: bytes
) -> tuple[ObjectRecord | None, bool]:
    """Return the result of `find_version`, and whether the version may be in the trash."""
    record = find_version(snapshot, prefix, version_id)
    is_missing = record is None or is_inferred(record)
    return record, is_missing and _is_in_trash(snapshot, prefix)


def find_behind(
    snapshot: Snapshot, prefix: bytes, head: ObjectRecord | None, version_id: bytes
) -> ObjectRecord | None:
    """Return a version of a name whose newest one is known; see `find_version`."""
    if head is not None and head.version_id == version_id:
        return head
    return read_directory(snapshot, prefix, version_id)


def read_directory(snapshot: Snapshot, prefix: bytes, version_id: bytes) -> ObjectRecord | None:
    """Return a version that has a directory entry, even if it is a tombstone.

    Raises:
        DamagedError: a record, or the proof that there is none, failed its check.
    """
    key = directory_key(prefix, version_id)
    body = lookup(snapshot, TABLE, key)
    if body is None:
        return None
    fields = unpack_body(body)
    if isinstance(fields, list):
        return decode_object(key, fields)
    pointed = version_key(prefix, fields)
    body = lookup(snapshot, TABLE, pointed)
    if body is None:
        raise DamagedError(TABLE, pointed, "the directory points to nothing")
    return decode_object(pointed, unpack_body(body))


def find_write(snapshot: Snapshot, prefix: bytes, write_id: bytes) -> ObjectRecord | None:
    """Return the record of a write, whichever version it is; None if there is none.

    Raises:
        DamagedError: a record, or the proof that there is none, failed its check.
    """
    head = newest(snapshot, prefix)
    for version_id in (write_id, NULL_VERSION):
        found = find_behind(snapshot, prefix, head, version_id)
        if found is not None and found.write_id == write_id:
            return found
    return None


def following(snapshot: Snapshot, prefix: bytes, record: ObjectRecord) -> ObjectRecord | None:
    """Return the next older visible version.

    Raises:
        DamagedError: the record, or the proof that there is none, failed its check.
    """
    start = version_key(prefix, record.created) + b"\0"
    for key, body in walk(snapshot, TABLE, start, prefix + VERSIONS):
        return decode_object(key, unpack_body(body))
    return None


def read_sight(snapshot: Snapshot, prefix: bytes, version_id: bytes) -> Sight:
    """Return what a writer has to know. The number of seeks does not depend on that of versions.

    Raises:
        DamagedError: a record, or the proof that there is none, failed its check.
    """
    standing = read_standing(snapshot, prefix)
    head = standing.head
    if head is None and not standing.marks:
        return Sight(standing, None, None, None)
    null = version = find_behind(snapshot, prefix, head, NULL_VERSION)
    if version_id != NULL_VERSION:
        version = find_behind(snapshot, prefix, head, version_id)
    after = None if head is None else following(snapshot, prefix, head)
    return Sight(standing, null, version, after)


def read_records(snapshot: Snapshot, prefix: bytes) -> list[ObjectRecord]:
    """Return all records of a name, including tombstones.

    Raises:
        DamagedError: a record failed its check.
    """
    entries = walk(snapshot, TABLE, prefix, prefix)
    decoded = [decode_entry(key, unpack_body(body)) for key, body in entries]
    return [record for record in decoded if record is not None]


def decode_entry(key: bytes, fields: Any) -> ObjectRecord | None:
    """Return the record from an entry of the table; None for a summary or a pointer.

    Raises:
        DamagedError: the entry has a form that this program does not know.
    """
    if key[_AT:_END] == SUMMARY or isinstance(fields, bytes):
        return None
    if not isinstance(fields, list):
        raise DamagedError(TABLE, key, "no record")
    return decode_object(key, fields)


def find_fault(prefix: bytes, entries: Iterable[tuple[bytes, Any]]) -> str:
    """Check the summary and the pointers of a name against its records.

    Args:
        entries: keys and unpacked fields of all entries with that prefix, in order.

    Returns:
        A description of the fault; empty if there is none.
    """
    told_marks, told_latest = 0, bytes(ZERO)
    marks, latest = 0, bytes(ZERO)
    visible: list[ObjectRecord] = []
    pointers: dict[bytes, bytes] = {}
    for key, fields in entries:
        record = decode_entry(key, fields)
        if key == prefix + SUMMARY:
            told_marks, told_latest = int.from_bytes(fields[0]), fields[1]
        elif record is None:
            pointers[key[_END:]] = fields
        elif key != object_key(prefix, record):
            return "a record stands under another's key"
        elif record.is_visible:
            visible.append(record)
        else:
            marks ^= record_digest(prefix, record)
            latest = max(latest, record.changed)
    if told_marks != marks or told_latest < latest:
        return "the summary is not that of the tombstones"
    wanted = {record.version_id: record.created for record in visible if not record.is_null}
    nulls = [record for record in visible if record.is_null]
    if len(nulls) > 1:
        return "there are two null versions"
    if nulls and (nulls[0] is not visible[0] or NULL_VERSION in pointers):
        wanted[NULL_VERSION] = nulls[0].created
    return "" if pointers == wanted else "the directory does not point to the versions"
