"""Takes in a payload: hashes and writes it while it arrives. It is never in memory as a whole."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

import trio
from blake3 import blake3

from atoll.world import World
from native.md5 import Md5
from storage.model.errors import BodyIncompleteError, BodyTooLargeError, StoreError
from storage.proxy.engine import Body
from storage.proxy.payloads.copies import Spread
from storage.proxy.payloads.etags import EtagLanes
from storage.proxy.settings import EngineSettings

PIECE_SIZE_BYTES_MIN = 64 * 1024
PIECE_SIZE_BYTES_MAX = 1024 * 1024
THREAD_SIZE_BYTES_MIN = 256 * 1024


@dataclass(slots=True)
class Intake:
    """A payload that has arrived.

    Attributes:
        size_bytes: of the payload.
        etag: MD5 in hexadecimal.
        payload_digest: BLAKE3 of a small payload; that of a large one is known once it is
            published.
        inline: the bytes of a small payload.
    """

    size_bytes: int = 0
    etag: str = ""
    payload_digest: bytes = b""
    inline: bytes | None = None


class Intakes:
    """Takes in the payloads of one process.

    Args:
        world: for its threads.
        settings: limits.

    Attributes:
        inline_size_bytes_max: payloads up to this size are kept in the index. This is the setting,
            unless it is lowered because the index has no room for them.
    """

    def __init__(self, world: World, settings: EngineSettings) -> None:
        self._etags = EtagLanes(world.threads)
        self._settings = settings
        self._active = 0
        self.inline_size_bytes_max = settings.inline_size_bytes_max

    def take(self, body: Body, spread: Spread, size_bytes: int | None) -> Taking:
        """Return a context manager that takes in a body; see `Taking`."""
        return Taking(self, body, spread, size_bytes)

    async def fill(
        self, intake: Intake, body: Body, spread: Spread, size_bytes: int | None
    ) -> None:
        """Take in a body, within the time limit of a request.

        A body that is announced as small has no time limit of its own. It takes only a few waits
        for bytes, and the body limits each of them.
        """
        if size_bytes is not None and size_bytes <= self.inline_size_bytes_max:
            await self._take(intake, body, spread)
        else:
            deadline_s = self._settings.request_deadline_s
            with trio.move_on_after(deadline_s) as patience:
                await self._take(intake, body, spread)
            if patience.cancelled_caught:
                raise BodyIncompleteError(f"the body took longer than {deadline_s:g} s")
        if size_bytes is not None and intake.size_bytes != size_bytes:
            raise BodyIncompleteError(f"{intake.size_bytes} of {size_bytes} bytes came")

    def count(self, change: int) -> None:
        """Count a payload that begins (1) or ends (-1). Active ones share the memory for pieces."""
        self._active += change

    async def _take(self, intake: Intake, body: Body, spread: Spread) -> None:
        inline_size_bytes_max = self.inline_size_bytes_max
        first = await self._receive(body, inline_size_bytes_max + 1, b"")
        if len(first) <= inline_size_bytes_max:
            intake.inline = first
            intake.etag = hashlib.md5(first, usedforsecurity=False).hexdigest()
            intake.payload_digest = blake3(first).digest()
            intake.size_bytes = len(first)
        else:
            await self._stream(intake, body, first, spread)

    async def _receive(self, body: Body, size_bytes: int, held: bytes) -> bytes:
        """Collect bytes until there are `size_bytes`, or the body ends."""
        if len(held) >= size_bytes:
            return held
        pieces, total = [held] if held else [], len(held)
        while total < size_bytes:
            data = await body.receive()
            if not data:
                break
            pieces.append(data)
            total += len(data)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    async def _stream(self, intake: Intake, body: Body, first: bytes, spread: Spread) -> None:
        """Hash and write each piece while the next one arrives."""
        digest = Md5()
        send, receive = trio.open_memory_channel[bytes](0)
        failures: list[Exception] = []  # to raise it as it is, not in a group

        async def consume() -> None:
            with receive:  # a failure closes this end, and so the other
                try:
                    async for piece in receive:
                        await self._consume(digest, spread, piece)
                except StoreError as error:
                    failures.append(error)

        await spread.open()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(consume)
            with send:
                try:
                    await self._fill(intake, body, first, send)
                except trio.BrokenResourceError:
                    pass  # the consumer failed, and has stored its error
                except Exception as error:
                    failures.append(error)
        if failures:
            raise failures[0]
        intake.etag = digest.hexdigest()

    async def _fill(
        self, intake: Intake, body: Body, held: bytes, send: trio.MemorySendChannel[bytes]
    ) -> None:
        while True:
            share = self._settings.pieces_bytes_max // (3 * self._active)
            size = min(max(share, PIECE_SIZE_BYTES_MIN), PIECE_SIZE_BYTES_MAX)
            piece = await self._receive(body, size - size % PIECE_SIZE_BYTES_MIN, held)
            held = b""
            if not piece:
                return
            intake.size_bytes += len(piece)
            if intake.size_bytes > self._settings.object_size_bytes_max:
                raise BodyTooLargeError(intake.size_bytes, self._settings.object_size_bytes_max)
            await send.send(piece)

    async def _consume(self, digest: Md5, spread: Spread, piece: bytes) -> None:
        if len(piece) < THREAD_SIZE_BYTES_MIN:
            digest.update(piece)
            await spread.write(piece)
            return
        failures: list[StoreError] = []  # to raise it as it is, not in a group
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._etags.update, digest, piece)
            try:
                await spread.write(piece)
            except StoreError as error:
                failures.append(error)
        if failures:
            raise failures[0]


class Taking:
    """Takes in a body on entry. On exit, files that were not published are discarded.

    It is a class because a generator would cost more, and every PUT uses it.

    Raises on entry:
        BodyIncompleteError: the body broke off, or took longer than a request may.
        BodyTooLargeError: the body exceeds the limit.
        StoreFullError: too few devices have room.
        UnavailableError: too few devices work.
    """

    __slots__ = ("_body", "_intake", "_intakes", "_size_bytes", "_spread")

    def __init__(
        self, intakes: Intakes, body: Body, spread: Spread, size_bytes: int | None
    ) -> None:
        self._intakes = intakes
        self._intake = Intake()
        self._body = body
        self._spread = spread
        self._size_bytes = size_bytes

    async def __aenter__(self) -> Intake:
        self._intakes.count(1)
        try:
            await self._intakes.fill(self._intake, self._body, self._spread, self._size_bytes)
        except BaseException:
            self._end()
            raise
        return self._intake

    async def __aexit__(self, *_: object) -> None:
        self._end()

    def _end(self) -> None:
        self._intakes.count(-1)
        self._spread.abandon()
