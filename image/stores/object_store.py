"""Images in the cloud's object store: one object each, of as few parts as can be."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final, NamedTuple

import trio

from atoll.jobs.job import Sink
from atoll.object_store import PART_SIZE_BYTES_MIN, Account, StoredObject
from image.stores.interface import Chunks, Splitter
from storage.settings import StorageSettings
from storage.volume import loans

SERVICE: Final = "image"
CONTAINER: Final = "data"
RELAYED: Final = "relayed"
"""The container through which hosts get pieces of images that lie in other stores."""
PART_SIZE_BYTES_MAX: Final = 2**30
"""So much is expected to come within the store's deadline for one request."""


class Part(NamedTuple):
    """A range of an image that a host is to store, as a part of an object in `CONTAINER`."""

    name: str
    upload_id: str
    number: int
    start: int
    stop: int


class OwnStore:
    """See `image.stores.interface.Store`."""

    def __init__(self, account: Account, limits: StorageSettings) -> None:
        self._account = account
        self._part_size_bytes = limits.object_size_bytes_max
        self._part_s = limits.request_deadline_s / 2

    def may_tell(self, size_bytes: int | None) -> set[str]:
        """Return the hashes that `write_hashing` is likely to tell of so many bytes."""
        return {"md5", "sha256"} if (size_bytes or 0) <= self._part_size_bytes else set()

    async def write(self, name: str, chunks: Chunks, size_bytes: int | None) -> None:
        """Keep bytes."""
        await self.write_hashing(name, chunks, size_bytes, with_sha256=False)

    async def write_hashing(
        self, name: str, chunks: Chunks, size_bytes: int | None, *, with_sha256: bool
    ) -> dict[str, str]:
        """Keep bytes; if they fit one part, return the hashes that the store has computed."""
        if size_bytes is not None and size_bytes <= min(PART_SIZE_BYTES_MAX, self._part_size_bytes):
            return _sums(
                await self._account.write(CONTAINER, name, chunks, with_sha256=with_sha256)
            )
        multipart, splitter = self._account.multipart(CONTAINER, name), Splitter(chunks)
        upload_id, number = await multipart.begin(), 1
        first = await multipart.write(upload_id, 1, self._part(splitter), with_sha256=with_sha256)
        while await splitter.has_more():
            number += 1
            await multipart.write(upload_id, number, self._part(splitter))
        await multipart.complete(upload_id)
        return _sums(first) if number == 1 else {}

    async def _part(self, splitter: Splitter) -> Chunks:
        """Yield as much as the store takes in one request, by size and by time."""
        ends_s, size_bytes = trio.current_time() + self._part_s, 0
        async with aclosing(splitter.part(self._part_size_bytes)) as pieces:
            async for piece in pieces:
                yield piece
                size_bytes += len(piece)
                if size_bytes >= PART_SIZE_BYTES_MIN and trio.current_time() > ends_s:
                    return

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass on a range."""
        async with self._account.read(CONTAINER, name, start, stop) as opened:
            async for chunk in opened.chunks:
                await sink(chunk)

    async def delete(self, name: str) -> None:
        """Remove an object, and parts that were to become it. A base may keep it a while."""
        await self._account.multipart(CONTAINER, name).abort()
        await loans.discard(self._account, CONTAINER, name)


def _sums(stored: StoredObject) -> dict[str, str]:
    return {"md5": stored.etag} | ({"sha256": stored.sha256} if stored.sha256 else {})
