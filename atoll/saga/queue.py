"""Runs background work that is stored in the database and survives the process that started it."""

from __future__ import annotations

import math
import sys
from collections.abc import Awaitable, Callable, Collection
from typing import Generic, TypeVar

import trio

from atoll.fairness.limiter import FairLimiter
from atoll.log import get_logger

T = TypeVar("T")

log = get_logger()


class LeaseQueue(Generic[T]):
    """Works on each key, such as a server's id, in at most one task; keys run concurrently.

    The queue itself is the owner's table: a request adds work by committing a row and then calling
    `start`. A duty calls `resume` to pick up what a failure or another process left behind.
    """

    def __init__(
        self,
        name: str,
        *,
        poll: Callable[[], Awaitable[Collection[str]]],
        take: Callable[[str], Awaitable[T | None]],
        advance: Callable[[T], Awaitable[T | None]],
        concurrency: float = math.inf,
        on_idle: Callable[[], None] = lambda: None,
    ) -> None:
        """Connect the queue to its owner's table.

        Args:
            name: the kind of work, for the log.
            poll: returns the keys that may have work.
            take: leases the next job of a key; None if there is none, or another process has it.
            advance: does one step and stores its result; returns the job's next state, or None if
                there is nothing more to do now or the lease was lost.
            concurrency: how many keys are worked on at once in the background. One tenant gets at
                most three quarters of them, because the work may take long.
            on_idle: called whenever the background work on a key has ended without an error.
        """
        self._name = name
        self._poll = poll
        self._take = take
        self._advance = advance
        slots = int(min(concurrency, sys.maxsize))
        self._limiter = FairLimiter(slots, tenant_max=slots - slots // 4)
        self._on_idle = on_idle
        self._is_pending: dict[str, bool] = {}

    @property
    def running(self) -> frozenset[str]:
        """The keys that this process is working on."""
        return frozenset(self._is_pending)

    async def waiting(self) -> list[str]:
        """Return the keys that may have work, except those that this process is working on."""
        return [key for key in await self._poll() if key not in self._is_pending]

    async def resume(self, nursery: trio.Nursery) -> None:
        """Start work on every waiting key."""
        for key in await self.waiting():
            self.start(key, nursery)

    def start(self, key: str, nursery: trio.Nursery) -> None:
        """Work on a key in the background. After an error, `resume` tries it again."""
        if key not in self._is_pending:
            nursery.start_soon(self._run_in_background, key)
        self._is_pending[key] = True

    async def run(
        self, key: str, take: Callable[[str], Awaitable[T | None]] | None = None
    ) -> T | None:
        """Work on an idle key in the calling task, which receives any error.

        On cancel: the work stays in the table, and is resumed later.

        Args:
            key: what to work on.
            take: replaces the queue's own, for example to create the job already leased.

        Returns:
            The job's last state; None if it could not be leased.
        """
        self._is_pending[key] = False
        try:
            return await self._drain(await (take or self._take)(key))
        finally:
            del self._is_pending[key]

    async def _run_in_background(self, key: str) -> None:
        try:
            with await self._limiter.acquire():
                while self._is_pending[key]:  # set again by a `start` that `take` may have missed
                    self._is_pending[key] = False
                    await self._drain(await self._take(key))
        except Exception as error:
            log.error("background work failed and will be resumed", error, work=self._name, id=key)
            return
        finally:
            del self._is_pending[key]
        self._on_idle()

    async def _drain(self, job: T | None) -> T | None:
        last = None
        while job is not None:
            last, job = job, await self._advance(job)
        return last
