"""Repeats the rounds of the keeper's reconcilers, within its budget."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import nullcontext

import trio

from atoll.ticking import rest
from atoll.together import together
from storage.duties.budget import Budget
from storage.duties.failures import WHOLE_DUTY, isolate, set_round_interval
from storage.node.node import Node

ROUND_GRACE_S = 5.0
"""How long a round may continue with outdated rings."""
Work = Callable[[], Awaitable[None]]


class Rounds:
    """The loop that all reconcilers of a keeper use.

    Attributes:
        unpaid: completed operations, which the next round of any duty charges to the budget.
    """

    def __init__(self, node: Node, budget: Budget) -> None:
        self._node = node
        self._budget = budget
        self.unpaid = 0

    async def repeat(
        self, interval_s: float, once: Callable[[], Awaitable[None]], *, is_long: bool = False
    ) -> None:
        """Run a reconciler for ever, also after a round has failed.

        Args:
            interval_s: the pause between two rounds.
            once: runs one round.
            is_long: the round itself registers its requests with the epochs. Otherwise it is one
                request, which new rings interrupt, so the next round must be able to continue it.
        """
        follower, scope = self._node.follower, trio.CancelScope()

        async def interrupt(changed: trio.Event) -> None:
            """Cancel a round soon after the rings change, because their next step waits for it."""
            while True:
                await changed.wait()
                changed = follower.changed
                scope.deadline = min(scope.deadline, trio.current_time() + ROUND_GRACE_S)

        set_round_interval(interval_s)
        request = nullcontext if is_long else self._node.epochs.request
        async with together() as nursery:
            if not is_long:  # one task for all rounds, because it costs more than an idle round
                nursery.start_soon(interrupt, follower.changed)
            while True:
                # An interrupted round neither fails nor succeeds.
                with request(), trio.CancelScope() as scope, isolate(WHOLE_DUTY):
                    await once()
                unpaid, self.unpaid = self.unpaid, 0
                await self._budget.spend(0, unpaid)
                await rest(interval_s)
