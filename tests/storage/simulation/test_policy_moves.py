"""The simulated operator follows the advice of a policy move that waits for a dead device."""

from functools import partial

import pytest

from storage.simulation import run
from storage.simulation.cluster import Shape
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.operators import Operators, _weigh
from storage.simulation.policy_moves import PolicyMoves


class MoveBesideADeadDevice(PolicyMoves):
    async def prepare(self, day):
        if day == 0:
            self._cluster.faults.kinds.clear()
            await self._any_worker().command(_weigh(0, 0.0))
            assert not await Operators(self._cluster, self._random).wait()
            self._cluster.machine_of(0).lose(0)
            await self._any_worker().request(partial(self._order, ACCOUNT, "c0"))

    async def disturb(self):
        pass


@pytest.mark.slow
def test_a_move_ends_after_a_dead_device_without_weight_is_drained(monkeypatch):
    """Automatic repair does not mark such a device out."""
    monkeypatch.setattr(run, "draw_shape", lambda *_: Shape(1, 3, 2, 1, has_moves=True))
    monkeypatch.setattr(run, "ACTIVITIES", (MoveBesideADeadDevice,))
    report = run.simulate(0, 4)
    assert not report.violation
    assert any("remove dead 0: begun" in event for event in report.events)
