"""Takes bytes in: they are stored, hashed and inspected side by side, in one pass."""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Final, TypeAlias, cast

import trio

from atoll.failures import InvalidError, TooLargeError
from atoll.jobs.job import Sink
from atoll.together import together
from atoll.world import Threads
from image.content import Content, Sample, examine, is_wrapped, look_into, unwrap
from image.stores.interface import PIECE_SIZE_BYTES, Chunks, Splitter

PIECES_AHEAD_MAX: Final = 4
"""How far one consumer may be ahead of another."""

Source: TypeAlias = Callable[[Sink], Awaitable[None]]
Consumer: TypeAlias = Callable[[Chunks], Awaitable[None]]


@dataclass(slots=True)
class Intake:
    """One pass over some bytes, and what it finds. `digest` and `inspect` are consumers.

    Attributes:
        threads: hash and unpack.
        size_bytes_max: of all bytes.
        size_bytes_due: how many were announced, if any.
        size_bytes: how many came.
        sums: algorithm → hash, in hexadecimal.
        content: what they are, if they were inspected.
    """

    threads: Threads
    size_bytes_max: int
    size_bytes_due: int | None = None
    size_bytes: int = 0
    sums: dict[str, str] = field(default_factory=dict)
    content: Content | None = None

    async def run(self, source: Source, consumers: Sequence[Consumer]) -> None:
        """Give all bytes to all consumers. They see an end only if the source ended as it should.

        Raises:
            TooLargeError: there are too many.
            InvalidError: there are not as many as announced.
        """
        channels = [trio.open_memory_channel[bytes](PIECES_AHEAD_MAX) for _ in consumers]
        held: list[bytes] = []
        passed_bytes = 0

        async def pass_on() -> None:
            nonlocal passed_bytes
            piece, passed_bytes = b"".join(held), self.size_bytes
            held.clear()
            for sender, _ in channels:
                await sender.send(piece)

        async def take(data: bytes | memoryview) -> None:
            self._count(len(data))
            held.append(bytes(data))
            if self.size_bytes - passed_bytes >= PIECE_SIZE_BYTES:
                await pass_on()

        self._count(0)
        async with together() as nursery:
            for consume, (_, receiver) in zip(consumers, channels, strict=True):
                nursery.start_soon(consume, receiver)
            await source(take)
            if self.size_bytes_due not in (None, self.size_bytes):
                raise InvalidError(f"{self.size_bytes} bytes came, not {self.size_bytes_due}.")
            await pass_on()
            for sender, _ in channels:
                sender.close()

    def _count(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        if self.size_bytes_due is not None and self.size_bytes > self.size_bytes_due:
            raise InvalidError(f"More bytes came than {self.size_bytes_due}.")
        check_size(max(self.size_bytes, self.size_bytes_due or 0), self.size_bytes_max)

    async def digest(self, algorithm: str, chunks: Chunks) -> None:
        """Hash the bytes."""
        digest = hashlib.new(algorithm, usedforsecurity=False)
        threads = _hashing(cast(Hashable, self.threads), algorithm)
        async for chunk in chunks:
            await threads.run_apart(digest.update, chunk)
        self.sums[algorithm] = digest.hexdigest()

    async def inspect(self, unpacked_bytes_max: int, chunks: Chunks) -> None:
        """Find out what the bytes are; with a limit of 0, nothing is unpacked. See `unwrap`."""
        first = await anext(chunks)
        if unpacked_bytes_max and is_wrapped(first):
            threads = self.threads.limited(1)  # it is held as long as the bytes come
            file = Blocking(Splitter(chunks, first))
            self.content = await threads.run(unwrap, file, _drop, unpacked_bytes_max)
            return
        look_into(first)  # what can be refused at once need not be sent to its end
        (sample := Sample()).add(first)
        async for chunk in chunks:
            sample.add(chunk)
        self.content = await self.threads.run(examine, sample)


@cache
def _hashing(threads: Threads, _algorithm: str) -> Threads:
    """Return the one thread in which a worker hashes so. More would only crowd out the services."""
    return threads.limited(1)


def check_size(size_bytes: int, size_bytes_max: int) -> None:
    """Raise TooLargeError if an image has no room."""
    if size_bytes > size_bytes_max:
        raise TooLargeError(
            f"The image has more than the {size_bytes_max} bytes "
            "that the project's quota and image.size_bytes_max allow."
        )


def check_sums(found: Mapping[str, str], expected: Mapping[str, str]) -> None:
    """Compare hashes.

    Raises:
        InvalidError: one differs.
    """
    for name, value in expected.items():
        if found[name] != value:
            raise InvalidError(f"The checksum is wrong: {name} is {found[name]}, not {value}.")


class Blocking:
    """Bytes of the event loop, as a thread reads them."""

    def __init__(self, splitter: Splitter) -> None:
        self._splitter = splitter
        self._held = memoryview(b"")

    def read(self, size: int, /) -> bytes:
        """Return at most so many bytes; none at the end."""
        if not self._held:
            self._held = memoryview(trio.from_thread.run(self._splitter.read, PIECE_SIZE_BYTES))
        piece, self._held = self._held[:size], self._held[size:]
        return bytes(piece)


def _drop(_data: bytes) -> None:
    trio.from_thread.check_cancelled()
