"""An operator splits a ring amid the simulation's faults. Such rings are too slow for all seeds."""

import pytest
import trio

from storage.fleet.ring_split import plan_split, prepare_split
from storage.simulation.operators import Operators
from storage.simulation.run import simulate


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
def test_every_promise_is_kept_during_a_split(seed, monkeypatch):
    change, begun = Operators._change, []

    async def split(running):
        policy = running.node.follower.rings.policies.all[-1]
        await prepare_split(running.node, policy)
        await (await plan_split(running, policy)).begin()
        begun.append(policy)

    async def split_then_change(operators):
        with trio.move_on_after(300, shield=True):  # the clients may finish first
            await operators._insist("split", split)
        await change(operators)

    monkeypatch.setattr(Operators, "_change", split_then_change)
    assert not simulate(seed, 100, nodes=4).violation
    assert begun
