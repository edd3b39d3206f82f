"""Seals: every stored value has a checksum over its key and its body.

A sealed value is the xxh3-64 of key and body, followed by the body. Every read checks it. So a
value is never used if its bytes have changed, or if it is under another key than it was written
for.
"""

from __future__ import annotations

from typing import Any, Final

import msgpack
import xxhash

SEAL_SIZE_BYTES: Final = 8
_digest: Final = xxhash.xxh3_64_digest
_intdigest: Final = xxhash.xxh3_64_intdigest
_pack: Final = msgpack.Packer().pack
unpack_body = msgpack.unpackb


class DamagedError(Exception):
    """A stored value, or the absence of one, failed its check; the disk is at fault."""

    def __init__(self, table: str, key: bytes, reason: str) -> None:
        self.table = table
        self.key = key
        super().__init__(f"{table} {key.hex()}: {reason}")


class DisorderError(DamagedError):
    """Entries with valid seals are in an impossible order: the index contains a wrong page."""


def seal(key: bytes, body: bytes) -> bytes:
    """Return the sealed value of a body stored under a key."""
    return _digest(body, _intdigest(key)) + body


def is_sealed(key: bytes, value: bytes) -> bool:
    """Tell whether a stored value is intact and was written under this key."""
    return _digest(value[SEAL_SIZE_BYTES:], _intdigest(key)) == value[:SEAL_SIZE_BYTES]


def unseal(table: str, key: bytes, value: bytes) -> bytes:
    """Return the body of a sealed value.

    Raises:
        DamagedError: the seal is broken.
    """
    body = value[SEAL_SIZE_BYTES:]
    if _digest(body, _intdigest(key)) != value[:SEAL_SIZE_BYTES]:
        raise DamagedError(table, key, "seal broken")
    return body


def pack(key: bytes, fields: object) -> bytes:
    """Return the sealed msgpack of a record's fields."""
    return seal(key, _pack(fields))


def unpack(table: str, key: bytes, value: bytes) -> Any:
    """Return the fields of a sealed msgpack record.

    Raises:
        DamagedError: the seal is broken.
    """
    return unpack_body(unseal(table, key, value))
