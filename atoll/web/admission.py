"""Admits the requests of a service by project, so that the one who overloads it waits alone."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from typing import Final

import trio

from atoll.failures import TooManyError
from atoll.fairness.limiter import FairLimiter, Turn, is_in_turn, working_for
from atoll.policy import Caller
from atoll.waits import Waiting

SLOTS: Final = 32
PROJECT_SLOTS: Final = 8
LEASE_S: Final = 0.1
WAIT_S_MAX: Final = 20.0
BACKLOG_MAX: Final = 3072
"""Leaves connections to other projects. It is high because a waiting client sends nothing more,
whereas prompt refusals of a tenfold load would take three quarters of the process's time."""
RETRY_AFTER_S: Final = 2.0


class ProjectAdmission:
    """The slots for one service's requests. Reads have their own, because commits can stall."""

    def __init__(self) -> None:
        self._reads = FairLimiter(SLOTS, tenant_max=PROJECT_SLOTS, lease_s=LEASE_S)
        self._changes = FairLimiter(SLOTS, tenant_max=PROJECT_SLOTS, lease_s=LEASE_S)

    @asynccontextmanager
    async def turn(self, caller: Caller, *, is_change: bool = True) -> AsyncIterator[None]:
        """Run a block in the share of a caller's project.

        A request that is part of another does not wait again, so none is refused halfway.

        Raises:
            TooManyError: the project's queue is too long. The block did not run.
        """
        tenant = caller.project_id or caller.user_id
        limiter = self._changes if is_change else self._reads
        with working_for(tenant):
            with await self._acquire(limiter) if tenant and not is_in_turn() else nullcontext():
                yield

    async def _acquire(self, limiter: FairLimiter) -> Turn:
        if self._reads.backlog() + self._changes.backlog() < BACKLOG_MAX:
            with trio.move_on_after(WAIT_S_MAX), Waiting("admission"):
                return await limiter.acquire()
        message = "Too many requests of this project are waiting. Send fewer at once."
        raise TooManyError(message, RETRY_AFTER_S)
