"""The body of an upload, checked against the request's checksums."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from storage.proxy.engine import Body, Trailer
from storage.proxy.multipart.checksums import ChecksumAlgorithm
from storage.proxy.payloads.hashing import Hashes
from storage.s3.attributes.headers import checksum_system
from storage.s3.checksums import BY_HEADER, Checksum
from storage.s3.errors import S3Error, too_large
from storage.s3.integrity import BodyChecks
from storage.s3.request import Request

_SHA256: Final = re.compile(rb"[0-9A-Fa-f]{64}")


class CheckedBody:
    """An upload that is hashed while it is received. Nothing of it may be kept before `finish`.

    Args:
        request: the request with the body.
        default: algorithm of the checksum if the request announces none.

    Attributes:
        length_bytes: the declared length, or None if it is not declared.
        etag: MD5 in hexadecimal that the client announced, or None.
        algorithm: the checksum's algorithm.

    Raises:
        S3Error: InvalidDigest or InvalidRequest, an announced checksum is malformed.
    """

    __slots__ = ("_body", "_checks", "algorithm", "etag", "length_bytes")

    def __init__(
        self, request: Request, default: ChecksumAlgorithm = ChecksumAlgorithm.CRC64NVME
    ) -> None:
        self._body = request.body
        signed = self._body.release_signed_hash()
        self._checks = checks = BodyChecks(request.headers, signed_sha256=signed, default=default)
        self.length_bytes = self._body.length_bytes
        self.etag = checks.md5.hex() or None
        self.algorithm = default
        if checks.checksum is not None:
            self.algorithm = checks.checksum.algorithm
        for name in checks.trailer_names:
            self.algorithm = BY_HEADER[name]

    def hand_over(self, hashes: Hashes) -> None:
        """Leave the hashing to the engine; see `Hashes.take_over`."""
        self._checks.hand_over(hashes)

    async def receive(self) -> bytes:
        """Return the next bytes; empty at the end.

        Raises:
            BodyIncompleteError: the connection broke.
            S3Error: the signature of a chunk is wrong.
        """
        data = await self._body.receive()
        if data:
            self._checks.update(data)
        return data

    def finish(self) -> Checksum | None:
        """Check the body after its end, and return the checksum to store with it.

        Raises:
            S3Error: XAmzContentSHA256Mismatch, BadDigest or InvalidRequest.
        """
        return self._checks.finish(self._body.trailers)

    def trailer(self) -> Trailer:
        """Return the result of `finish` as the engine stores it."""
        return Trailer(checksum_system(self.finish()))


class StreamedBody:
    """The body of an upload that the store itself makes, such as a copy.

    Args:
        source: provides the bytes.
        algorithm: algorithm of the checksum to compute.
    """

    def __init__(self, source: Body, algorithm: ChecksumAlgorithm) -> None:
        self._source = source
        self._algorithm = algorithm
        self._digest = algorithm.new()
        self._is_handed_over = False

    def hand_over(self, hashes: Hashes) -> None:
        """Leave the hashing to the engine; see `Hashes.take_over`."""
        hashes.others.append(self._digest)
        self._is_handed_over = True

    async def receive(self) -> bytes:
        """Return the next bytes; empty at the end."""
        data = await self._source.receive()
        if not self._is_handed_over:
            self._digest.update(data)
        return data

    def trailer(self) -> Trailer:
        """Return the checksum of all bytes that were read."""
        return Trailer(checksum_system(Checksum(self._algorithm, self._digest.digest())))


def check_size(length_bytes: int | None, size_bytes_max: int) -> None:
    """Check that an upload is not too large.

    Raises:
        S3Error: EntityTooLarge.
    """
    if length_bytes is not None and length_bytes > size_bytes_max:
        raise too_large(length_bytes, size_bytes_max)


def check_announced(headers: Mapping[bytes, bytes]) -> None:
    """Check that a write with a lock contains a checksum of its body, as S3 requires.

    A signed hash of the body is accepted, too. S3 does not accept that, but without TLS MinIO's SDK
    sends nothing else.

    Raises:
        S3Error: InvalidRequest.
    """
    if b"content-md5" in headers or b"x-amz-trailer" in headers:
        return
    if _SHA256.fullmatch(headers.get(b"x-amz-content-sha256", b"")):
        return
    if not any(name.startswith(b"x-amz-checksum-") for name in headers):
        text = (
            "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with "
            "Object Lock parameters"
        )
        raise S3Error("InvalidRequest", text)
