"""Encrypts payloads while they are received, and decrypts them while they are sent."""

from __future__ import annotations

import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from contextlib import aclosing
from typing import cast

from atoll.world import Threads
from storage.model.errors import EtagMismatchError, PayloadLostError
from storage.proxy.engine import Body, Payload, Shown, Trailer, trailer_of
from storage.s3.encryption.segments import (
    PLAIN_SIZE_BYTES,
    SEGMENT_SIZE_BYTES,
    SegmentCipher,
    segment_count,
    stored_size,
)

PIECE_SEGMENTS = 4
"""How many segments are encrypted or decrypted at once.

Sixteen would take six times as long per byte, because the kernel would map and clear their buffers
each time.
"""
PIECE_SIZE_BYTES = PIECE_SEGMENTS * PLAIN_SIZE_BYTES
THREAD_SIZE_BYTES_MIN = 128 * 1024
"""The MD5 of larger pieces is computed in a thread.

Encryption alone is faster than switching threads.
"""

_STORED_PIECE_SIZE_BYTES = PIECE_SEGMENTS * SEGMENT_SIZE_BYTES


class EncryptedBody:
    """An upload that is encrypted while it is received.

    Args:
        body: the unencrypted body.
        cipher: encrypts only this object.
        threads: run the encryption of large pieces.
        etag: the expected MD5 of the unencrypted bytes, in hexadecimal, or None.
        shows_md5: whether the object's ETag is the MD5 of the unencrypted bytes.
        final_seal: returns further system metadata at the end.
    """

    def __init__(
        self,
        body: Body,
        cipher: SegmentCipher,
        threads: Threads,
        etag: str | None,
        *,
        shows_md5: bool,
        final_seal: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        self._final_seal = final_seal
        self._body = body
        self._cipher = cipher
        self._threads = threads
        self._etag = etag
        self._shows_md5 = shows_md5
        self._md5 = hashlib.md5(usedforsecurity=False) if shows_md5 or etag is not None else None
        self._held = bytearray()
        self._number = 0
        self._size_bytes = 0
        self._has_ended = False

    async def receive(self) -> bytes:
        """Return the next encrypted bytes; empty at the end. See `Body`."""
        if self._has_ended:
            return b""
        held = self._held
        while len(held) <= PIECE_SIZE_BYTES:  # keep the last segment: it is special
            data = await self._body.receive()
            if not data:
                self._has_ended = True
                break
            held += data
        piece = bytes(held if self._has_ended else held[:PIECE_SIZE_BYTES])
        del held[: len(piece)]
        if self._md5 is None or len(piece) < THREAD_SIZE_BYTES_MIN:
            return self._encrypt(piece)
        return await self._threads.run(self._encrypt, piece)

    def _encrypt(self, piece: bytes) -> bytes:
        if self._md5 is not None:
            self._md5.update(piece)
        first, self._number = self._number, self._number + segment_count(len(piece))
        self._size_bytes += len(piece)
        return self._cipher.encrypt(piece, first, is_end=self._has_ended)

    def trailer(self) -> Trailer:
        """Return the trailer of the unencrypted body, with what readers see.

        Raises:
            EtagMismatchError: the MD5 differs from the announced one.
        """
        system = {**trailer_of(self._body).system, **self._final_seal()}
        etag = "" if self._md5 is None else self._md5.hexdigest()
        if self._etag is not None and etag != self._etag:
            raise EtagMismatchError(etag, self._etag)
        return Trailer(system, Shown(self._size_bytes, etag if self._shows_md5 else None))


class DecryptedPayload:
    """A payload that is decrypted while it is read.

    Args:
        stored: the encrypted payload.
        size_bytes: size of the decrypted bytes.
        cipher: decrypts this object.

    Attributes:
        whole: see `Payload`.

    Raises:
        PayloadLostError: the size does not match: the payload was changed.
    """

    def __init__(self, stored: Payload, size_bytes: int, cipher: SegmentCipher) -> None:
        self._stored = stored
        self._size_bytes = size_bytes
        self._cipher = cipher
        self.whole: bytes | None = None
        if stored.whole is not None:
            if len(stored.whole) != stored_size(size_bytes):
                raise PayloadLostError("an encrypted payload has another size")
            self.whole = cipher.decrypt(stored.whole, 0, is_end=True)

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`; see `Payload`.

        Raises:
            PayloadLostError: the bytes were changed.
        """
        if self.whole is not None:
            yield self.whole[start:stop]
            return
        if start >= stop:
            return
        number, end = start // PLAIN_SIZE_BYTES, segment_count(stop)
        skip, left_bytes = start - number * PLAIN_SIZE_BYTES, stop - start
        stored_stop = min(end * SEGMENT_SIZE_BYTES, stored_size(self._size_bytes))
        reading = self._stored.read(number * SEGMENT_SIZE_BYTES, stored_stop)
        chunks = cast(AsyncGenerator[bytes | memoryview, None], reading)
        async with aclosing(_whole_segments(chunks)) as pieces:
            async for piece in pieces:
                following = number - (-len(piece) // SEGMENT_SIZE_BYTES)
                is_end = following == segment_count(self._size_bytes)
                data = memoryview(self._cipher.decrypt(piece, number, is_end=is_end))
                data = data[skip : skip + left_bytes]
                left_bytes -= len(data)
                number, skip = following, 0
                yield data
        if left_bytes:
            raise PayloadLostError("an encrypted payload is too short")


async def _whole_segments(
    chunks: AsyncGenerator[bytes | memoryview, None],
) -> AsyncGenerator[bytes | memoryview, None]:
    """Yield the same bytes in pieces of whole segments. A piece is valid until the next one."""
    held = b""
    async with aclosing(chunks):
        async for chunk in chunks:
            data = held + bytes(chunk) if held else chunk
            whole = len(data) - len(data) % SEGMENT_SIZE_BYTES
            held = bytes(data[whole:])
            for at in range(0, whole, _STORED_PIECE_SIZE_BYTES):
                yield data[at : min(whole, at + _STORED_PIECE_SIZE_BYTES)]
    if held:
        yield held
