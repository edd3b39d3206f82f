"""Gives random requests priority, so that their calls and commits overtake those of others."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count
from typing import Any

import trio

from atoll.fairness.priority import prioritized, request_priority
from storage.proxy.agreement.commits import Commits
from storage.simulation.activity import Activity, RunContext
from storage.simulation.patches import Patch, Real
from storage.simulation.process import Process

SHARE = 0.2
SEED_MIN = 1000
"""Tests and planted bugs rely on the exact course of lower seeds."""
REQUEST_SHARE = 0.5
LOSS_SHARE = 0.2
"""The share of commits before which a request loses its priority."""


class Priorities(Activity):
    """Stands in for admission control, which simulated requests do not pass."""

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return true for a share of the runs."""
        return run.seed >= SEED_MIN and run.draws("priorities", SHARE)

    async def background(self) -> None:
        """Give and take priority until cancelled."""
        numbers = count()

        def ask(real: Real, process: Process, request: Callable[[], Awaitable[Any]]) -> Any:
            is_urgent = self._run.draws(f"priority {next(numbers)}", REQUEST_SHARE)
            return real(process, partial(_run_prioritized, request) if is_urgent else request)

        def write(real: Real, *arguments: Any) -> Any:
            priority = request_priority.get()
            if priority is not None and self._run.draws(f"priority {next(numbers)}", LOSS_SHARE):
                priority.is_active = False
            return real(*arguments)

        with Patch(Process, "ask", ask).applied(), Patch(Commits, "write", write).applied():
            await trio.sleep_forever()


async def _run_prioritized(request: Callable[[], Awaitable[Any]]) -> Any:
    with prioritized():
        return await request()
