"""Blocking work on the disk of one device: in which thread it runs, and whether the disk hangs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

import trio

from atoll.world import DiskError, DiskFullError, World
from atoll.world.interface import UnreadableError
from storage.volume.errors import DamagedError, HangingError, NoRoomError, UnreachableError

THREADS_MAX: Final = 32
HANG_S: Final = 5.0
SLOW_HANG_S: Final = 60.0
"""For so long after a disk has answered late, it gets as much time: it may just be slow."""
QUICK_SYNC_S: Final = 0.005
QUICK_SYNCS_MIN: Final = 4
T = TypeVar("T")


class DiskWork:
    """The threads of one device.

    Attributes:
        is_alone: whether the node has no other device, so that all of its volumes need this one.
        has_hung: whether the disk hung when the process started, and has not answered since.
        syncs: how many there were.
    """

    def __init__(self, world: World) -> None:
        self.is_alone = self.has_hung = False
        self.syncs = 0
        self._threads = world.threads.limited(THREADS_MAX)
        self._clock = world.clock
        self._slow_until = 0.0
        self._running: dict[object, float] = {}  # → its deadline; threads add and remove these
        self._syncer: object = None
        self._quick_syncs = 0

    @property
    def is_hanging(self) -> bool:
        """Whether work has been under way for too long."""
        now_s = trio.current_time()
        return self.has_hung or any(one <= now_s for one in self._running.copy().values())

    async def read(self, work: Callable[..., T], *arguments: object) -> T:
        """Do work even if the disk hangs: the system's cache may answer. On cancel: it is done.

        Raises:
            HangingError: it takes too long, and may go on.
            NoRoomError, DamagedError, UnreachableError: the disk is full, lost it, or fails.
        """
        scope = trio.CancelScope(deadline=self._deadline(), shield=True)
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            with scope:
                return await self._run(scope, scope.deadline, lambda: work(*arguments))
        except DiskFullError as error:
            raise NoRoomError(str(error)) from error
        except (FileNotFoundError, UnreadableError) as error:
            raise DamagedError(f"a copy of a segment is lost: {error}") from error
        except DiskError as error:
            raise UnreachableError(str(error)) from error
        raise HangingError("a disk hangs")

    async def change(self, work: Callable[..., T], *arguments: object) -> T:
        """Do work as `read` does, but never beside work that was given up."""
        if self.is_hanging:
            raise HangingError("a disk hangs")
        return await self.read(work, *arguments)

    async def sync(self, work: Callable[[], None]) -> None:
        """Sync a file, however long it takes; raises DiskError. On cancel: it is done first."""
        with trio.CancelScope(shield=True) as scope:
            await self._run(scope, self._deadline(), work)

    def _deadline(self) -> float:
        is_slow = self._clock.monotonic_s() < self._slow_until
        return trio.current_time() + (SLOW_HANG_S if is_slow else HANG_S)

    async def _run(self, scope: trio.CancelScope, deadline: float, work: Callable[[], T]) -> T:
        def watched() -> T:
            self._running[scope], begin_s = deadline, self._clock.monotonic_s()
            try:
                if scope.cancelled_caught:
                    raise HangingError("it was given up before it began")
                return work()
            finally:
                if (end_s := self._clock.monotonic_s()) > begin_s + HANG_S:
                    self._slow_until = end_s + SLOW_HANG_S
                del self._running[scope]

        return await self._threads.run_apart(watched)

    def note_syncs(self, file: object, count: int, slowest_s: float) -> None:
        """Take note that a file was synced."""
        self.syncs += count
        self.record_latency(file, count, slowest_s)

    def record_latency(self, file: object, count: int, slowest_s: float) -> None:
        """Record how long it took to make a file's data durable."""
        is_quick = file is self._syncer and slowest_s < QUICK_SYNC_S
        self._syncer, self._quick_syncs = file, self._quick_syncs + count if is_quick else 0

    def may_block(self, file: object) -> bool:
        """Tell whether the event loop may sync a file itself, which saves two changes of thread.

        It may while the disk is quick, and no other file is being synced.
        """
        return self.is_alone and file is self._syncer and self._quick_syncs >= QUICK_SYNCS_MIN
