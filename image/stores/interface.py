"""The interface of image stores."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from typing import Final, Protocol, TypeAlias

from atoll.jobs.job import Sink

PIECE_SIZE_BYTES: Final = 2**20

Chunks: TypeAlias = AsyncIterator[bytes]


class Store(Protocol):
    """Stores data by name. A name is written once, and read only after the write has succeeded.

    Every method raises UnavailableError if the store fails.
    """

    async def write(self, name: str, chunks: Chunks, size_bytes: int | None) -> None:
        """Write data durably. `size_bytes` is None if the size is unknown.

        On cancel, and after an error: `delete` removes the leftovers.

        Raises:
            ForbiddenError: the store is read-only.
        """

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass a non-empty range to a sink, or less of it if the stored data is truncated.

        Raises:
            NotFoundError: the name does not exist.
        """

    async def delete(self, name: str) -> None:
        """Delete a name's data, complete or partial; idempotent."""


class Splitter:
    """Splits a stream into parts."""

    def __init__(self, chunks: Chunks, first: bytes = b"") -> None:
        self._chunks = chunks
        self._buffer = first

    async def has_more(self) -> bool:
        """Return whether the stream has more data."""
        while not self._buffer and (chunk := await anext(self._chunks, None)) is not None:
            self._buffer = chunk
        return bool(self._buffer)

    async def part(self, size_bytes: int) -> AsyncGenerator[bytes]:
        """Yield the next `size_bytes` bytes, or the rest of the stream."""
        while size_bytes and await self.has_more():
            piece, self._buffer = self._buffer[:size_bytes], self._buffer[size_bytes:]
            size_bytes -= len(piece)
            yield piece

    async def read(self, size_bytes: int) -> bytes:
        """Return the next part as a whole."""
        return b"".join([piece async for piece in self.part(size_bytes)])
