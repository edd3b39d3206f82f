"""Images in the cloud's object store: one object each, of as few parts as can be."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final, NamedTuple

import trio

from atoll.jobs.job import Sink
from atoll.object_store import PART_SIZE_BYTES_MIN, Account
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
        self._limits = limits

    def may_tell_md5(self, size_bytes: int | None) -> bool:
        """Tell whether so many bytes may fit one part, whose ETag is then their MD5."""
        return (size_bytes or 0) <= self._limits.object_size_bytes_max

    async def write(self, name: str, chunks: Chunks, size_bytes: int | None) -> str:
        """Keep bytes."""
        if (
            size_bytes is not None
            and size_bytes <= PART_SIZE_BYTES_MAX
            and self.may_tell_md5(size_bytes)
        ):
            return (await self._account.write(CONTAINER, name, chunks)).etag
        multipart, splitter = self._account.multipart(CONTAINER, name), Splitter(chunks)
        upload_id = await multipart.begin()
        md5s: list[str] = []
        while not md5s or await splitter.has_more():
            md5s.append(await multipart.write(upload_id, len(md5s) + 1, self._part(splitter)))
        await multipart.complete(upload_id)
        return md5s[0] if len(md5s) == 1 else ""

    async def _part(self, splitter: Splitter) -> Chunks:
        """Yield as much as the store takes in one request, by size and by time."""
        ends_s, size_bytes = trio.current_time() + self._limits.request_deadline_s / 2, 0
        async with aclosing(splitter.part(self._limits.object_size_bytes_max)) as pieces:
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
