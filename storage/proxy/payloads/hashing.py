"""Computes the hashes of a process's uploads together.

MD5 and SHA-256 are the most expensive passes of a PUT, and eight streams side by side cost about as
much as two or three. So uploads are hashed in turns, and the pieces that arrive during one turn
share the next. With SHA instructions, one pass computes both hashes. Without them, each hash gets a
thread.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Protocol

import trio

from atoll.cohort import keep_step
from atoll.fairness.priority import has_priority
from atoll.log import get_logger
from atoll.world import Threads
from native.dispatch import LEVEL, Level
from native.md5 import CAN_SHA256, LANES, Md5, SeparateSha256, update_together
from storage.proxy.engine import Body

THREAD_SIZE_BYTES_MIN = 128 * 1024
"""Less is hashed in the time that the way to a thread and back takes."""
TWO_THREADS_BYTES_MIN = 256 * 1024

log = get_logger()


class Result(Protocol):
    """A hash that somebody else feeds."""

    def digest(self) -> bytes:
        """Return the hash of all bytes so far, in network order."""


class Digest(Result, Protocol):
    """A hash that is being computed."""

    def update(self, data: bytes | memoryview, /) -> None:
        """Take the next bytes."""


class Hashes:
    """All hashes of one upload.

    Attributes:
        md5: for the ETag.
        sha256: set if a SHA-256 needs a pass of its own.
        others: get each piece right after the MD5, in the same thread.
        has_failed: whether hashing failed, so that some of them may lack a piece.
    """

    def __init__(self) -> None:
        self.md5 = Md5()
        self.sha256: SeparateSha256 | None = None
        self.others: list[Digest] = []
        self.is_skipped = False
        self.has_failed = False

    def check(self) -> None:
        """Raise RuntimeError if hashing has failed."""
        if self.has_failed:
            raise RuntimeError("the upload could not be hashed")

    def skip(self, token: bytes) -> None:
        """Hash a unique token instead of the body, whose ETag only has to tell versions apart."""
        self.md5.update(token)
        self.is_skipped = True

    def add_sha256(self) -> Result:
        """Compute a SHA-256 too, in the cheapest way that this CPU has."""
        if CAN_SHA256:
            return self.md5.add_sha256()
        if self.sha256 is None:
            self.sha256 = SeparateSha256()
        return self.sha256

    def take_over(self, body: Body) -> None:
        """Compute what an unread body would compute itself, if it has a method `hand_over`.

        That method gets these hashes and adds its own. They are complete when the engine reads the
        body's trailer.
        """
        hand_over = getattr(body, "hand_over", None)
        if hand_over is not None:
            hand_over(self)


def hash_together(pairs: Sequence[tuple[Hashes, memoryview]]) -> None:
    """Add a piece to each of up to `LANES` uploads."""
    _update_sha256(pairs)
    _update_others(pairs)


def _fail(pairs: Sequence[tuple[Hashes, memoryview]], error: Exception) -> None:
    log.error("cannot hash uploads", error)
    for hashes, _ in pairs:
        hashes.has_failed = True


def _update_sha256(pairs: Sequence[tuple[Hashes, memoryview]]) -> None:
    update_together([(one.sha256, piece) for one, piece in pairs if one.sha256 is not None])


def _update_others(pairs: Sequence[tuple[Hashes, memoryview]]) -> None:
    update_together([(hashes.md5, piece) for hashes, piece in pairs])
    for hashes, piece in pairs:
        for digest in hashes.others:
            digest.update(piece)


class HashLanes:
    """Hashes pieces of uploads."""

    def __init__(self, threads: Threads) -> None:
        self._threads = threads.limited(LANES)  # disks that hang must not use them up
        self._waiting: dict[Hashes, memoryview] = {}
        self._urgent: set[Hashes] = set()
        self._small: list[tuple[Hashes, memoryview]] = []
        self._was_shared = False
        self._turn: trio.Event | None = None

    async def update_in_cohort(self, hashes: Hashes, piece: memoryview) -> None:
        """Add a small piece in the event loop, together with those of the same `atoll.cohort`."""
        self._small.append((hashes, piece))
        await keep_step()
        pairs, self._small = self._small, []
        try:
            for start in range(0, len(pairs), LANES):
                hash_together(pairs[start : start + LANES])
        except Exception as error:
            _fail(pairs, error)
        hashes.check()

    async def update(self, hashes: Hashes, piece: memoryview) -> None:
        """Add a piece in a thread. On cancel: these hashes are of no use any more; others are."""
        if LEVEL == Level.PORTABLE:  # without vectors, only threads hash side by side
            await self._hash([(hashes, piece)])
            return
        self._waiting[hashes] = piece
        if len(self._waiting) > 1 and has_priority():
            self._urgent.add(hashes)
        try:
            while hashes in self._waiting:
                await (self._hash_next() if self._turn is None else self._turn.wait())
        finally:
            self._waiting.pop(hashes, None)
            self._urgent.discard(hashes)
        hashes.check()

    def _urgent_first(self) -> dict[Hashes, memoryview]:
        """Return the waiting pieces, reordered. One lane is left to the oldest, so none starves."""
        urgent = [pair for pair in self._waiting.items() if pair[0] in self._urgent]
        return dict(urgent[: LANES - 1]) | self._waiting

    async def _hash_next(self) -> None:
        turn = self._turn = trio.Event()
        try:
            if self._was_shared:
                await trio.lowlevel.checkpoint()  # those of the last turn bring their next pieces
            waiting = self._urgent_first() if self._urgent else self._waiting
            pairs = list(islice(waiting.items(), LANES))
            with trio.CancelScope(shield=True):  # others rely on it; it takes milliseconds of CPU
                try:
                    await self._hash(pairs)
                except Exception as error:  # such as a thread that cannot be started
                    _fail(pairs, error)
            self._was_shared = len(self._waiting) > 1
            for hashes, _ in pairs:
                self._waiting.pop(hashes, None)
        finally:
            self._turn = None
            turn.set()

    async def _hash(self, pairs: list[tuple[Hashes, memoryview]]) -> None:
        run = self._threads.run_apart
        if all(one.sha256 is None or len(piece) < TWO_THREADS_BYTES_MIN for one, piece in pairs):
            await run(hash_together, pairs)
            return
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, _update_others, pairs)
            await run(_update_sha256, pairs)  # it takes longest, so it starts first


class HashQueue:
    """Takes the pieces of one upload to the lanes, in order, by a task in the given nursery."""

    def __init__(self, lanes: HashLanes, hashes: Hashes, nursery: trio.Nursery) -> None:
        self._lanes = lanes
        self._hashes = hashes
        self._nursery = nursery
        self._pieces: trio.MemorySendChannel[memoryview] | None = None
        self._size_bytes = 0

    async def send(self, piece: memoryview) -> None:
        """Add a piece; wait while the one before is waiting too."""
        if self._hashes.is_skipped:
            return
        self._size_bytes += len(piece)
        if self._size_bytes < THREAD_SIZE_BYTES_MIN:
            hash_together([(self._hashes, piece)])
            return
        if self._pieces is None:
            self._pieces, waiting = trio.open_memory_channel[memoryview](1)
            self._nursery.start_soon(self._hash, piece, waiting)
        else:
            await self._pieces.send(piece)

    async def _hash(
        self, first: memoryview, waiting: trio.MemoryReceiveChannel[memoryview]
    ) -> None:
        await self._lanes.update(self._hashes, first)
        async for piece in waiting:
            await self._lanes.update(self._hashes, piece)

    def close(self) -> None:
        """Let the task end after the last piece."""
        if self._pieces is not None:
            self._pieces.close()
