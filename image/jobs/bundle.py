"""A disk that comes as a bundle of euca2ools: tar, gzip and AES-128-CBC, cut into parts.

Everything is read once, in bounded memory. No message may quote decrypted bytes, or tell wrong
padding from other damage: whoever reads it could decrypt with it.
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

from atoll.failures import InvalidError, NotFoundError
from atoll.jobs.job import Sink
from atoll.object_store import Account
from atoll.world import Threads
from image.content.unpack import Readable
from image.jobs.ingest import Blocking, Intake
from image.stores.interface import PIECE_SIZE_BYTES, Chunks, Splitter

OVERHEAD_BYTES_MAX: Final = 4 * 2**20
"""Of the archive, before its disk and behind it. The map of a sparse file is most of that."""
_DAMAGES: Final = (EOFError, gzip.BadGzipFile, zlib.error, tarfile.TarError, ValueError)
_ODDITIES: Final = (IndexError, OverflowError, RecursionError)
"""What tarfile raises for some headers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Bundle:
    """What a manifest says.

    Attributes:
        sha1: of the tar archive, in hexadecimal.
        parts: in their order: the name of an object, and its SHA-1.
        key: of AES, in hexadecimal.
        iv: the same.
    """

    size_bytes: int
    sha1: str
    parts: Sequence[tuple[str, str]]
    key: str = field(repr=False)
    iv: str = field(repr=False)


async def read_bundle(
    threads: Threads, buckets: Account, bucket: str, bundle: Bundle, sink: Sink
) -> None:
    """Pass on the disk in a bundle. It is right only if this returns. On cancel: a part was passed.

    Raises:
        InvalidError: a part is missing, or the bundle is not what its manifest says.
    """

    async def fetch(take: Sink) -> None:
        room_bytes = size_bytes_max
        for name, sha1 in bundle.parts:
            digest = hashlib.sha1(usedforsecurity=False)
            try:
                async with buckets.read(bucket, name) as opened:
                    if (room_bytes := room_bytes - opened.about.size_bytes) < 0:
                        raise InvalidError("The parts are too large for the manifest's <size>.")
                    async for chunk in opened.chunks:
                        await threads.run(digest.update, chunk)
                        await take(chunk)
            except NotFoundError as error:
                raise InvalidError(f"A part of the bundle is missing: {name}.") from error
            if digest.hexdigest() != sha1:
                raise InvalidError(f"A part has not the digest that the manifest says: {name}.")

    def write(piece: bytes) -> None:
        trio.from_thread.run(sink, piece)

    async def unpack(chunks: Chunks) -> None:
        source = Blocking(Splitter(chunks))
        try:
            await threads.limited(1).run(_unpack, bundle, source, write)  # held while bytes come
        except InvalidError:
            async for _ in chunks:  # a damaged part is the true cause, and shows only at its end
                pass
            raise

    # gzip adds far less than a hundredth to what it cannot compress.
    size_bytes_max = bundle.size_bytes + bundle.size_bytes // 100 + 2 * OVERHEAD_BYTES_MAX
    await Intake(threads, size_bytes_max).run(fetch, [unpack])


def _unpack(bundle: Bundle, source: Readable, write: Callable[[bytes], object]) -> None:
    decrypted = cast(Any, _Decrypted(source, bundle))  # they ask for a whole file, and only read
    archive = _Archive(gzip.GzipFile(mode="rb", fileobj=decrypted))
    try:
        with tarfile.open(mode="r|", fileobj=cast(Any, archive), bufsize=2**18) as members:
            member = members.next()
            if not member or not member.isreg() or not (disk := members.extractfile(member)):
                raise InvalidError("The bundle's archive does not begin with a plain file.")
            if member.size != bundle.size_bytes:
                raise InvalidError("The bundle's disk has not the size that the manifest says.")
            archive.room_bytes += member.size
            while piece := disk.read(PIECE_SIZE_BYTES):
                write(piece)
        archive.room_bytes = OVERHEAD_BYTES_MAX
        while archive.read(PIECE_SIZE_BYTES):
            pass
    except (*_DAMAGES, *_ODDITIES):
        told = "The bundle cannot be decrypted and unpacked with the keys in its manifest."
        raise InvalidError(told) from None
    if archive.digest.hexdigest() != bundle.sha1:
        raise InvalidError("The whole bundle has not the digest that the manifest says.")


class _Decrypted:
    """Decrypts. `read` raises ValueError at an end that is not padded as it should be."""

    def __init__(self, source: Readable, bundle: Bundle) -> None:
        key, iv = bytes.fromhex(bundle.key), bytes.fromhex(bundle.iv)
        self._source = source
        self._cipher = Cipher(algorithms.AES128(key), modes.CBC(iv)).decryptor()
        self._padding = PKCS7(algorithms.AES128.block_size).unpadder()
        self._held = memoryview(b"")
        self._has_ended = False

    def read(self, size: int, /) -> bytes:
        while not self._held and not self._has_ended:
            if data := self._source.read(PIECE_SIZE_BYTES):
                data = self._padding.update(self._cipher.update(data))
            else:
                self._has_ended = True
                data = self._padding.update(self._cipher.finalize()) + self._padding.finalize()
            self._held = memoryview(data)
        piece, self._held = self._held[:size], self._held[size:]
        return bytes(piece)


class _Archive:
    """Hashes the archive and limits it: tarfile reads a header whole, however long it is."""

    def __init__(self, source: Readable) -> None:
        self._source = source
        self.digest = hashlib.sha1(usedforsecurity=False)
        self.room_bytes = OVERHEAD_BYTES_MAX

    def read(self, size: int, /) -> bytes:
        data = self._source.read(size)
        self.room_bytes -= len(data)
        if self.room_bytes < 0:
            raise InvalidError("The bundle's archive has more in it than one disk.")
        self.digest.update(data)
        return data
