"""Listing rows of containers and accounts, and the counters over them.

Keys are `owner id ‖ name`. A name that is too long for a key is stored in slices. The rest of the
name is stored under another prefix, which is the hash of what came before. The key of the first
slice, followed by one zero byte, marks the place of these names. So rows stay in byte order, and
finding one takes one seek.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

import xxhash
from blake3 import blake3

from storage.model.checksum import pack, unpack, unpack_body
from storage.model.index import (
    KEY_SIZE_BYTES_MAX,
    Batch,
    Snapshot,
    prove_absent,
    walk,
    walk_back,
)
from storage.model.link import FACTS, STATIC_LARGE
from storage.model.path import RESERVED_PREFIX
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, Timestamp
from storage.model.tuples import tuple_of

TABLE: Final = "rows"
_PREFIX_SIZE_BYTES: Final = TIMESTAMP_SIZE_BYTES
SLICE_SIZE_BYTES: Final = KEY_SIZE_BYTES_MAX - _PREFIX_SIZE_BYTES - 1
_RESERVED: Final = RESERVED_PREFIX.encode()
_GOES_ON: Final = b"\0"
_PAST_GOES_ON: Final = b"\1"
MODIFIED: Final = "changed"
"""In a row's extra: the time of the last change, in hex, if the row itself is newer than that."""
VERSION: Final = "version"
"""In a row's extra: the version that the row is about, in hex; missing for a null version."""
CREATED: Final = "created"
"""In a row's extra: when the object was written, in hex, if it was amended since."""
COUNTED: Final = "counted"
"""In a row's extra: how much it adds to its collection's bytes, if that is not its size."""
TIER_BYTES: Final = "bytes-"
"""In the extra of a container's row, followed by a policy's number: its bytes in that policy."""
STORAGE_CLASS: Final = "x-storage-class"
"""In an object's system metadata, and so in its row: its S3 storage class; missing for STANDARD."""
RESTORED: Final = "x-restored-version"
"""In system metadata of a null version, and so in its row: the version it was copied from, in
hex."""
SHOWN: Final = (STATIC_LARGE, STORAGE_CLASS, RESTORED, *FACTS)
"""System metadata that listings show; a row's extra has it under the same names."""
MARKER: Final = "marker"
"""In a row's extra: the version is a delete marker."""


class Row(NamedTuple):
    """What a listing shows of one name.

    Attributes:
        timestamp: the timestamp of the record or report that it is made from; the newest row of a
            name wins.
        deleted: whether the name is deleted; the row stays until it is reclaimed.
        objects: 1 for an object; the number of objects for a container.
        size_bytes: the size of the object, or of all objects of the container.
        policy: storage policy.
        extra: further facts: see `MODIFIED`, `VERSION`, `CREATED`, `COUNTED`, `MARKER`.
    """

    timestamp: Timestamp
    deleted: bool
    objects: int = 1
    size_bytes: int = 0
    etag: str = ""
    content_type: str = ""
    policy: int = 0
    extra: dict[str, str] | None = None

    @property
    def counted_size_bytes(self) -> int:
        """Bytes that the row adds to its collection's counter."""
        counted = self.extra and self.extra.get(COUNTED)
        return int(counted) if counted else self.size_bytes

    @property
    def modified(self) -> bytes:
        """When the object or container was last changed."""
        changed = None if self.extra is None else self.extra.get(MODIFIED)
        return bytes.fromhex(changed) if changed else self.timestamp

    @property
    def created(self) -> bytes:
        """When the object was written."""
        if self.extra is None:
            return self.timestamp
        created = self.extra.get(CREATED)
        return bytes.fromhex(created) if created else self.modified


class Counters(NamedTuple):
    """The totals over the rows that this replica holds.

    They have their own table, so a PUT rewrites 60 bytes instead of the container's metadata.

    Attributes:
        rows: number of living rows that clients see.
        objects: their total.
        size_bytes: their total; for a composite, only the bytes that no other row counts.
        digest: XOR of a 128-bit hash of every row, including deleted ones.
    """

    rows: int = 0
    objects: int = 0
    size_bytes: int = 0
    digest: int = 0

    def add(self, other: Counters) -> Counters:
        """Return the counters of two sets of rows that have no row in common."""
        return Counters(
            self.rows + other.rows,
            self.objects + other.objects,
            self.size_bytes + other.size_bytes,
            self.digest ^ other.digest,
        )

    def replace(self, name: bytes, old: Row | None, new: Row | None) -> Counters:
        """Return the counters after a row was replaced; `None` stands for no row.

        For the system's own containers (`storage.model.reserved`), only the bytes count.
        """
        rows, objects, size_bytes, digest = self
        shown = 0 if name[:1] == _RESERVED else 1
        if old is not None:
            digest ^= row_digest(name, old)
            if not old.deleted:
                rows, objects, size_bytes = (
                    rows - shown,
                    objects - shown * old.objects,
                    size_bytes - old.counted_size_bytes,
                )
        if new is not None:
            digest ^= row_digest(name, new)
            if not new.deleted:
                rows, objects, size_bytes = (
                    rows + shown,
                    objects + shown * new.objects,
                    size_bytes + new.counted_size_bytes,
                )
        return Counters(rows, objects, size_bytes, digest)


def row_digest(name: bytes, row: Row) -> int:
    """Return the 128-bit hash of a row."""
    return xxhash.xxh3_128_intdigest(pack(name, row))


def rows_digest(owner_id: bytes, counters: Counters) -> int:
    """Return what the rows of a collection add to the sum of their range; 0 for none."""
    if not counters.digest:
        return 0
    return xxhash.xxh3_128_intdigest(owner_id + counters.digest.to_bytes(16))


def encode_counters(owner_id: bytes, counters: Counters) -> bytes:
    """Return the stored form of counters."""
    return pack(owner_id, (*counters[:3], counters.digest.to_bytes(16)))


def decode_counters(fields: list[object]) -> Counters:
    """Return counters from their stored fields."""
    rows, objects, size_bytes, digest = fields
    return Counters(rows, objects, size_bytes, int.from_bytes(digest))  # type: ignore[arg-type]


def _prefix_of_rest(prefix: bytes, first: bytes) -> bytes:
    return blake3(prefix + first).digest(_PREFIX_SIZE_BYTES)


def row_key(owner_id: bytes, name: bytes) -> bytes:
    """Return the key of a name's row."""
    prefix = owner_id
    while len(name) > SLICE_SIZE_BYTES:
        first, name = name[:SLICE_SIZE_BYTES], name[SLICE_SIZE_BYTES:]
        prefix = _prefix_of_rest(prefix, first)
    return prefix + name


def read_row(snapshot: Snapshot, owner_id: bytes, name: bytes) -> Row | None:
    """Return the row of a name, or None if there is none.

    Raises:
        DamagedError: the row, or the proof that there is none, failed its check.
    """
    key = row_key(owner_id, name)
    value = snapshot.get(TABLE, key)
    if value is None:
        prove_absent(snapshot, TABLE, key)
        return None
    return tuple_of(Row, unpack(TABLE, key, value))


def write_row(batch: Batch, owner_id: bytes, name: bytes, row: Row) -> None:
    """Store a row and, for a long name, the keys that lead to it."""
    prefix = owner_id
    while len(name) > SLICE_SIZE_BYTES:
        first, name = name[:SLICE_SIZE_BYTES], name[SLICE_SIZE_BYTES:]
        key = prefix + first + _GOES_ON
        batch.put(TABLE, key, pack(key, None))
        prefix = _prefix_of_rest(prefix, first)
    key = prefix + name
    batch.put(TABLE, key, pack(key, row))


def remove_row(batch: Batch, owner_id: bytes, name: bytes) -> None:
    """Remove a row and, for a long name, the keys that lead to it if nothing else needs them."""
    batch.delete(TABLE, row_key(owner_id, name))
    steps = []
    prefix = owner_id
    while len(name) > SLICE_SIZE_BYTES:
        first, name = name[:SLICE_SIZE_BYTES], name[SLICE_SIZE_BYTES:]
        rest = _prefix_of_rest(prefix, first)
        steps.append((prefix + first + _GOES_ON, rest))
        prefix = rest
    for key, rest in reversed(steps):
        found = batch.seek(TABLE, rest)
        if found is not None and found[0][:_PREFIX_SIZE_BYTES] == rest:
            return
        batch.delete(TABLE, key)


def scan_rows(snapshot: Snapshot, owner_id: bytes, start: bytes) -> Iterator[tuple[bytes, Row]]:
    """Walk names and rows upwards, including deleted rows, from the first name at or after `start`.

    Raises:
        DamagedError: a row, or the proof that there are no others, failed its check.
    """
    skip, rest_start = start[:SLICE_SIZE_BYTES], start[SLICE_SIZE_BYTES:]
    for key, body in walk(snapshot, TABLE, owner_id + skip, owner_id):
        fields = unpack_body(body)
        name = key[_PREFIX_SIZE_BYTES:]
        if fields is not None:
            if name >= start:
                yield name, tuple_of(Row, fields)
            continue
        first = name[:-1]
        inner_start = rest_start if first == skip else b""
        for rest, row in scan_rows(snapshot, _prefix_of_rest(owner_id, first), inner_start):
            yield first + rest, row


def scan_rows_back(snapshot: Snapshot, owner_id: bytes, end: bytes) -> Iterator[tuple[bytes, Row]]:
    """Walk names and rows downwards, including deleted rows, from the last name before `end`.

    Args:
        snapshot: to read.
        owner_id: the id of the collection.
        end: a name; empty for all names.

    Raises:
        DamagedError: a row, or the proof that there are no others, failed its check.
    """
    skip, rest_end = end[:SLICE_SIZE_BYTES], end[SLICE_SIZE_BYTES:]
    if not end:
        stop = (int.from_bytes(owner_id) + 1).to_bytes(_PREFIX_SIZE_BYTES)
    else:
        stop = owner_id + skip + (_PAST_GOES_ON if rest_end else b"")
    for key, body in walk_back(snapshot, TABLE, stop, owner_id):
        fields = unpack_body(body)
        name = key[_PREFIX_SIZE_BYTES:]
        if fields is not None:
            if not end or name < end:
                yield name, tuple_of(Row, fields)
            continue
        first = name[:-1]
        inner_end = rest_end if first == skip else b""
        for rest, row in scan_rows_back(snapshot, _prefix_of_rest(owner_id, first), inner_end):
            yield first + rest, row
