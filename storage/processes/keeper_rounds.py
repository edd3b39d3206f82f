"""Repeats the rounds of the keeper's reconcilers, within its budget."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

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

        async def attempt() -> None:
            with isolate(WHOLE_DUTY):  # an interrupted round neither fails nor succeeds
                await once()

        set_round_interval(interval_s)
        while True:
            await (attempt() if is_long else self._run_as_request(attempt))
            unpaid, self.unpaid = self.unpaid, 0
            await self._budget.spend(0, unpaid)
            await rest(interval_s)

    async def _run_as_request(self, once: Work) -> None:
        """Run a round; cancel it soon after the rings change, because their next step waits."""
        changed = self._node.follower.changed

        async def interrupt(scope: trio.CancelScope) -> None:
            await changed.wait()
            await trio.sleep(ROUND_GRACE_S)
            scope.cancel()

        with self._node.epochs.request():
            async with together() as nursery:
                nursery.start_soon(interrupt, nursery.cancel_scope)
                await once()
                nursery.cancel_scope.cancel()
