"""Stores, hashes and inspects a stream of image data concurrently, in one pass."""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Final, TypeAlias, cast

import trio

from atoll.disk_images import Content, Sample, examine, is_wrapped, look_into, unwrap
from atoll.failures import InvalidError, TooLargeError
from atoll.jobs.job import Sink
from atoll.together import together
from atoll.world import Threads
from image.stores.interface import PIECE_SIZE_BYTES, Chunks, Splitter

PIECES_AHEAD_MAX: Final = 4
"""How far one consumer may be ahead of another."""

Source: TypeAlias = Callable[[Sink], Awaitable[None]]
Consumer: TypeAlias = Callable[[Chunks], Awaitable[None]]


@dataclass(slots=True)
class Pipeline:
    """Feeds a stream of image data to concurrent consumers, and holds its size, hashes and format.

    Attributes:
        size_bytes_due: the announced size, if any.
        size_bytes: the number of bytes received.
        sums: hexadecimal hashes, by algorithm.
        content: the result of `inspect`.
    """

    threads: Threads
    size_bytes_max: int
    size_bytes_due: int | None = None
    size_bytes: int = 0
    sums: dict[str, str] = field(default_factory=dict)
    content: Content | None = None

    async def run(self, source: Source, consumers: Sequence[Consumer]) -> None:
        """Feed a source to all consumers. Their streams end only if the source ends correctly.

        Raises:
            TooLargeError: the data exceeds `size_bytes_max`.
            InvalidError: its size differs from the announced one.
        """
        channels = [trio.open_memory_channel[bytes](PIECES_AHEAD_MAX) for _ in consumers]
        pending: list[bytes] = []
        passed_bytes = 0

        async def pass_on() -> None:
            nonlocal passed_bytes
            piece, passed_bytes = b"".join(pending), self.size_bytes
            pending.clear()
            for sender, _ in channels:
                await sender.send(piece)

        async def take(data: bytes | memoryview) -> None:
            self._count(len(data))
            pending.append(bytes(data))
            if self.size_bytes - passed_bytes >= PIECE_SIZE_BYTES:
                await pass_on()

        self._count(0)
        async with together() as nursery:
            for consume, (_, receiver) in zip(consumers, channels, strict=True):
                nursery.start_soon(consume, receiver)
            await source(take)
            if self.size_bytes_due not in (None, self.size_bytes):
                raise InvalidError(f"Received {self.size_bytes} bytes, not {self.size_bytes_due}.")
            await pass_on()
            for sender, _ in channels:
                sender.close()

    def _count(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        if self.size_bytes_due is not None and self.size_bytes > self.size_bytes_due:
            raise InvalidError(f"Received more than the announced {self.size_bytes_due} bytes.")
        check_size(max(self.size_bytes, self.size_bytes_due or 0), self.size_bytes_max)

    async def digest(self, algorithm: str, chunks: Chunks) -> None:
        """Hash the bytes."""
        digest = hashlib.new(algorithm, usedforsecurity=False)
        threads = _hashing(cast(Hashable, self.threads), algorithm)
        async for chunk in chunks:
            await threads.run_apart(digest.update, chunk)
        self.sums[algorithm] = digest.hexdigest()

    async def inspect(self, unpacked_bytes_max: int, chunks: Chunks) -> None:
        """Detect the image's format, unpacking compressed data unless `unpacked_bytes_max` is 0."""
        first = await anext(chunks)
        if unpacked_bytes_max and is_wrapped(first):
            threads = self.threads.limited(1)  # the thread is occupied for the whole stream
            file = Blocking(Splitter(chunks, first))
            self.content = await threads.run(unwrap, file, _drop, unpacked_bytes_max)
            return
        look_into(first)  # reject an unsafe image before the rest is sent
        (sample := Sample()).add(first)
        async for chunk in chunks:
            sample.add(chunk)
        self.content = await self.threads.run(examine, sample)


@cache
def _hashing(threads: Threads, _algorithm: str) -> Threads:
    """Return a worker's single thread for an algorithm; more would starve the services."""
    return threads.limited(1)


def check_size(size_bytes: int, size_bytes_max: int) -> None:
    """Raise TooLargeError if an image exceeds a size limit."""
    if size_bytes > size_bytes_max:
        raise TooLargeError(
            f"The image has more than the {size_bytes_max} bytes "
            "that the project's quota and image.size_bytes_max allow."
        )


def check_sums(computed: Mapping[str, str], expected: Mapping[str, str]) -> None:
    """Raise InvalidError unless the computed hashes match the expected ones."""
    for name, value in expected.items():
        if computed[name] != value:
            raise InvalidError(f"The checksum is wrong: {name} is {computed[name]}, not {value}.")


class Blocking:
    """Lets a thread read an asynchronous stream."""

    def __init__(self, splitter: Splitter) -> None:
        self._splitter = splitter
        self._buffer = memoryview(b"")

    def read(self, size: int, /) -> bytes:
        """Read up to `size` bytes; return b"" at the end."""
        if not self._buffer:
            self._buffer = memoryview(trio.from_thread.run(self._splitter.read, PIECE_SIZE_BYTES))
        piece, self._buffer = self._buffer[:size], self._buffer[size:]
        return bytes(piece)


def _drop(_data: bytes) -> None:
    trio.from_thread.check_cancelled()
