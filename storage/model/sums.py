"""Sums over the entries of a range: their number, and the XOR of their digests.

Each sum changes in the same transaction as the entries that it covers. So replicas can be compared,
and objects counted, without reading any of them. The table `digests` holds, for each of the 4096
ranges of hashes,

    policy ‖ range          the records of objects, tombstones too; its entries are the objects
    policy ‖ range ‖ "c"    writes whose payloads are in fragments, according to the records
    policy ‖ range ‖ "f"    undamaged fragments: the writes, rotated by the fragment's number
    "containers" ‖ range    containers and their rows; counts the living containers
    "accounts" ‖ range      accounts and their rows; counts the living accounts

and `policy ‖ "root"` for all objects of a policy.

A partition must have its own sums. So for a policy whose ring was split, devices also keep them for
the eight *subranges* of each range. Subranges are numbered from `SUBRANGES` on, and such a number
can be used in place of a range's: in keys, masks and requests. A mask never has both kinds.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from storage.model.checksum import DamagedError, has_valid_checksum, pack, unpack, unpack_body
from storage.model.index import Snapshot, lookup, walk

TABLE: Final = "digests"
RANGE_BITS: Final = 12
"""The number of leading bits of a name's hash that give its range."""
RANGES: int = 1 << RANGE_BITS
"""Not `Final`, because the compiler would then write out tuples with that many entries."""
RANGES_SIZE_BYTES: Final = RANGES // 8
SUBRANGE_BITS: Final = 15
SUBRANGES: int = 1 << SUBRANGE_BITS
"""How many there are, and the number of the first one."""
FACT_SUBRANGES: Final = b"subranges"
ALL_SUMMED: Final = b"\xff" * 64
"""The cursor above all hashes."""
DIGEST_SIZE_BYTES: Final = 16
ENTRIES_SIZE_BYTES: Final = 8
NO_SUM: Final = bytes(DIGEST_SIZE_BYTES + ENTRIES_SIZE_BYTES)
_RANGE_SIZE_BYTES: Final = 2


class Sum(NamedTuple):
    """The sum over a set of entries.

    Attributes:
        digest: XOR of their 128-bit digests.
        entries: their number.
    """

    digest: int = 0
    entries: int = 0


def range_bytes(name_hash: bytes) -> bytes:
    """Return the range of a name's hash, as it is written in keys."""
    return (int.from_bytes(name_hash[:2]) >> (16 - RANGE_BITS)).to_bytes(_RANGE_SIZE_BYTES)


def subrange_of(name_hash: bytes) -> int:
    """Return the subrange of a name's hash."""
    return SUBRANGES + (int.from_bytes(name_hash[:2]) >> (16 - SUBRANGE_BITS))


def subrange_key(key: bytes, prefix: bytes) -> bytes:
    """Return the key of a name's subrange sum, given that of its range sum and its prefix."""
    return key[:2] + subrange_of(prefix[2:]).to_bytes(_RANGE_SIZE_BYTES) + key[4:]


def position_of(number: int, count: int) -> int:
    """Return in which of `count` equal parts of all hashes a range or subrange begins."""
    if number < SUBRANGES:
        return number * count // RANGES
    return (number - SUBRANGES) * count // SUBRANGES


def range_numbers(partitions: int) -> range:
    """Return the ranges of a ring with this many partitions; its subranges if it was split."""
    return range(SUBRANGES, 2 * SUBRANGES) if partitions > RANGES else range(RANGES)


def read_subrange_cursor(snapshot: Snapshot, ring: bytes) -> bytes:
    """Return the hash below which subranges are summed. If it is damaged, they are summed anew."""
    key = FACT_SUBRANGES + ring
    value = snapshot.get("facts", key)
    if value is None or not has_valid_checksum(key, value):
        return b""
    return bytes(unpack("facts", key, value))


def encode_sum(key: bytes, total: Sum) -> bytes:
    """Return the stored form of a sum."""
    entries = total.entries.to_bytes(ENTRIES_SIZE_BYTES, "big", signed=True)
    return pack(key, total.digest.to_bytes(DIGEST_SIZE_BYTES) + entries)


def decode_sum(body: bytes) -> Sum:
    """Return the sum in a verified body."""
    stored: bytes = unpack_body(body)
    return Sum(int.from_bytes(stored[:DIGEST_SIZE_BYTES]), entries_of(stored))


def entries_of(stored: bytes) -> int:
    """Return the number of entries from the stored bytes of a sum."""
    return int.from_bytes(stored[DIGEST_SIZE_BYTES:], "big", signed=True)


def read_sum(snapshot: Snapshot, key: bytes) -> Sum:
    """Return a sum. If it was never stored, return the sum over no entries.

    Raises:
        DamagedError: the sum, or the proof that there is none, failed its check.
    """
    body = lookup(snapshot, TABLE, key)
    return Sum() if body is None else decode_sum(body)


def sum_of_subranges(snapshot: Snapshot, key: bytes) -> Sum | None:
    """Return a range's sum as its subranges have it; None unless all of them are summed.

    Raises:
        DamagedError: as `read_sum` does.
    """
    if read_subrange_cursor(snapshot, key[:2]) != ALL_SUMMED:
        return None
    first, total = SUBRANGES + position_of(int.from_bytes(key[2:4]), SUBRANGES), Sum()
    for number in range(first, first + SUBRANGES // RANGES):
        part = read_sum(snapshot, key[:2] + number.to_bytes(_RANGE_SIZE_BYTES) + key[4:])
        total = Sum(total.digest ^ part.digest, total.entries + part.entries)
    return total


def ring_key(policy: int) -> bytes:
    """Return the prefix of the keys of a policy's sums."""
    return policy.to_bytes(2)


def walk_sums(
    snapshot: Snapshot, ring: bytes, first: int = 0
) -> Iterator[tuple[bytes, int, bytes]]:
    """Walk the sums of a ring; for each, yield its kind, its range and its stored bytes.

    Args:
        snapshot: to read.
        ring: the prefix of the keys of its sums.
        first: the first range; if it is a subrange, only subranges are walked.

    Raises:
        DamagedError: a sum failed its check, or not all subranges are summed.
    """
    if first >= SUBRANGES and read_subrange_cursor(snapshot, ring) != ALL_SUMMED:
        raise DamagedError(TABLE, ring, "the subranges are not summed yet")
    end = len(ring) + _RANGE_SIZE_BYTES
    for key, body in walk(snapshot, TABLE, ring + first.to_bytes(_RANGE_SIZE_BYTES), ring):
        number = int.from_bytes(key[len(ring) : end])
        if first < SUBRANGES <= number:
            return
        if len(key) <= end + 1:  # the longer key is that of the whole ring
            yield key[end:], number, unpack_body(body)
