"""Copies consecutive names, as stored in the index, to a device that has nothing of them.

This serves devices that were emptied. Decoding, judging and encoding each record again would cost
many times more than copying the stored entries and verifying their checksums.

A range is copied only while its sum is still the one that a majority had. Names with payload files
are skipped, as are damaged and very large ones. The receiving device skips each name of which it
already has something. The devices are compared afterwards in any case, and that finds what was
skipped.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from typing import NamedTuple

from atoll.branch import Branch
from storage.device.comparison import in_range, leading_bytes
from storage.device.transaction import Decision, Transaction
from storage.model.checksum import (
    CHECKSUM_SIZE_BYTES,
    DamagedError,
    has_valid_checksum,
    pack,
    unpack,
)
from storage.model.index import Snapshot, prove_absent
from storage.model.mutation import ACCEPTED, PutStretch
from storage.model.object import PREFIX_SIZE_BYTES, TABLE, ObjectRecord, Where
from storage.model.sums import read_sum, ring_key
from storage.model.timestamp import ZERO
from storage.model.versions import decode_entry
from storage.object.effects import keep_payload, take_in

STRETCH_SIZE_BYTES = 256 * 1024
NAME_SIZE_BYTES_MAX = 256 * 1024
NAME_ENTRIES_MAX = 256
ENTRIES_MAX = 1024
"""How many entries are read for one stretch, at most."""
_CHECKSUM_KEY = b"stretch 1"
"""Used instead of a key for the checksum of a stretch; contains the version of the format."""
_BEHIND = b"\xff"
"""Added to the prefix of a name, it makes a key that is greater than all keys of the name."""
_END = _BEHIND * (PREFIX_SIZE_BYTES + 1)
_ALIKE = (Where.NOWHERE, Where.INLINE, Where.FRAGMENTS)
"""Records with these payload locations are identical on all devices, to the last byte."""
_LEFT_ALONE = Branch("device: a stretch had a name that something was known of")


class Agreed(NamedTuple):
    """A range on which a majority agrees."""

    number: int
    digest: bytes


class Stretch(NamedTuple):
    """Consecutive names, ordered by their hashes.

    Attributes:
        names: how many there are.
        entries: all that is stored of them, packed and checksummed.
        next: where the next stretch begins; empty after the last one.
    """

    names: int
    entries: bytes
    next: bytes


class _Entry(NamedTuple):
    """An entry of the index, as stored.

    Attributes:
        key: in the table of objects.
        value: with its checksum.
        payload: the payload that belongs to it, with its checksum, if it is in the index.
    """

    key: bytes
    value: bytes
    payload: bytes | None


def read_stretch(
    snapshot: Snapshot, policy: int, ranges: Sequence[Agreed], until: bytes, start: bytes
) -> Stretch:
    """Return the names of some ranges; skip ranges that changed since a majority agreed.

    Args:
        snapshot: to read.
        policy: storage policy.
        ranges: in ascending order.
        until: names that changed later than this are skipped; empty for no limit.
        start: `next` of the previous stretch; empty for the first one.

    Raises:
        DamagedError: the sum of a range is damaged.
    """
    found: list[_Entry] = []
    names = seen = size_bytes = 0
    ring = ring_key(policy)
    for number, digest in ranges:
        first = max(start, ring + leading_bytes(number))
        if not in_range(first[len(ring) :], number):
            continue
        if read_sum(snapshot, ring + number.to_bytes(2)).digest != int.from_bytes(digest):
            continue
        for prefix, stored in groupby(snapshot.scan(TABLE, first), _prefix_of):
            if not (prefix.startswith(ring) and in_range(prefix[len(ring) :], number)):
                break
            if size_bytes >= STRETCH_SIZE_BYTES or seen >= ENTRIES_MAX:
                return Stretch(names, pack(_CHECKSUM_KEY, found), prefix)
            held = list(islice(stored, NAME_ENTRIES_MAX + 1))
            if len(held) > NAME_ENTRIES_MAX:
                return Stretch(names, pack(_CHECKSUM_KEY, found), prefix + _BEHIND)
            seen += len(held)
            entries = _entries_of(snapshot, held, until)
            if entries:
                names += 1
                found += entries
                size_bytes += _size_bytes(entries)
    return Stretch(names, pack(_CHECKSUM_KEY, found), b"")


def _prefix_of(stored: tuple[bytes, bytes]) -> bytes:
    return stored[0][:PREFIX_SIZE_BYTES]


def _entries_of(
    snapshot: Snapshot, stored: Sequence[tuple[bytes, bytes]], until: bytes
) -> list[_Entry]:
    """Return all entries of a name; an empty list if it cannot be copied in this way."""
    entries: list[_Entry] = []
    try:
        for key, value in stored:
            record = decode_entry(key, unpack(TABLE, key, value))
            payload: bytes | None = None
            if record is not None:
                if record.location.where not in _ALIKE or (until and record.changed > until):
                    return []
                if record.location.where == Where.INLINE:
                    payload = _payload(snapshot, record)
                    if payload is None:
                        return []
            entries.append(_Entry(key, value, payload))
    except DamagedError:
        return []  # damaged; the audit finds it
    return entries if _size_bytes(entries) <= NAME_SIZE_BYTES_MAX else []


def _payload(snapshot: Snapshot, record: ObjectRecord) -> bytes | None:
    """Return a payload as stored in the index, or None if it is damaged or missing."""
    value = snapshot.get("inline", record.payload_id)
    return value if value is not None and has_valid_checksum(record.payload_id, value) else None


def _size_bytes(entries: Sequence[_Entry]) -> int:
    return sum(len(one.value) + len(one.payload or b"") for one in entries)


def put(txn: Transaction, ask: PutStretch) -> Decision:
    """Store those names of which the device has nothing.

    Raises:
        DamagedError: the stretch is damaged, or the device cannot prove that it has nothing.
    """
    entries = [_Entry(*fields) for fields in unpack(TABLE, _CHECKSUM_KEY, ask.entries)]
    taken = [(entry, _checked(entry)) for entry in _unknown(txn, ask, entries)]

    def effect() -> None:
        for (key, value, payload), record in taken:
            txn.batch.put(TABLE, key, value)
            if record is None:
                continue
            if payload is not None:
                keep_payload(txn, record, payload[CHECKSUM_SIZE_BYTES:], key[:PREFIX_SIZE_BYTES])
            take_in(txn, key[:PREFIX_SIZE_BYTES], record)

    return Decision(ACCEPTED, effect)


def _unknown(txn: Transaction, ask: PutStretch, entries: Sequence[_Entry]) -> Iterator[_Entry]:
    """Yield the entries of names of which the device has nothing, and that it may accept.

    One seek in the index covers all names before the next one that exists.
    """
    last = free_until = b""
    for prefix, some in groupby(entries, lambda entry: entry.key[:PREFIX_SIZE_BYTES]):
        if prefix <= last:
            raise DamagedError(TABLE, prefix, "a stretch is out of order")
        last = prefix
        if prefix >= free_until:
            found = txn.batch.seek(TABLE, prefix)
            if found is not None and found[0][:PREFIX_SIZE_BYTES] == prefix:
                _LEFT_ALONE.reached()
                continue
            prove_absent(txn.batch, TABLE, prefix, prefix)
            free_until = _END if found is None else found[0][:PREFIX_SIZE_BYTES]
        if ask.is_decided or txn.promised(prefix) == ZERO:
            yield from some


def _checked(entry: _Entry) -> ObjectRecord | None:
    """Verify all checksums of an entry; return its record, or None if it is not a record.

    Raises:
        DamagedError: a checksum is wrong, or the payload is missing.
    """
    key, value, payload = entry
    record = decode_entry(key, unpack(TABLE, key, value))
    if record is None:
        return None
    where = record.location.where
    if where not in _ALIKE or (payload is None) == (where == Where.INLINE):
        raise DamagedError(TABLE, key, "a stretch lacks a payload")
    if payload is not None and not has_valid_checksum(record.payload_id, payload):
        raise DamagedError("inline", record.payload_id, "checksum mismatch")
    return record
