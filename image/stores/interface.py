"""What every store of images does."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from typing import Final, Protocol, TypeAlias

from atoll.jobs.job import Sink

PIECE_SIZE_BYTES: Final = 2**20

Chunks: TypeAlias = AsyncIterator[bytes]


class Store(Protocol):
    """Keeps bytes under names. A name is written once, and read only after that has succeeded.

    Every method raises UnavailableError if the store cannot do it now.
    """

    async def write(self, name: str, chunks: Chunks, size_bytes: int | None) -> None:
        """Keep bytes durably, whose number may be known.

        On cancel, and after an error: `delete` removes what is left.

        Raises:
            ForbiddenError: the store is read-only.
        """

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass on the bytes of a range that is not empty; fewer if the store has lost some.

        Raises:
            NotFoundError: the store knows that it has no such name.
        """

    async def delete(self, name: str) -> None:
        """Remove all that there is of a name. It is no error if there is nothing."""


class Splitter:
    """Cuts bytes into parts while they come."""

    def __init__(self, chunks: Chunks, first: bytes = b"") -> None:
        self._chunks = chunks
        self._held = first

    async def has_more(self) -> bool:
        """Tell whether another byte follows."""
        while not self._held and (chunk := await anext(self._chunks, None)) is not None:
            self._held = chunk
        return bool(self._held)

    async def part(self, size_bytes: int) -> AsyncGenerator[bytes]:
        """Yield the next so many bytes, or all that are left."""
        while size_bytes and await self.has_more():
            piece, self._held = self._held[:size_bytes], self._held[size_bytes:]
            size_bytes -= len(piece)
            yield piece

    async def read(self, size_bytes: int) -> bytes:
        """Return the next part as a whole."""
        return b"".join([piece async for piece in self.part(size_bytes)])
