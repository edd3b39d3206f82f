"""Computes the ETags of all uploads of a process together.

MD5 is the dearest hash of a PUT, and eight of them side by side cost little more than one. So one
thread hashes at a time, and the pieces that arrive meanwhile share its next turn.
"""

from __future__ import annotations

from itertools import islice

import trio

from atoll.world import Threads
from native.dispatch import LEVEL, Level
from native.md5 import LANES, Md5, update_together


class EtagLanes:
    """Hashes pieces of uploads off the event loop.

    Args:
        threads: of the process.
    """

    def __init__(self, threads: Threads) -> None:
        self._threads = threads.limited(LANES)  # disks that hang must not use them up
        self._waiting: dict[Md5, bytes] = {}
        self._turn = trio.Lock()

    async def update(self, digest: Md5, piece: bytes) -> None:
        """Add a piece to a hash. On cancel: that hash is of no use any more; others are."""
        if LEVEL == Level.PORTABLE:  # without vectors, only threads hash side by side
            await self._threads.run_apart(digest.update, piece)
            return
        self._waiting[digest] = piece
        try:
            async with self._turn:
                while digest in self._waiting:
                    await self._hash_oldest()
        finally:
            self._waiting.pop(digest, None)

    async def _hash_oldest(self) -> None:
        pairs = list(islice(self._waiting.items(), LANES))
        with trio.CancelScope(shield=True):  # others rely on it; it takes milliseconds of CPU
            await self._threads.run_apart(update_together, pairs)
        for digest, _ in pairs:
            self._waiting.pop(digest, None)
