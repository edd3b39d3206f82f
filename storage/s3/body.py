"""The body of a request: decodes and verifies it while it is read."""

from __future__ import annotations

import hmac
from collections import deque
from collections.abc import Mapping
from hashlib import sha256
from typing import Final, NamedTuple

from atoll.http.asgi import Receive
from storage.model.errors import BodyIncompleteError
from storage.s3.errors import S3Error
from storage.s3.signing.chunked import (
    AwsChunkedDecoder,
    ChunkLimits,
    read_decoded_length,
    wrong_length,
)
from storage.s3.signing.payload import EMPTY_SHA256, Payload
from storage.s3.signing.v4 import Seed

LENGTH_DIGITS_MAX: Final = 18


class RequestBody:
    """The body of a request without an additional encoding.

    Args:
        receive: the `receive` of the ASGI request.
        headers: the request's headers.
        content_sha256: the signed hash, in hexadecimal; empty if the body is not signed.

    Attributes:
        length_bytes: the declared length of the decoded body; None if it is not declared.
        is_declared: whether the request declares a body, even an empty one.
        trailers: lower-case name → value; complete once the body has ended.

    Raises:
        S3Error: InvalidArgument, a length is malformed.
    """

    def __init__(
        self, receive: Receive, headers: Mapping[bytes, bytes], content_sha256: bytes = b""
    ) -> None:
        self.length_bytes = _read_length(headers)
        self.is_declared = b"content-length" in headers or self.length_bytes is None
        self.trailers: Mapping[str, str] = {}
        self._receive = receive
        self._left_bytes = self.length_bytes
        self._is_done = self.length_bytes == 0
        self._content_sha256 = content_sha256.lower()
        self._hash = None
        if content_sha256 and self._is_done:
            if self._content_sha256 != EMPTY_SHA256:
                raise _mismatch(content_sha256, EMPTY_SHA256)
        elif content_sha256:
            self._hash = sha256()

    def release_signed_hash(self) -> bytes:
        """Return the signed hash of an unread body, if it has one. Now the caller must check it."""
        self._hash = None
        return self._content_sha256

    async def receive(self) -> bytes:
        """Return the next bytes; empty at the end.

        Raises:
            BodyIncompleteError: the client has disconnected.
            S3Error: IncompleteBody, the client sent less or more than declared;
                XAmzContentSHA256Mismatch at the end.
        """
        while not self._is_done:
            message = await self._receive()
            if message["type"] != "http.request":
                raise BodyIncompleteError("the client went away")
            data: bytes = message.get("body", b"")
            self._is_done = not message.get("more_body", False)
            if self._hash is not None:
                self._hash.update(data)
            self._count(len(data))
            if data:
                return data
        return b""

    def _count(self, size_bytes: int) -> None:
        if self._left_bytes is not None and self.length_bytes is not None:
            self._left_bytes -= size_bytes
            if self._left_bytes < 0 or (self._is_done and self._left_bytes):
                raise wrong_length(self.length_bytes, self.length_bytes - self._left_bytes)
        if self._is_done and self._hash is not None:
            found = self._hash.hexdigest().encode("ascii")
            if not hmac.compare_digest(found, self._content_sha256):
                raise _mismatch(self._content_sha256, found)


class ChunkedBody(RequestBody):
    """The body of a request in the encoding aws-chunked.

    Args:
        receive: the `receive` of the ASGI request.
        headers: the request's headers.
        payload: the encoding, and how it is signed.
        seed: the start of the chain of signatures, if chunks are signed.

    Raises:
        S3Error: MissingContentLength or InvalidArgument, a length is missing or malformed.
    """

    def __init__(
        self,
        receive: Receive,
        headers: Mapping[bytes, bytes],
        payload: Payload,
        seed: Seed | None,
        limits: ChunkLimits | None = None,
    ) -> None:
        super().__init__(receive, headers)
        size_bytes = read_decoded_length(headers.get(b"x-amz-decoded-content-length"))
        self.length_bytes = size_bytes
        self.is_declared = True
        self._encoded = RequestBody(receive, headers)
        names = headers.get(b"x-amz-trailer", b"").decode("latin-1").lower().split(",")
        trailers = frozenset(name.strip() for name in names if name.strip())
        self._decoder = AwsChunkedDecoder(payload, size_bytes, trailers, seed, limits)
        self._ready: deque[bytes] = deque()

    async def receive(self) -> bytes:
        """Return the next verified bytes; empty at the end. See `AwsChunkedDecoder` for errors."""
        while not self._ready:
            data = await self._encoded.receive()
            if not data:
                self._decoder.finish()
                self.trailers = self._decoder.trailers
                return b""
            self._ready.extend(self._decoder.feed(data))
        return self._ready.popleft()


class BodyTerms(NamedTuple):
    """The encoding of a body, and what the signature requires of it.

    Attributes:
        payload: the encoding, and what is signed.
        content_sha256: the signed hash, in hexadecimal; empty if the body is not signed.
        seed: the start of the chain of signatures, if chunks are signed.
    """

    payload: Payload
    content_sha256: bytes = b""
    seed: Seed | None = None
    limits: ChunkLimits | None = None


UNSIGNED: Final = BodyTerms(Payload.UNSIGNED)


def read_body(receive: Receive, headers: Mapping[bytes, bytes], terms: BodyTerms) -> RequestBody:
    """Return the body of a request.

    Args:
        receive: the `receive` of the ASGI request.
        headers: the request's headers.
        terms: the body's encoding and signature.

    Raises:
        S3Error: a length is missing or malformed.
    """
    if terms.payload.is_chunked:
        return ChunkedBody(receive, headers, terms.payload, terms.seed, terms.limits)
    return RequestBody(receive, headers, terms.content_sha256)


def _read_length(headers: Mapping[bytes, bytes]) -> int | None:
    """Return the Content-Length; None if the body is sent in HTTP chunks; 0 if there is neither."""
    if b"transfer-encoding" in headers:
        return None
    value = headers.get(b"content-length", b"0")
    if not value.isdigit() or len(value) > LENGTH_DIGITS_MAX:
        raise S3Error("InvalidArgument", ArgumentName="Content-Length")
    return int(value)


def _mismatch(expected: bytes, found: bytes) -> S3Error:
    return S3Error(
        "XAmzContentSHA256Mismatch",
        ClientComputedContentSHA256=expected.decode("ascii"),
        S3ComputedContentSHA256=found.decode("ascii"),
    )
