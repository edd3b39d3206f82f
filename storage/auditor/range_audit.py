"""Reads one range of an index and checks that its entries fit together; does no other I/O.

Entries whose own checksum is wrong are counted. While there is one, the range as a whole cannot be
judged. Entries that have valid checksums but are in the wrong place, or too few of them, are a
fault of the index.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from storage.device.comparison import leading_bytes
from storage.model.checksum import DamagedError, has_valid_checksum, unpack
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import Fragment, fragment_of
from storage.model.index import Snapshot
from storage.model.object import (
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    TABLE,
    ObjectRecord,
    State,
    Where,
    coded_key,
    digest_key,
    fragment_digest,
    held_key,
    record_digest,
    write_digest,
)
from storage.model.sums import RANGES, Sum, range_bytes, read_sum, ring_key, sum_of_subranges
from storage.model.sums import TABLE as SUMS
from storage.model.versions import decode_entry, find_fault

_RANGE_SHIFT = 4  # turns the 16 leading bits of a hash into the 12 bits of its range
_Entry = tuple[bytes, Any]


class RangeFindings(NamedTuple):
    """The contents of a range.

    Attributes:
        records: the objects' records, each with the prefix of its name.
        fragments: those that are not known to be damaged.
        damaged: entries whose checksum is wrong.
        fault: why the index is unsound; empty if it is sound.
    """

    records: list[tuple[bytes, ObjectRecord]]
    fragments: list[Fragment]
    damaged: int
    fault: str


def next_used(snapshot: Snapshot, ring: bytes, tables: Sequence[str], number: int) -> int:
    """Return the first range, from `number` on, that has entries or a sum, or may have.

    Args:
        snapshot: to read.
        ring: key of the ring.
        tables: the tables with its entries; for objects, keys begin with the key of the policy's
            ring.
        number: the number of the first range to look at.
    """
    found = [_range_behind(snapshot, SUMS, ring, number.to_bytes(2), number, 0)]
    start = leading_bytes(number)[:2]
    for table in tables:
        prefix = ring if len(ring) == POLICY_SIZE_BYTES else b""
        found.append(_range_behind(snapshot, table, prefix, start, number, _RANGE_SHIFT))
    return min(found)


def _range_behind(
    snapshot: Snapshot, table: str, prefix: bytes, start: bytes, number: int, shift: int
) -> int:
    """Return the range of the next entry of a table; `number` if a damaged one may belong there."""
    before = snapshot.seek_before(table, prefix + start)
    if before is not None and (before[0] >= prefix + start or not has_valid_checksum(*before)):
        return number
    after = snapshot.seek(table, prefix + start)
    if after is None:
        return RANGES
    key = after[0]
    if key < prefix + start or not has_valid_checksum(*after):
        return number
    if not key.startswith(prefix):
        return RANGES
    return int.from_bytes(key[len(prefix) :][:2]) >> shift


def read_range(snapshot: Snapshot, policy: int, number: int) -> RangeFindings:
    """Read all records and fragments of a range, and compare their sums with the stored ones."""
    prefix = ring_key(policy) + leading_bytes(number)[:2]
    records, damaged, fault = _read_records(snapshot, policy, number)
    fragments, broken = _read_fragments(snapshot, prefix)
    sums: dict[bytes, Sum] = {digest_key(prefix): Sum()}
    for place, record in records:
        objects = int(record.state == State.DATA)
        _add(sums, digest_key(prefix), record_digest(place, record), objects)
        if record.location.where == Where.FRAGMENTS:
            _add(sums, coded_key(prefix), write_digest(place, record.payload_id), 1)
    for fragment in fragments:
        digest = write_digest(fragment.prefix, fragment.write_id)
        _add(sums, held_key(prefix), fragment_digest(digest, fragment.number), 1)
    damaged += broken
    for key in (digest_key(prefix), coded_key(prefix), held_key(prefix)):
        try:
            stored, split = read_sum(snapshot, key), sum_of_subranges(snapshot, key)
        except DamagedError:
            damaged += 1
            continue
        if stored != sums.get(key, Sum()) or split not in (None, stored):
            fault = fault or "its entries do not add up"
    return RangeFindings(records, fragments, damaged, "" if damaged else fault)


def _add(sums: dict[bytes, Sum], key: bytes, digest: int, entries: int) -> None:
    held = sums.get(key, Sum())
    sums[key] = Sum(held.digest ^ digest, held.entries + entries)


def _read_records(
    snapshot: Snapshot, policy: int, number: int
) -> tuple[list[tuple[bytes, ObjectRecord]], int, str]:
    """Return the records of a range, the number of broken entries, and what does not fit."""
    records: list[tuple[bytes, ObjectRecord]] = []
    damaged, fault = 0, ""
    for prefix, entries in _names_of_range(snapshot, policy, number):
        whole = [entry for entry in entries if entry is not None]
        broken = len(entries) - len(whole)
        for entry in whole:
            try:
                record = decode_entry(*entry)
            except DamagedError:
                broken += 1
                continue
            if record is not None:
                records.append((prefix, record))
        damaged += broken
        if not broken:
            fault = fault or find_fault(prefix, whole)
    return records, damaged, fault


def _names_of_range(
    snapshot: Snapshot, policy: int, number: int
) -> Iterator[tuple[bytes, list[_Entry | None]]]:
    """Yield the prefixes of a range, each with its entries; None for a damaged one."""
    held = b""
    entries: list[_Entry | None] = []
    for entry in _entries_of_range(snapshot, policy, number):
        prefix = held if entry is None else entry[0][:PREFIX_SIZE_BYTES]
        if prefix != held and entries:
            yield held, entries
            entries = []
        held = prefix
        entries.append(entry)
    if entries:
        yield held, entries


def _entries_of_range(snapshot: Snapshot, policy: int, number: int) -> Iterator[_Entry | None]:
    """Yield the keys and fields of a range; None for a damaged entry.

    A damaged key may have been any other key. So a damaged entry does not end
    the walk, and one directly before the range is reported as well.
    """
    start = ring_key(policy) + leading_bytes(number)[:2]
    before = snapshot.seek_before(TABLE, start)
    if before is not None and (before[0] >= start or not has_valid_checksum(*before)):
        yield None
    for key, value in snapshot.scan(TABLE, start):
        if key < start or not has_valid_checksum(key, value):
            yield None
            continue
        if digest_key(key) != digest_key(start):
            return
        yield key, unpack(TABLE, key, value)


def _read_fragments(snapshot: Snapshot, start: bytes) -> tuple[list[Fragment], int]:
    """Return a range's undamaged fragments from a key on, and the number of broken entries."""
    fragments: list[Fragment] = []
    damaged = 0
    for key, value in snapshot.scan(FRAGMENTS, start):
        if not has_valid_checksum(key, value):
            damaged += 1
            continue
        if (key[:POLICY_SIZE_BYTES], range_bytes(key[POLICY_SIZE_BYTES:])) != (
            start[:POLICY_SIZE_BYTES],
            range_bytes(start[POLICY_SIZE_BYTES:]),
        ):
            break
        fragment = fragment_of(key, value)
        if not fragment.is_damaged:
            fragments.append(fragment)
    return fragments, damaged
