"""Takes in a payload: hashes and writes it while it arrives. It is never in memory as a whole."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import Final

import trio
from blake3 import blake3

from atoll.buffers import allocate
from atoll.cohort import is_member
from atoll.world import World
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.errors import BodyIncompleteError, BodyTooLargeError, StoreError
from storage.proxy.engine import Body
from storage.proxy.payloads.copies import Spread
from storage.proxy.payloads.hashing import Hashes, HashLanes, HashQueue, hash_together
from storage.proxy.settings import EngineSettings

PIECE_SIZE_BYTES_MIN = 64 * 1024
PIECE_SIZE_BYTES_MAX = 4 * 1024 * 1024
"""Each piece costs messages and thread switches on every node, whatever its size."""
FIRST_PIECE_BYTES_MAX = 1024 * 1024
UNSPLIT_BYTES_MAX = 384 * 1024
"""For a lone upload of up to this size, tasks and a thread would cost more time than they save."""
LANES_BYTES_MIN: Final = 16 * 1024
"""For a smaller body, setting up the lanes would cost more time than they save."""
_NOTHING: Final = memoryview(b"")


@dataclass(slots=True)
class Intake:
    """A payload that has arrived.

    Attributes:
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
        piece_bytes_max: returns the largest piece; a process that must stay responsive lowers it.
    """

    def __init__(self, world: World, settings: EngineSettings) -> None:
        self._lanes = HashLanes(world.threads)
        self._settings = settings
        self._active = 0
        self.inline_size_bytes_max = settings.inline_size_bytes_max
        self.piece_bytes_max: Callable[[], int] = lambda: PIECE_SIZE_BYTES_MAX

    async def take(
        self,
        body: Body,
        spread: Spread,
        size_bytes: int | None,
        inline_bytes_max: int | None = None,
    ) -> Intake:
        """Take in a body. A large one goes to `spread`, which the caller publishes or abandons.

        Raises:
            BodyIncompleteError: the body broke off, or took longer than a request may.
            BodyTooLargeError: the body exceeds the limit.
            StoreFullError: too few devices have room.
            UnavailableError: too few devices work.
        """
        if inline_bytes_max is None:
            inline_bytes_max = self.inline_size_bytes_max
        if size_bytes is not None and size_bytes <= inline_bytes_max:
            return await self.take_small(body, size_bytes)
        deadline_s = self._settings.request_deadline_s
        self._active += 1
        try:
            with trio.move_on_after(deadline_s) as patience:
                intake = await self._take_any(
                    body, spread, self._first_bytes(size_bytes), inline_bytes_max
                )
        finally:
            self._active -= 1
        if patience.cancelled_caught:
            raise BodyIncompleteError(f"the body took longer than {deadline_s:g} s")
        if size_bytes is not None and intake.size_bytes != size_bytes:
            raise BodyIncompleteError(f"{intake.size_bytes} of {size_bytes} bytes came")
        return intake

    async def take_small(self, body: Body, size_bytes: int) -> Intake:
        """Take a body of a known size into memory; raises BodyIncompleteError if it has another.

        It has no time limit of its own. It takes only a few waits for bytes, and the body limits
        each of them.
        """
        hashes = Hashes() if size_bytes >= LANES_BYTES_MIN and is_member() else None
        if hashes is not None:
            hashes.take_over(body)
        pieces: list[bytes] = []
        received_bytes = 0
        while received_bytes <= size_bytes and (data := await body.receive()):
            pieces.append(data)
            received_bytes += len(data)
        if received_bytes != size_bytes:
            raise BodyIncompleteError(f"{received_bytes} of {size_bytes} bytes came")
        whole = b"".join(pieces)
        if hashes is None:
            etag = hashlib.md5(whole, usedforsecurity=False).hexdigest()
        else:
            await self._lanes.update_in_cohort(hashes, memoryview(whole))
            etag = hashes.md5.hexdigest()
        return Intake(size_bytes, etag, blake3(whole).digest(), whole)

    async def _take_any(
        self, body: Body, spread: Spread, first_bytes: int, inline_size_bytes_max: int
    ) -> Intake:
        """Receive, hash and write, each in a task of its own, so that none waits for the others."""
        hashes = Hashes()
        hashes.take_over(body)
        pieces = _Pieces(body)
        first = await pieces.receive(max(inline_size_bytes_max + 1, first_bytes))
        if len(first) <= inline_size_bytes_max:
            hash_together([(hashes, first)])
            return Intake(len(first), hashes.md5.hexdigest(), blake3(first).digest(), bytes(first))
        may_be_whole = len(first) == first_bytes <= self._settings.object_size_bytes_max
        if may_be_whole and self._active == 1 and not await pieces.has_more():
            await self._take_lone(first, spread, hashes)
            return Intake(len(first), hashes.md5.hexdigest())
        to_write, unwritten = trio.open_memory_channel[memoryview](0)
        failures: list[Exception] = []  # to raise it as it is, not in a group
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_write, spread, first, unwritten, failures)
            with to_write, closing(HashQueue(self._lanes, hashes, nursery)) as to_hash:
                try:
                    size_bytes = await self._pass_on(pieces, first, to_hash, to_write)
                except Exception as error:
                    failures.append(error)
        if failures:
            raise failures[0]
        return Intake(size_bytes, hashes.md5.hexdigest())

    async def _take_lone(self, whole: memoryview, spread: Spread, hashes: Hashes) -> None:
        """Take in the only upload. Hashing takes longest, so it starts before all else."""
        if len(whole) <= UNSPLIT_BYTES_MAX:
            await spread.write(whole)
            hash_together([(hashes, whole)])
            spread.end()
            return
        failures: list[Exception] = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_write_whole, spread, whole, failures)
            await self._lanes.update(hashes, whole)
        if failures:
            raise failures[0]

    def _first_bytes(self, size_bytes: int | None) -> int:
        """Return how much to receive before hashing and writing start."""
        if size_bytes is None:
            return 0
        is_whole = size_bytes <= self._settings.pieces_bytes_max // self._active  # no pieces follow
        size_bytes_max = min(FIRST_PIECE_BYTES_MAX, self.piece_bytes_max())
        return min(size_bytes if is_whole else self._piece_bytes(), size_bytes_max)

    def _piece_bytes(self) -> int:
        """Return how much to pass on at once. Uploads share the memory for that."""
        share = self._settings.pieces_bytes_max // (3 * self._active)
        size_bytes = min(
            max(share, PIECE_SIZE_BYTES_MIN), PIECE_SIZE_BYTES_MAX, self.piece_bytes_max()
        )
        return size_bytes - size_bytes % PIECE_SIZE_BYTES_MIN

    async def _pass_on(
        self,
        pieces: _Pieces,
        piece: memoryview,
        to_hash: HashQueue,
        to_write: trio.MemorySendChannel[memoryview],
    ) -> int:
        """Pass a body on, whose first piece is being written; return its size."""
        size_bytes = 0
        while piece:
            size_bytes += len(piece)
            if size_bytes > self._settings.object_size_bytes_max:
                raise BodyTooLargeError(size_bytes, self._settings.object_size_bytes_max)
            await to_hash.send(piece)
            if size_bytes > len(piece):
                await to_write.send(piece)
            piece = await pieces.receive(self._piece_bytes())
        return size_bytes


class _Pieces:
    """Cuts a body into pieces of whole blocks, each in a buffer that suits a direct write."""

    def __init__(self, body: Body) -> None:
        self._body = body
        self._rest = _NOTHING
        self._has_ended = False

    async def receive(self, size_bytes_min: int) -> memoryview:
        """Return the next piece. Only the last one is shorter; after it, they are empty."""
        size_bytes = size_bytes_min + -size_bytes_min % BLOCK_SIZE_BYTES
        piece, filled = _NOTHING, 0
        while filled < size_bytes and await self.has_more():
            piece = piece or allocate(size_bytes)
            count = min(len(self._rest), size_bytes - filled)
            piece[filled : filled + count] = self._rest[:count]
            self._rest = self._rest[count:] or _NOTHING  # an empty view would keep its bytes
            filled += count
        return piece[:filled]

    async def has_more(self) -> bool:
        """Wait for more bytes or the end; return whether there are more."""
        if not self._rest and not self._has_ended:
            self._rest = memoryview(await self._body.receive())
            self._has_ended = not self._rest
        return not self._has_ended


async def _write(
    spread: Spread,
    first: memoryview,
    pieces: trio.MemoryReceiveChannel[memoryview],
    failures: list[Exception],
) -> None:
    with pieces:  # a failure closes this end, and so stops the sender
        try:
            await spread.write(first)
            async for piece in pieces:
                await spread.write(piece)
            spread.end()
        except StoreError as error:
            failures.append(error)


async def _write_whole(spread: Spread, whole: memoryview, failures: list[Exception]) -> None:
    try:
        await spread.write(whole)
        spread.end()
    except StoreError as error:
        failures.append(error)
