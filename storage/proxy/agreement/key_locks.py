"""KeyLocks: tasks of one process that change the same name take turns.

Each task reads, decides and writes, and has to start again if another write comes between. Tasks of
one process avoid that by taking turns. They still race with those of other processes, but these are
few.
"""

from __future__ import annotations

import trio

from atoll.waits import Waiting
from storage.model.errors import UnavailableError


class KeyLocks:
    """The names that are being changed.

    Args:
        patience_s: how long a task waits for its turn.
    """

    def __init__(self, patience_s: float) -> None:
        self._patience_s = patience_s
        self._queues: dict[bytes, _Queue] = {}

    def of(self, name: bytes) -> KeyLock:
        """Return a context manager that holds the lock of a name.

        Raises on entry:
            UnavailableError: too many others wait for the same name.
        """
        return KeyLock(self, name)

    async def take(self, name: bytes) -> None:
        """Wait for the lock of a name. The caller must call `leave` afterwards.

        Raises:
            UnavailableError: too many others wait for the same name.
        """
        queue = self._queues.get(name)
        if queue is None:
            queue = self._queues[name] = _Queue()
        queue.length += 1
        try:
            await self._wait(queue)
        except BaseException:
            self._forget(name, queue)
            raise

    def leave(self, name: bytes) -> None:
        """Release the lock of a name."""
        queue = self._queues[name]
        queue.lock.release()
        self._forget(name, queue)

    async def _wait(self, queue: _Queue) -> None:
        try:
            queue.lock.acquire_nowait()
        except trio.WouldBlock:
            with trio.move_on_after(self._patience_s) as patience:
                with Waiting("other writers"):
                    await queue.lock.acquire()
            if patience.cancelled_caught:
                raise UnavailableError("too many writers at once") from None

    def _forget(self, name: bytes, queue: _Queue) -> None:
        """Leave a queue, and delete it if it is empty."""
        queue.length -= 1
        if not queue.length:
            del self._queues[name]


class _Queue:
    """The tasks that change a name or wait to do so."""

    __slots__ = ("length", "lock")

    def __init__(self) -> None:
        self.lock = trio.Lock()
        self.length = 0


class KeyLock:
    """Holds the lock of one name while its context is open."""

    __slots__ = ("_key_locks", "_name")

    def __init__(self, key_locks: KeyLocks, name: bytes) -> None:
        self._key_locks = key_locks
        self._name = name

    async def __aenter__(self) -> None:
        await self._key_locks.take(self._name)

    async def __aexit__(self, *_: object) -> None:
        self._key_locks.leave(self._name)
