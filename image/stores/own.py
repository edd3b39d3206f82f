"""Images in the cloud's object store: one object each, of parts if it is large."""

from __future__ import annotations

from typing import Final

from atoll.jobs.job import Sink
from atoll.object_store import Account
from image.stores.interface import Chunks, Splitter

SERVICE: Final = "image"
CONTAINER: Final = "data"
PART_SIZE_BYTES_MAX: Final = 2**30


class OwnStore:
    """See `image.stores.interface.Store`."""

    def __init__(self, account: Account, object_size_bytes_max: int) -> None:
        self._account = account
        self._part_size_bytes = min(object_size_bytes_max, PART_SIZE_BYTES_MAX)

    def tells_md5(self, size_bytes: int | None) -> bool:
        """Tell whether so many bytes are written in one piece, whose ETag is their MD5."""
        return size_bytes is not None and size_bytes <= self._part_size_bytes

    async def write(self, name: str, chunks: Chunks, size_bytes: int | None) -> str:
        """Keep bytes."""
        if self.tells_md5(size_bytes):
            return (await self._account.write(CONTAINER, name, chunks)).etag
        multipart, splitter, number = self._account.multipart(CONTAINER, name), Splitter(chunks), 1
        upload_id = await multipart.begin()
        while number == 1 or await splitter.has_more():
            await multipart.write(upload_id, number, splitter.part(self._part_size_bytes))
            number += 1
        await multipart.complete(upload_id)
        return ""

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass on a range."""
        async with self._account.read(CONTAINER, name, start, stop) as opened:
            async for chunk in opened.chunks:
                await sink(chunk)

    async def delete(self, name: str) -> None:
        """Remove an object, and parts that were to become it."""
        await self._account.multipart(CONTAINER, name).abort()
        await self._account.delete(CONTAINER, name)
