"""How two devices find out where they differ, cheapest comparison first.

For each ring, they compare one digest over all ranges that both should hold. If it differs, they
compare one digest for each range. Then they compare one for each name of an object. Containers and
accounts are few, so each of them has one as well. No digest includes what is local to a device,
such as the place of a payload, owed reports or the time of verification. Nor does it include
records whose payload is damaged, so a damaged replica never looks equal.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from storage.model.account import account_digest, read_account
from storage.model.checksum import CHECKSUM_SIZE_BYTES, has_valid_checksum, unpack_body
from storage.model.collections import Collections
from storage.model.container import ContainerRecord, container_digest, read_container
from storage.model.index import Snapshot, lookup, walk
from storage.model.object import (
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    TABLE,
    ObjectRecord,
    Where,
    object_prefix,
    record_digest,
)
from storage.model.row import Counters, decode_counters
from storage.model.shards import has_current_rows
from storage.model.sums import (
    DIGEST_SIZE_BYTES,
    RANGES_SIZE_BYTES,
    SUBRANGES,
    position_of,
    range_bytes,
    ring_key,
    subrange_of,
    walk_sums,
)
from storage.model.timestamp import ZERO
from storage.model.version_rows import versions_id
from storage.model.versions import decode_entry, read_records

NAMES_MAX = 1024
BUNDLE_NAMES_MAX = 256
BUNDLE_SIZE_BYTES = 1024 * 1024
COLLECTIONS_MAX = 1024
_EMPTY = bytes(DIGEST_SIZE_BYTES)
Share = tuple[bytes, bytes]
"""What two devices share of a ring: the ring's key, and a mask of the ranges."""
NO_DIGEST = b""
"""The answer of a device that waits to be filled. Complete devices cannot learn from it."""


class NameDigest(NamedTuple):
    """Summary of all records of a name.

    Attributes:
        name_hash: the hash of account, container and object.
        digest: XOR of the digests of its records.
        changed: the latest change of any of them.
    """

    name_hash: bytes
    digest: bytes
    changed: bytes


class CollectionDigest(NamedTuple):
    """Summary of a container or account with its rows.

    Attributes:
        name_hash: the hash of the container or account.
        rows: digest of its rows; None if it is deleted.
        versions: digest of its rows of versions.
        latest: the latest change of the record.
    """

    name_hash: bytes
    digest: bytes
    rows: bytes
    versions: bytes
    latest: bytes


def range_of(name_hash: bytes) -> int:
    """Return the range of a name's hash."""
    return int.from_bytes(range_bytes(name_hash))


def in_range(name_hash: bytes, number: int) -> bool:
    """Return whether a range or subrange contains a hash."""
    return number == (range_of(name_hash) if number < SUBRANGES else subrange_of(name_hash))


def leading_bytes(number: int) -> bytes:
    """Return the first four bytes of the first hash in a range."""
    return position_of(number, 1 << 16).to_bytes(2) + b"\0\0"


def ranges_mask(ranges: Iterator[int]) -> bytes:
    """Return a set of ranges as a bit mask, beginning with the first range."""
    numbers = list(ranges)
    has_subranges = bool(numbers) and numbers[0] >= SUBRANGES
    mask = bytearray(2 * SUBRANGES // 8 if has_subranges else RANGES_SIZE_BYTES)
    for number in numbers:
        mask[number >> 3] |= 0x80 >> (number & 7)
    return bytes(mask)


def in_mask(mask: bytes, number: int) -> bool:
    """Tell whether a mask contains a range."""
    return bool(mask[number >> 3] & (0x80 >> (number & 7)))


def ranges_in(mask: bytes, first: int) -> Iterator[int]:
    """Yield the ranges in a mask in order, beginning at a given one."""
    for at in range(first >> 3, len(mask)):
        if mask[at]:
            for number in range(at << 3, (at + 1) << 3):
                if number >= first and in_mask(mask, number):
                    yield number


def shared_digests(snapshot: Snapshot, shares: Sequence[Share]) -> list[bytes]:
    """Return one digest for each share, over all its ranges.

    Raises:
        DamagedError: a sum failed its check.
    """
    found = []
    for ring, mask in shares:
        total = 0
        for _, digest in _digests(snapshot, ring, mask):
            total ^= int.from_bytes(digest)
        found.append(total.to_bytes(DIGEST_SIZE_BYTES))
    return found


def range_digests(snapshot: Snapshot, ring: bytes, mask: bytes) -> dict[int, bytes]:
    """Return the digest of each range in a mask that has records.

    Raises:
        DamagedError: a sum failed its check.
    """
    return {number: digest for number, digest in _digests(snapshot, ring, mask) if digest != _EMPTY}


def _digests(snapshot: Snapshot, ring: bytes, mask: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the digests of the ranges in a mask, without reading those before and after them."""
    bits, count = int.from_bytes(mask), 8 * len(mask)
    if not bits:
        return
    first, last = count - bits.bit_length(), count - (bits & -bits).bit_length()
    for kind, number, stored in walk_sums(snapshot, ring, first):
        if number > last:
            return
        if not kind and in_mask(mask, number):
            yield number, stored[:DIGEST_SIZE_BYTES]


def names_of_ranges(snapshot: Snapshot, policy: int, mask: bytes, after: bytes) -> list[NameDigest]:
    """Return the names in several ranges in order, at most `NAMES_MAX`.

    Args:
        snapshot: to read.
        policy: storage policy.
        mask: the ranges.
        after: only greater hashes; empty for all.

    Raises:
        DamagedError: an entry failed its check.
    """
    names: list[NameDigest] = []
    begun = subrange_of(after) if len(mask) > RANGES_SIZE_BYTES else range_of(after)
    for number in ranges_in(mask, begun):
        found = _names_of_range(snapshot, policy, number, after if number == begun else b"")
        names += islice(found, NAMES_MAX - len(names))
        if len(names) == NAMES_MAX:
            break
    return names


def _names_of_range(
    snapshot: Snapshot, policy: int, number: int, after: bytes
) -> Iterator[NameDigest]:
    leading = ring_key(policy)
    start = leading + (after + b"\xff" * 8 if after else leading_bytes(number)[:2])
    held, digest, changed = b"", 0, b""
    for key, body in walk(snapshot, TABLE, start, leading):
        prefix = key[:PREFIX_SIZE_BYTES]
        if not in_range(prefix[POLICY_SIZE_BYTES:], number):
            break
        if prefix != held:
            if held:
                yield _name(held, digest, changed)
            held, digest, changed = prefix, 0, ZERO
        record = decode_entry(key, unpack_body(body))
        if record is not None:
            digest ^= record_digest(prefix, record)
            changed = max(changed, record.changed)
    if held:
        yield _name(held, digest, changed)


def _name(prefix: bytes, digest: int, changed: bytes) -> NameDigest:
    return NameDigest(prefix[POLICY_SIZE_BYTES:], digest.to_bytes(DIGEST_SIZE_BYTES), changed)


class Copy(NamedTuple):
    """A record as another device has it.

    Attributes:
        name_hash: the hash of account, container and object.
        record: with the location of the payload on that device.
        payload: the bytes, if they are in the index and undamaged.
    """

    name_hash: bytes
    record: ObjectRecord
    payload: bytes | None

    @property
    def is_hollow(self) -> bool:
        """Whether that device lacks the record's payload, or has it damaged."""
        where = self.record.location.where
        return where == Where.DAMAGED or (where == Where.INLINE and self.payload is None)


def bundle(snapshot: Snapshot, policy: int, name_hashes: list[bytes]) -> tuple[int, list[Copy]]:
    """Return all records of several names, with their small payloads.

    Args:
        snapshot: to read.
        policy: storage policy.
        name_hashes: at most `BUNDLE_NAMES_MAX`.

    Returns:
        How many of the names were read, in the given order, and their records.

    Raises:
        DamagedError: an entry failed its check.
    """
    copies: list[Copy] = []
    size_bytes = 0
    for done, name_hash in enumerate(name_hashes[:BUNDLE_NAMES_MAX]):
        if size_bytes >= BUNDLE_SIZE_BYTES:
            return done, copies
        for record in read_records(snapshot, object_prefix(policy, name_hash)):
            payload = _inline(snapshot, record)
            copies.append(Copy(name_hash, record, payload))
            size_bytes += len(payload or b"") + _RECORD_SIZE_BYTES
    return min(len(name_hashes), BUNDLE_NAMES_MAX), copies


_RECORD_SIZE_BYTES = 512  # an estimate


def _inline(snapshot: Snapshot, record: ObjectRecord) -> bytes | None:
    if record.location.where != Where.INLINE:
        return None
    value = snapshot.get("inline", record.payload_id)
    if value is None or not has_valid_checksum(record.payload_id, value):
        return None  # the audit will find the damage
    return bytes(memoryview(value)[CHECKSUM_SIZE_BYTES:])


def collections_after(
    snapshot: Snapshot, kind: int, mask: bytes, after: bytes
) -> list[CollectionDigest]:
    """Return containers or accounts of several ranges, `COLLECTIONS_MAX` at most.

    Raises:
        DamagedError: an entry failed its check.
    """
    table = Collections(kind).table
    start = after + b"\0" if after else b""
    found: list[CollectionDigest] = []
    for key, _ in walk(snapshot, table, start, b""):
        if not in_mask(mask, range_of(key)):
            continue
        found.append(_collection(snapshot, kind, key))
        if len(found) == COLLECTIONS_MAX:
            break
    return found


def _collection(snapshot: Snapshot, kind: int, key: bytes) -> CollectionDigest:
    record = (read_container if kind == Collections.CONTAINERS else read_account)(snapshot, key)
    if record is None:
        return CollectionDigest(key, b"", b"", b"", ZERO)
    rows = versions = b""
    is_current = has_current_rows(record)
    if isinstance(record, ContainerRecord):
        digest = container_digest(key, record)
        versions = _rows_digest(snapshot, versions_id(record.id)) if is_current else b""
    else:
        digest = account_digest(key, record)
    if is_current:
        rows = _rows_digest(snapshot, record.id)
    return CollectionDigest(key, digest.to_bytes(DIGEST_SIZE_BYTES), rows, versions, record.latest)


def _rows_digest(snapshot: Snapshot, owner_id: bytes) -> bytes:
    body = lookup(snapshot, "counters", owner_id)
    counters = Counters() if body is None else decode_counters(unpack_body(body))
    return counters.digest.to_bytes(DIGEST_SIZE_BYTES)
