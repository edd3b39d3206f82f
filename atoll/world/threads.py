"""The threads of the real world."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import Any

import trio

from atoll.fairness.priority import PriorityLimiter
from atoll.world.interface import T


class _ThreadJob:
    """Work in a thread, and the task that waits for its result.

    Args:
        limiter: gets the thread back when the work has ended, even if nobody waits any more.
    """

    __slots__ = ("_limiter", "_task", "_token")

    def __init__(self, limiter: trio.CapacityLimiter | PriorityLimiter) -> None:
        self._limiter = limiter
        self._task: trio.lowlevel.Task | None = trio.lowlevel.current_task()
        self._token = trio.lowlevel.current_trio_token()

    def report(self, result: Any) -> None:
        """Hand a result or an error to the event loop. The thread calls this."""
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._deliver, result)

    def _deliver(self, result: Any) -> None:
        self._limiter.release_on_behalf_of(self)
        if self._task is not None:
            trio.lowlevel.reschedule(self._task, result)

    def abandon(self, _: object) -> trio.lowlevel.Abort:
        """Stop waiting, because the task was cancelled."""
        self._task = None
        return trio.lowlevel.Abort.SUCCEEDED


class TrioThreads:
    """Trio's worker threads.

    Args:
        limiter: limits the number of threads; by default trio's own limiter, which all pools
            without one share.
    """

    def __init__(self, limiter: trio.CapacityLimiter | PriorityLimiter | None = None) -> None:
        self._limiter = limiter

    async def run(self, function: Callable[..., T], *arguments: object) -> T:
        """Run blocking work in a thread."""
        limiter: Any = self._limiter  # trio documents that any object with these methods will do
        return await trio.to_thread.run_sync(function, *arguments, limiter=limiter)

    async def run_apart(self, function: Callable[..., T], *arguments: object) -> T:
        """Run blocking work in a thread; on cancel the thread goes on without supervision.

        Every write passes here. `trio.to_thread` would take twice the CPU time, because it names
        the thread after the work, and lets the work call functions of the event loop.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        limiter = self._limiter or trio.to_thread.current_default_thread_limiter()
        job = _ThreadJob(limiter)
        try:
            limiter.acquire_on_behalf_of_nowait(job)
        except trio.WouldBlock:
            await limiter.acquire_on_behalf_of(job)
        try:
            trio.lowlevel.start_thread_soon(
                partial(copy_context().run, function, *arguments), job.report
            )
        except BaseException:
            limiter.release_on_behalf_of(job)
            raise
        result: T = await trio.lowlevel.wait_task_rescheduled(job.abandon)
        return result

    def limited(self, threads_max: int) -> TrioThreads:
        """Return a pool of threads with a limit of its own, in which quiet tenants go first."""
        return TrioThreads(PriorityLimiter(threads_max))
