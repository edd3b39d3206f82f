"""Waits for data on many sockets, with one registration per socket.

Trio registers a socket again for every wait, which takes a system call. A server's connections wait
often, and only for readability. So each is registered once, edge-triggered, with a separate epoll
instance, and trio waits only for that instance. An edge reports all data that arrived before it, so
a reader must have emptied its socket before it waits. See epoll(7).

That detour costs a turn of the event loop, which only a crowd repays. A few wait with trio itself.
"""

from __future__ import annotations

import select
from contextlib import suppress
from typing import Final

import trio

from atoll.cohort import join

FEW_MAX: Final = 2
_EVENTS: Final = select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET
_ENDS: Final = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR


class Poller:
    """The connections of one server that wait for data from their clients."""

    def __init__(self, few_max: int = FEW_MAX) -> None:
        self._few_max = few_max
        self._woken = 0
        self._resumed = 0
        self._epoll = select.epoll()
        self._tasks: dict[int, trio.lowlevel.Task] = {}
        self._watched: set[int] = set()
        self._registered: set[int] = set()
        self._ready: set[int] = set()
        self._ended: set[int] = set()

    @property
    def is_crowded(self) -> bool:
        """Whether there are more than a few sockets."""
        return len(self._watched) > self._few_max

    def add(self, handle: int) -> None:
        """Watch a socket until `forget` is called."""
        self._watched.add(handle)

    def _unregister(self, handle: int) -> None:
        if handle in self._registered:
            with suppress(OSError, ValueError):
                self._epoll.unregister(handle)
            for handles in (self._registered, self._ready, self._ended):
                handles.discard(handle)

    def forget(self, handle: int) -> None:
        """Stop watching a socket that is about to be closed. A task that waits for it is woken."""
        self._unregister(handle)
        self._watched.discard(handle)
        trio.lowlevel.notify_closing(handle)
        task = self._tasks.pop(handle, None)
        if task is not None:
            trio.lowlevel.reschedule(task)

    async def wait(self, handle: int) -> None:
        """Wait until data may have arrived since the socket was last found empty.

        Raises:
            trio.ClosedResourceError: the socket was forgotten.
        """
        if not self.is_crowded or self._epoll.closed:
            join(1, is_quiet=True)
            self._unregister(handle)
            await trio.lowlevel.wait_readable(handle)
            return
        if handle not in self._registered:
            self._epoll.register(handle, _EVENTS)  # what is there already counts as an edge
            self._registered.add(handle)
        if handle in self._ready or handle in self._ended:
            self._ready.discard(handle)
            await trio.lowlevel.checkpoint()
            return
        self._tasks[handle] = trio.lowlevel.current_task()

        def abort(_: object) -> trio.lowlevel.Abort:
            del self._tasks[handle]
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)
        self._resumed += 1
        is_quiet = len(self._watched) - len(self._tasks) == 1
        join(self._woken, is_quiet=is_quiet, is_first=self._resumed == 1)
        if handle not in self._watched:
            raise trio.ClosedResourceError("the socket was closed")

    async def run(self) -> None:
        """Wake the tasks whose data has arrived, for ever. On cancel: no task is woken any more."""
        try:
            while True:
                await trio.lowlevel.wait_readable(self._epoll.fileno())
                ready = self._epoll.poll(0)
                self._woken, self._resumed = len(ready), 0
                for handle, events in ready:
                    if events & _ENDS:
                        self._ended.add(handle)
                    task = self._tasks.pop(handle, None)
                    if task is None:
                        self._ready.add(handle)
                    else:
                        trio.lowlevel.reschedule(task)
        finally:
            self._epoll.close()
