"""Gives random requests priority, so that their calls and commits overtake those of others.

Records have timestamps, so the other checks rarely notice groups in the wrong order. What depends
on the order is the withdrawal of a notification, which is not simulated, and an early write, whose
failure is only an error. So this activity also checks the order itself.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count, takewhile
from typing import Any

import trio

from atoll.fairness.priority import Overtaking, prioritized, request_priority
from storage.proxy.agreement.commits import Commits
from storage.simulation.activity import SEED_MIN, Activity, RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.patches import Patch, Real
from storage.simulation.process import Process
from storage.writer.client import CommitResult, DiskClient

SHARE = 0.2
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

        with (
            Patch(Process, "ask", ask).applied(),
            Patch(Commits, "write", write).applied(),
            Patch(DiskClient, "_end", _check_order).applied(),
        ):
            await trio.sleep_forever()


async def _run_prioritized(request: Callable[[], Awaitable[Any]]) -> Any:
    with prioritized():
        return await request()


def _check_order(real: Real, client: DiskClient, number: int, result: CommitResult) -> None:
    """Only a group with priority, whose number is negative, may overtake, and only one without."""
    if isinstance(result, list) and number in client._calls:
        for earlier in takewhile(lambda other: other != number, client._calls):
            if earlier < 0 or number > 0:
                raise ViolationError(f"group {number} was committed before group {earlier}")
    real(client, number, result)


def _insert_in_front(real: Real, overtaking: Overtaking, *arguments: Any) -> None:
    overtaking.fixed = 0
    real(overtaking, *arguments)


REVERSED_GROUPS = (Patch(Overtaking, "insert", _insert_in_front),)
