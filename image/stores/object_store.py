"""Stores images in the cloud's object store: one object each, in as few parts as possible."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final

import trio

from atoll.jobs.job import Sink
from atoll.object_store import PART_SIZE_BYTES_MIN, Account, StoredObject
from image.protocol import CONTAINER
from image.stores.interface import Chunks, Splitter
from storage.settings import StorageSettings
from storage.volume import loans

PART_SIZE_BYTES_MAX: Final = 2**30
"""This much is expected to arrive within the store's deadline for one request."""


class OwnStore:
    """See `image.stores.interface.Store`."""

    def __init__(self, account: Account, limits: StorageSettings) -> None:
        self._account = account
        self._part_size_bytes = limits.object_size_bytes_max
        self._part_s = limits.request_deadline_s / 2

    def likely_hashes(self, size_bytes: int | None) -> set[str]:
        """Return the hashes that `write_hashing` will probably return for a size."""
        return {"md5", "sha256"} if (size_bytes or 0) <= self._part_size_bytes else set()

    async def write(self, name: str, chunks: Chunks, size_bytes: int | None) -> None:
        """Write an image's data."""
        await self.write_hashing(name, chunks, size_bytes, with_sha256=False)

    async def write_hashing(
        self, name: str, chunks: Chunks, size_bytes: int | None, *, with_sha256: bool
    ) -> dict[str, str]:
        """Write data; if it fits one part, return the hashes that the store has computed."""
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
        """Yield the chunks of one upload part, which ends at its size limit or time limit."""
        ends_s, size_bytes = trio.current_time() + self._part_s, 0
        async with aclosing(splitter.part(self._part_size_bytes)) as pieces:
            async for piece in pieces:
                yield piece
                size_bytes += len(piece)
                if size_bytes >= PART_SIZE_BYTES_MIN and trio.current_time() > ends_s:
                    return

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass a range to a sink."""
        async with self._account.read(CONTAINER, name, start, stop) as opened:
            async for chunk in opened.chunks:
                await sink(chunk)

    async def delete(self, name: str) -> None:
        """Delete an object and its incomplete uploads. It stays while a volume base reads it."""
        await self._account.multipart(CONTAINER, name).abort()
        await loans.discard(self._account, CONTAINER, name)


def _sums(stored: StoredObject) -> dict[str, str]:
    return {"md5": stored.etag} | ({"sha256": stored.sha256} if stored.sha256 else {})
