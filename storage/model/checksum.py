"""Every stored value has a checksum over its key and its body.

A stored value is the xxh3-64 of key and body, followed by the body. Every read checks it. So a
value is never used if its bytes have changed, or if it is under another key than it was written
for.
"""

from __future__ import annotations

from typing import Any, Final

import msgpack
import xxhash

from storage.model.packers import PACKERS

CHECKSUM_SIZE_BYTES: Final = 8
_digest: Final = xxhash.xxh3_64_digest
_intdigest: Final = xxhash.xxh3_64_intdigest
unpack_body = msgpack.unpackb


class DamagedError(Exception):
    """A stored value, or the absence of one, failed its check; the disk is at fault."""

    def __init__(self, table: str, key: bytes, reason: str) -> None:
        self.table = table
        self.key = key
        super().__init__(f"{table} {key.hex()}: {reason}")


class DisorderError(DamagedError):
    """Entries with valid checksums are in an impossible order: the index contains a wrong page."""


def add_checksum(key: bytes, body: bytes) -> bytes:
    """Return the value to store under a key: a checksum, then the body."""
    return _digest(body, _intdigest(key)) + body


def has_valid_checksum(key: bytes, value: bytes) -> bool:
    """Tell whether a stored value is intact and was written under this key."""
    return _digest(value[CHECKSUM_SIZE_BYTES:], _intdigest(key)) == value[:CHECKSUM_SIZE_BYTES]


def verified_body(table: str, key: bytes, value: bytes) -> bytes:
    """Return the body of a stored value, after verifying its checksum.

    Raises:
        DamagedError: the checksum is wrong.
    """
    body = value[CHECKSUM_SIZE_BYTES:]
    if _digest(body, _intdigest(key)) != value[:CHECKSUM_SIZE_BYTES]:
        raise DamagedError(table, key, "checksum mismatch")
    return body


def pack(key: bytes, fields: object) -> bytes:
    """Return the checksummed msgpack of a record's fields."""
    body = PACKERS.pack(fields)
    return _digest(body, _intdigest(key)) + body


def unpack(table: str, key: bytes, value: bytes) -> Any:
    """Return the fields of a checksummed msgpack record.

    Raises:
        DamagedError: the checksum is wrong.
    """
    return unpack_body(verified_body(table, key, value))
