"""Reads a disk from a euca2ools bundle: tar, gzip and AES-128-CBC, split into parts.

The input is read once, in bounded memory. No error may quote decrypted bytes or distinguish bad
padding from other damage, because that would be a decryption oracle.
"""

from __future__ import annotations

import gzip
import hashlib
import tarfile
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, cast

import trio
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7

from atoll.disk_images.unpack import Readable
from atoll.failures import InvalidError, NotFoundError
from atoll.jobs.job import Sink
from atoll.object_store import Account
from atoll.world import Threads
from image.jobs.ingest import Blocking, Pipeline
from image.stores.interface import PIECE_SIZE_BYTES, Chunks, Splitter

OVERHEAD_BYTES_MAX: Final = 4 * 2**20
"""The archive's allowance before and after its disk, mostly for the map of a sparse file."""
_DAMAGES: Final = (EOFError, gzip.BadGzipFile, zlib.error, tarfile.TarError, ValueError)
_ODDITIES: Final = (IndexError, OverflowError, RecursionError)
"""The errors that tarfile raises for some malformed headers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Bundle:
    """The content of a bundle's manifest.

    Attributes:
        sha1: the tar archive's digest, in hexadecimal.
        parts: the object name and SHA-1 of each part, in order.
        key: the AES key in hexadecimal, as is `iv`.
    """

    size_bytes: int
    sha1: str
    parts: Sequence[tuple[str, str]]
    key: str = field(repr=False)
    iv: str = field(repr=False)


async def read_bundle(
    threads: Threads, buckets: Account, bucket: str, bundle: Bundle, sink: Sink
) -> None:
    """Pass a bundle's disk to a sink. The data is verified only if this returns normally.

    Raises:
        InvalidError: a part is missing, or the bundle does not match its manifest.
    """

    async def fetch(take: Sink) -> None:
        remaining_bytes = size_bytes_max
        for name, sha1 in bundle.parts:
            digest = hashlib.sha1(usedforsecurity=False)
            try:
                async with buckets.read(bucket, name) as opened:
                    if (remaining_bytes := remaining_bytes - opened.about.size_bytes) < 0:
                        raise InvalidError("The parts are too large for the manifest's <size>.")
                    async for chunk in opened.chunks:
                        await threads.run(digest.update, chunk)
                        await take(chunk)
            except NotFoundError as error:
                raise InvalidError(f"A part of the bundle is missing: {name}.") from error
            if digest.hexdigest() != sha1:
                raise InvalidError(f"Part {name} does not match its digest in the manifest.")

    def write(piece: bytes) -> None:
        trio.from_thread.run(sink, piece)

    async def unpack(chunks: Chunks) -> None:
        source = Blocking(Splitter(chunks))
        own_thread = threads.limited(1)  # it is occupied for the whole stream
        try:
            await own_thread.run(_unpack, bundle, source, write)
        except InvalidError:
            # A damaged part may be the real cause, and is detected only at its end.
            async for _ in chunks:
                pass
            raise

    # gzip adds far less than a hundredth to what it cannot compress.
    size_bytes_max = bundle.size_bytes + bundle.size_bytes // 100 + 2 * OVERHEAD_BYTES_MAX
    await Pipeline(threads, size_bytes_max).run(fetch, [unpack])


def _unpack(bundle: Bundle, source: Readable, write: Callable[[bytes], object]) -> None:
    # gzip expects a full file object, but only reads.
    decrypted = cast(Any, _Decrypted(source, bundle))
    archive = _Archive(gzip.GzipFile(mode="rb", fileobj=decrypted))
    try:
        with tarfile.open(mode="r|", fileobj=cast(Any, archive), bufsize=2**18) as members:
            member = members.next()
            if not member or not member.isreg() or not (disk := members.extractfile(member)):
                raise InvalidError("The bundle's archive does not begin with a plain file.")
            if member.size != bundle.size_bytes:
                raise InvalidError("The bundle's disk does not match the size in the manifest.")
            archive.remaining_bytes += member.size
            while piece := disk.read(PIECE_SIZE_BYTES):
                write(piece)
        archive.remaining_bytes = OVERHEAD_BYTES_MAX
        while archive.read(PIECE_SIZE_BYTES):
            pass
    except (*_DAMAGES, *_ODDITIES):
        message = "The bundle cannot be decrypted and unpacked with the keys in its manifest."
        raise InvalidError(message) from None
    if archive.digest.hexdigest() != bundle.sha1:
        raise InvalidError("The whole bundle does not match the digest in the manifest.")


class _Decrypted:
    """A decrypting stream. `read` raises ValueError if the final padding is wrong."""

    def __init__(self, source: Readable, bundle: Bundle) -> None:
        key, iv = bytes.fromhex(bundle.key), bytes.fromhex(bundle.iv)
        self._source = source
        self._cipher = Cipher(algorithms.AES128(key), modes.CBC(iv)).decryptor()
        self._padding = PKCS7(algorithms.AES128.block_size).unpadder()
        self._buffer = memoryview(b"")
        self._has_ended = False

    def read(self, size: int, /) -> bytes:
        while not self._buffer and not self._has_ended:
            if data := self._source.read(PIECE_SIZE_BYTES):
                data = self._padding.update(self._cipher.update(data))
            else:
                self._has_ended = True
                data = self._padding.update(self._cipher.finalize()) + self._padding.finalize()
            self._buffer = memoryview(data)
        piece, self._buffer = self._buffer[:size], self._buffer[size:]
        return bytes(piece)


class _Archive:
    """Hashes the archive and limits its size, because tarfile reads headers of any length."""

    def __init__(self, source: Readable) -> None:
        self._source = source
        self.digest = hashlib.sha1(usedforsecurity=False)
        self.remaining_bytes = OVERHEAD_BYTES_MAX

    def read(self, size: int, /) -> bytes:
        data = self._source.read(size)
        self.remaining_bytes -= len(data)
        if self.remaining_bytes < 0:
            raise InvalidError("The bundle's archive contains more than one disk.")
        self.digest.update(data)
        return data
