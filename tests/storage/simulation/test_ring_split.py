"""An operator splits a ring amid the simulation's faults. Such rings are too slow for all seeds."""

import pytest

from storage.fleet.ring_split import plan_split, prepare_split
from storage.simulation.operators import Operators
from storage.simulation.run import simulate


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_every_promise_is_kept_during_a_split(seed, monkeypatch):
    draw, begun = Operators._draw, []

    async def split(running):
        policy = running.node.follower.rings.policies.all[-1]
        await prepare_split(running.node, policy)
        await (await plan_split(running, policy)).begin()
        begun.append(policy)

    monkeypatch.setattr(Operators, "_draw", lambda self: draw(self) if begun else ("split", split))
    assert not simulate(seed, 100, nodes=4).violation
    assert begun
