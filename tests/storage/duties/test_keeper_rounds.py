"""A change of the rings interrupts the keeper's rounds that it would have to wait for."""

from types import SimpleNamespace

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.duties.budget import Budget
from storage.placement.epochs import Epochs
from storage.processes.keeper_rounds import ROUND_GRACE_S, Rounds

ROUND_S, INTERVAL_S = 20, 2


@pytest.mark.parametrize(
    ("is_long", "changes_s", "ends_s"),
    [
        (False, [], [20, 42]),
        (False, [1, 3], [1 + ROUND_GRACE_S, 28]),
        (False, [1, 10], [1 + ROUND_GRACE_S, 10 + ROUND_GRACE_S]),
        (False, [21], [20, 42]),
        (True, [1], [20, 42]),
    ],
)
async def test_new_rings_end_only_the_running_round(autojump_clock, is_long, changes_s, ends_s):
    follower, ended_s = SimpleNamespace(changed=trio.Event()), []
    node = SimpleNamespace(follower=follower, epochs=Epochs())
    rounds = Rounds(node, Budget(simulated_world(0).clock, 1, 1))

    async def once():
        try:
            await trio.sleep(ROUND_S)
        finally:
            ended_s.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(lambda: rounds.repeat(INTERVAL_S, once, is_long=is_long))
        for at_s in changes_s:
            await trio.sleep_until(at_s)
            follower.changed.set()
            follower.changed = trio.Event()
        await trio.sleep_until(3 * ROUND_S)
        nursery.cancel_scope.cancel()
    assert ended_s[:2] == ends_s
