"""Joins reads that have the same voters, and start in the same turn of the event loop.

A batch is closed before it is read, so no task gets an answer that is older than its request.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Generic, TypeVar

import trio

from atoll.branch import Branch
from atoll.cohort import is_alone
from storage.model.errors import UnavailableError

KEYS_MAX: Final = 64
PATIENCE_S: Final = 1.0
"""Single reads may succeed where a batch hangs: older nodes answer them, and a cold disk is read
by several threads."""
T = TypeVar("T")
_JOINED: Final = Branch("object: several names were read in one batch")


class _Batch(Generic[T]):
    __slots__ = ("answers", "done", "keys")

    def __init__(self, key: bytes) -> None:
        self.keys = [key]
        self.answers: Sequence[T | None] = ()
        self.done = trio.Event()


class Batching(Generic[T]):
    """The batches of one kind of read.

    Args:
        read: asks voters for several keys; returns an answer or None for each.
    """

    def __init__(
        self, read: Callable[[Sequence[int], list[bytes]], Awaitable[Sequence[T | None]]]
    ) -> None:
        self._read = read
        self._open: dict[frozenset[int], _Batch[T]] = {}

    async def read(self, voters: Sequence[int], key: bytes) -> T | None:
        """Return the answer for a key, or None if the caller has to read it alone.

        That is so if nobody joins it, or the batch is late or fails: one damaged record must not
        fail others.

        On cancel: other tasks of the batch may have to read alone.
        """
        group = frozenset(voters)
        batch = self._open.get(group)
        if batch is None and is_alone():
            return None  # waiting for others would cost a turn of the event loop in vain
        if batch is None or len(batch.keys) == KEYS_MAX:
            batch, place = _Batch(key), 0
            try:
                await self._lead(group, voters, batch)
            finally:
                batch.done.set()
        else:
            place = len(batch.keys)
            batch.keys.append(key)
            await batch.done.wait()
        return batch.answers[place] if batch.answers else None

    async def _lead(self, group: frozenset[int], voters: Sequence[int], batch: _Batch[T]) -> None:
        self._open[group] = batch
        await trio.lowlevel.cancel_shielded_checkpoint()
        if self._open.get(group) is batch:
            del self._open[group]
        if len(batch.keys) > 1:
            _JOINED.reached()
            try:
                with trio.move_on_after(PATIENCE_S):
                    batch.answers = await self._read(voters, batch.keys)
            except UnavailableError:
                return
