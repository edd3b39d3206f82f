"""Computes how much a range of hashes holds, which is what moving the range costs."""

from __future__ import annotations

from typing import NamedTuple

from storage.device.comparison import in_range, leading_bytes
from storage.model.checksum import unpack_body
from storage.model.index import Snapshot, walk
from storage.model.object import POLICY_SIZE_BYTES, TABLE, Where
from storage.model.versions import decode_entry

RANGES_MAX = 16
"""For one request, because it examines many records."""


class Size(NamedTuple):
    """An amount of objects. Nodes of 0.4.0 and older report only the bytes.

    Attributes:
        files: the payloads outside of the index, which are copied one by one.
    """

    payload_bytes: int = 0
    records: int = 0
    files: int = 0

    def plus(self, other: Size) -> Size:
        """Return the sum."""
        return Size(*(ours + theirs for ours, theirs in zip(self, other, strict=True)))


def range_size(snapshot: Snapshot, policy: int, number: int) -> Size:
    """Return what is stored in a range.

    Args:
        snapshot: to read.
        policy: storage policy.

    Raises:
        DamagedError: an entry failed its check.
    """
    leading = policy.to_bytes(POLICY_SIZE_BYTES)
    payload_bytes = records = files = 0
    for key, body in walk(snapshot, TABLE, leading + leading_bytes(number)[:2], leading):
        if not in_range(key[POLICY_SIZE_BYTES:], number):
            break
        record = decode_entry(key, unpack_body(body))
        if record is not None:
            payload_bytes += record.stored_size_bytes
            records += 1
            files += record.location.where not in (Where.NOWHERE, Where.INLINE)
    return Size(payload_bytes, records, files)
