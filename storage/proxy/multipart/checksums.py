"""Checksums in records, and how those of composites follow from their parts.

No byte is read again to compute a composite's checksum. The algorithms and both types are S3's
("Checking object integrity", Amazon S3 User Guide).
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from functools import reduce
from typing import Final, NamedTuple

import xxhash

from native import crc
from storage.proxy.payloads.hashing import Digest

CHECKSUM_TYPE: Final = "x-checksum-type"
"""System metadata that holds a checksum's `ChecksumType`; a plain object has none."""


class ChecksumAlgorithm(StrEnum):
    """The algorithm of a checksum."""

    CRC32 = "CRC32"
    CRC32C = "CRC32C"
    CRC64NVME = "CRC64NVME"
    SHA1 = "SHA1"
    SHA256 = "SHA256"
    SHA512 = "SHA512"
    MD5 = "MD5"
    XXHASH64 = "XXHASH64"
    XXHASH3 = "XXHASH3"
    XXHASH128 = "XXHASH128"

    @property
    def is_crc(self) -> bool:
        """Whether the checksum of a whole can be computed from those of its parts."""
        return self in _CRCS

    @property
    def size_bytes(self) -> int:
        """Length of a checksum."""
        return _SIZES[self]

    def new(self) -> Digest:
        """Begin a checksum."""
        kind = _CRCS.get(self)
        return _HASHES[self]() if kind is None else _CrcDigest(kind)


class ChecksumType(StrEnum):
    """What the checksum of a composite covers."""

    FULL_OBJECT = "FULL_OBJECT"
    """All bytes of the object, as if it had been uploaded in one piece; only possible with a
    CRC."""
    COMPOSITE = "COMPOSITE"
    """The checksums of the parts."""


class ChecksumPlan(NamedTuple):
    """Which checksum an object must have. The front door allows only valid combinations."""

    algorithm: ChecksumAlgorithm
    type: ChecksumType


class _Crc(NamedTuple):
    """The functions of `native.crc` for one polynomial, and the checksum's length in bytes."""

    continued: Callable[[bytes | memoryview, int], int]
    combine: Callable[[int, int, int], int]
    size_bytes: int


class _CrcDigest:
    __slots__ = ("_crc", "_value")

    def __init__(self, kind: _Crc) -> None:
        self._crc = kind
        self._value = 0

    def update(self, data: bytes | memoryview, /) -> None:
        self._value = self._crc.continued(data, self._value)

    def digest(self) -> bytes:
        return self._value.to_bytes(self._crc.size_bytes)


_CRCS: Final = {
    ChecksumAlgorithm.CRC32: _Crc(crc.crc32, crc.crc32_combine, 4),
    ChecksumAlgorithm.CRC32C: _Crc(crc.crc32c, crc.crc32c_combine, 4),
    ChecksumAlgorithm.CRC64NVME: _Crc(crc.crc64nvme, crc.crc64nvme_combine, 8),
}
_HASHES: Final[Mapping[ChecksumAlgorithm, Callable[[], Digest]]] = {
    ChecksumAlgorithm.SHA1: lambda: hashlib.sha1(usedforsecurity=False),
    ChecksumAlgorithm.SHA256: hashlib.sha256,
    ChecksumAlgorithm.SHA512: hashlib.sha512,
    ChecksumAlgorithm.MD5: lambda: hashlib.md5(usedforsecurity=False),
    ChecksumAlgorithm.XXHASH64: xxhash.xxh64,
    ChecksumAlgorithm.XXHASH3: xxhash.xxh3_64,
    ChecksumAlgorithm.XXHASH128: xxhash.xxh3_128,
}
_SIZES: Final = {algorithm: len(algorithm.new().digest()) for algorithm in ChecksumAlgorithm}


def checksum_key(algorithm: ChecksumAlgorithm) -> str:
    """Return the name of a checksum in system metadata."""
    return f"x-checksum-{algorithm.lower()}"


def stored_checksum(system: Mapping[str, str], algorithm: ChecksumAlgorithm) -> bytes:
    """Return the raw checksum of a plain object; empty if it has none of this algorithm."""
    return base64.b64decode(system.get(checksum_key(algorithm), ""))


def checksum_of_parts(plan: ChecksumPlan, parts: Sequence[tuple[bytes, int]]) -> str:
    """Return the checksum of a composite, as base64. Type COMPOSITE appends `-` and the part count.

    Args:
        plan: algorithm and type.
        parts: raw checksum and size in bytes of each part, in order; at least one.
    """
    if plan.type is ChecksumType.FULL_OBJECT:
        return base64.b64encode(_joined(_CRCS[plan.algorithm], parts)).decode()
    whole = plan.algorithm.new()
    for checksum, _ in parts:
        whole.update(checksum)
    return f"{base64.b64encode(whole.digest()).decode()}-{len(parts)}"


def _joined(kind: _Crc, parts: Sequence[tuple[bytes, int]]) -> bytes:
    def join(first: int, part: tuple[bytes, int]) -> int:
        return kind.combine(first, int.from_bytes(part[0]), part[1])

    return reduce(join, parts, 0).to_bytes(kind.size_bytes)


def etag_of_parts(etags: Sequence[str]) -> str:
    """Return S3's ETag of a multipart object: MD5 over the parts' binary MD5s, `-`, part count.

    Args:
        etags: MD5 of each part in hexadecimal.

    Raises:
        ValueError: one of them is not an MD5.
    """
    raw = b"".join(bytes.fromhex(etag) for etag in etags)
    return f"{hashlib.md5(raw, usedforsecurity=False).hexdigest()}-{len(etags)}"
