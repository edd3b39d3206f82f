"""Queues in which the requests of quiet tenants go first.

`atoll.http.admission` decides which requests have priority. A request may lose its priority, but
never gains it midway. Of these queues, only `Overtaking` keeps the order of one request's items.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, MutableSequence, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, TypeVar

import trio

from atoll.branch import Branch
from atoll.fairness.shares import NO_TENANT, URGENT, URGENT_IN_ROW_MAX, Shares

T = TypeVar("T")

_OVERTOOK: Final = Branch("priority: a group overtook others")


class Priority:
    """Shared by all tasks of a request, so that they lose their priority together."""

    is_active = True


request_priority: Final[ContextVar[Priority | None]] = ContextVar("priority", default=None)
"""Set for the whole of a request that started with priority, even after it has lost it."""


def start_priority() -> Priority:
    """Give priority to the current task and those that it starts, while the result is active."""
    priority = Priority()
    request_priority.set(priority)
    return priority


@contextmanager
def prioritized() -> Iterator[None]:
    """Give priority to a block of a task that also does other work."""
    priority = Priority()
    token = request_priority.set(priority)
    try:
        yield
    finally:
        priority.is_active = False
        request_priority.reset(token)


def has_priority() -> bool:
    """Return whether the current task serves a quiet tenant during an overload."""
    priority = request_priority.get()
    return priority is not None and priority.is_active


class Overtaking:
    """Inserts items with priority into a queue, whose owner appends all others.

    Nothing overtakes an item with priority. After every `URGENT_IN_ROW_MAX` of them, an older
    ordinary item keeps its position, so that none starves.

    Attributes:
        fixed: how many entries at the front must not be overtaken, if positive. The owner subtracts
            the number of entries that it removes there.
    """

    def __init__(self) -> None:
        self.fixed = 0
        self._in_row = 0

    def insert(
        self,
        queue: MutableSequence[T],
        entries: Sequence[T],
        is_start: Callable[[T], bool] = lambda _: True,
    ) -> None:
        """Insert the entries of one item; `is_start` recognizes the first entry of any item."""
        starts = (at for at in range(max(self.fixed, 0), len(queue)) if is_start(queue[at]))
        if self._in_row == URGENT_IN_ROW_MAX:
            self._in_row = 0
            next(starts, None)
        self._in_row += 1
        self.fixed = next(starts, len(queue))
        if self.fixed < len(queue):
            _OVERTOOK.reached()
        for entry in entries:
            queue.insert(self.fixed, entry)
            self.fixed += 1


class PriorityLot:
    """Like trio's `ParkingLot`, but wakes tasks with priority first, without starving the rest."""

    def __init__(self) -> None:
        self._tasks: Shares[trio.lowlevel.Task] = Shares(1)

    def __bool__(self) -> bool:
        return bool(self._tasks.queues)

    async def park(self) -> None:
        """Wait to be woken. On cancel: the task leaves the queue, and has used no wake-up."""
        queue, task = URGENT if has_priority() else NO_TENANT, trio.lowlevel.current_task()
        self._tasks.push(queue, task)

        def abort(_: object) -> trio.lowlevel.Abort:
            self._tasks.discard(queue, task)
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)

    def unpark(self) -> None:
        """Wake the next task, if there is one."""
        if (task := self._tasks.pop()) is not None:
            trio.lowlevel.reschedule(task)

    def unpark_all(self) -> None:
        """Wake all tasks."""
        while self:
            self.unpark()


class PriorityLimiter:
    """The part of trio's `CapacityLimiter` that thread pools use, on top of a `PriorityLot`."""

    def __init__(self, tokens: int) -> None:
        self._free = tokens
        self._waiting = PriorityLot()

    def acquire_on_behalf_of_nowait(self, _: object) -> None:
        """Take a token, or raise `trio.WouldBlock`."""
        if not self._free:
            raise trio.WouldBlock
        self._free -= 1

    async def acquire_on_behalf_of(self, _: object) -> None:
        """Wait for a token. On cancel: none was taken."""
        await trio.lowlevel.checkpoint_if_cancelled()
        if self._free:
            self._free -= 1
            await trio.lowlevel.cancel_shielded_checkpoint()
        else:
            await self._waiting.park()

    def release_on_behalf_of(self, _: object) -> None:
        """Pass a token to the next waiting task, or return it."""
        if self._waiting:
            self._waiting.unpark()
        else:
            self._free += 1
