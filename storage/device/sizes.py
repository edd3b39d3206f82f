"""Computes the payload bytes in a range of hashes, which is what moving the range costs."""

from __future__ import annotations

from storage.device.comparison import in_range, leading_bytes
from storage.model.checksum import unpack_body
from storage.model.index import Snapshot, walk
from storage.model.object import POLICY_SIZE_BYTES, TABLE
from storage.model.versions import decode_entry

RANGES_MAX = 16
"""For one request, because it examines many records."""


def payload_bytes(snapshot: Snapshot, policy: int, number: int) -> int:
    """Return the stored size of all payloads in a range.

    Args:
        snapshot: to read.
        policy: storage policy.

    Raises:
        DamagedError: an entry failed its check.
    """
    leading = policy.to_bytes(POLICY_SIZE_BYTES)
    total = 0
    for key, body in walk(snapshot, TABLE, leading + leading_bytes(number)[:2], leading):
        if not in_range(key[POLICY_SIZE_BYTES:], number):
            break
        record = decode_entry(key, unpack_body(body))
        if record is not None:
            total += record.stored_size_bytes
    return total
